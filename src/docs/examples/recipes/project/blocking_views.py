"""Replies under WSGI, as with Gunicorn and `runserver`. The model runs in this process."""

import json
import time
from collections.abc import Iterator
from functools import partial
from uuid import UUID

from django.conf import settings
from django.http import HttpRequest, HttpResponse, HttpResponseBase, StreamingHttpResponse
from django.urls import path
from django.views import View
from weir_client import FinishedReply, Reply, Weir, WeirError

from .models import Answer
from .pages import PAGES

weir = Weir(settings.NODE_URLS, token=settings.WEIR_TOKEN)


def run_model(question: str) -> Iterator[dict[str, str]]:
    """Repeats the question, word by word."""
    for word in question.split(" "):
        time.sleep(0.1)
        yield {"text": f"{word} "}


def save(name: str, reply: FinishedReply | Reply) -> None:
    Answer.objects.get_or_create(name=name, defaults={"events": reply.events, "state": reply.state})


class ReplyView(View):
    def post(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        name, question = f"replies/{reply}", json.loads(request.body)["question"]
        try:
            response = weir.replies.begin(name, lambda: run_model(question), on_finish=partial(save, name))
        except WeirError as error:
            earlier = weir.replies.read(name) if error.type == "stream-exists" else None
            if earlier and earlier.state == "streaming":
                return HttpResponse(status=202)
            raise
        return StreamingHttpResponse(response.body, status=response.status, headers=response.headers)

    def get(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        response = weir.replies.resume(f"replies/{reply}", last_event_id=request.headers.get("Last-Event-ID"))
        return StreamingHttpResponse(response.body, status=response.status, headers=response.headers)

    def delete(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        weir.replies.stop(f"replies/{reply}")
        return HttpResponse(status=204)


urlpatterns = [*PAGES, path("replies/<uuid:reply>", ReplyView.as_view())]
