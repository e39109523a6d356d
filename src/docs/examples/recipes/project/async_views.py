"""Replies under ASGI, as with Uvicorn. The model runs in this process."""

import asyncio
import json
from collections.abc import AsyncIterator
from functools import partial
from uuid import UUID

from django.conf import settings
from django.http import HttpRequest, HttpResponse, HttpResponseBase, StreamingHttpResponse
from django.urls import path
from django.views import View
from weir_client import AsyncWeir, FinishedReply, WeirError

from .models import Answer
from .pages import PAGES

weir = AsyncWeir(settings.NODE_URLS, token=settings.WEIR_TOKEN)


async def run_model(question: str) -> AsyncIterator[dict[str, str]]:
    """Repeats the question, word by word."""
    for word in question.split(" "):
        await asyncio.sleep(0.1)
        yield {"text": f"{word} "}


async def save(name: str, reply: FinishedReply) -> None:
    await Answer.objects.acreate(name=name, events=reply.events, state=reply.state)


class ReplyView(View):
    async def post(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        name, question = f"replies/{reply}", json.loads(request.body)["question"]
        try:
            response = await weir.replies.begin(name, lambda: run_model(question), on_finish=partial(save, name))
        except WeirError as error:
            earlier = await weir.replies.read(name) if error.type == "stream-exists" else None
            if earlier and earlier.state == "streaming":
                return HttpResponse(status=202)
            raise
        return StreamingHttpResponse(response.body, status=response.status, headers=response.headers)

    async def get(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        response = await weir.replies.resume(f"replies/{reply}", last_event_id=request.headers.get("Last-Event-ID"))
        return StreamingHttpResponse(response.body, status=response.status, headers=response.headers)

    async def delete(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        await weir.replies.stop(f"replies/{reply}")
        return HttpResponse(status=204)


urlpatterns = [*PAGES, path("replies/<uuid:reply>", ReplyView.as_view())]
