"""A task of Celery, which writes a reserved reply."""

from functools import partial
from typing import Any

from celery import Celery, Task
from django.db import DatabaseError
from weir_client import WeirError

app = Celery("project")
app.config_from_object("django.conf:settings", namespace="CELERY")


def prepare(question: str) -> str:
    """Stands for whatever a task does before its model runs."""
    if not question.strip():
        raise ValueError("The question is empty.")
    return question


class ReplyTask(Task):
    def on_failure(self, error: Exception, task_id: str, args: list[str], kwargs: dict[str, str], _: Any) -> None:
        from .blocking_views import weir

        weir.replies.fail(args[0] if args else kwargs["name"])


@app.task(
    base=ReplyTask,
    acks_late=True,
    reject_on_worker_lost=True,
    autoretry_for=[DatabaseError, WeirError],
    # The attempts span four minutes, so that a reply is saved after an outage of the database.
    default_retry_delay=30,
    max_retries=8,
)
def answer(name: str, question: str) -> None:
    # Celery loads this module before Django's models are ready.
    from .blocking_views import run_model, save, weir

    prompt = prepare(question)
    try:
        weir.replies.write(name, lambda: run_model(prompt), on_finish=partial(save, name))
    except WeirError as error:
        # An earlier attempt has written the reply, but may have died or failed before it was saved.
        earlier = weir.replies.read(name) if error.type == "stream-exists" else None
        if not earlier or earlier.state == "streaming":
            raise
        save(name, earlier)
