"""Queues each question in Celery. Resuming and stopping stay the same."""

import json
from uuid import UUID

from django.http import HttpRequest, HttpResponse, HttpResponseBase
from django.urls import path
from weir_client import WeirError

from .blocking_views import ReplyView, weir
from .pages import PAGES
from .tasks import answer


class QueuedReplyView(ReplyView):
    def post(self, request: HttpRequest, reply: UUID) -> HttpResponseBase:
        name, question = f"replies/{reply}", json.loads(request.body)["question"]
        try:
            weir.replies.reserve(name)
            answer.delay(name, question)
        except WeirError as error:
            earlier = weir.replies.read(name) if error.type == "stream-exists" else None
            if not earlier or earlier.state != "streaming":
                raise
        except Exception:
            weir.replies.fail(name)
            raise
        return HttpResponse(status=202)


urlpatterns = [*PAGES, path("replies/<uuid:reply>", QueuedReplyView.as_view())]
