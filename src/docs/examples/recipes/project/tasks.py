"""A task of Celery, which writes a reserved reply."""

from functools import partial
from typing import Any

from celery import Celery, Task

app = Celery("project")
app.config_from_object("django.conf:settings", namespace="CELERY")


def prepare(question: str) -> str:
    """Stands for whatever a task does before its model runs."""
    if not question.strip():
        raise ValueError("The question is empty.")
    return question


class ReplyTask(Task):
    def on_failure(self, error: Exception, task_id: str, args: list[str], *_: Any) -> None:
        from .blocking_views import weir

        weir.replies.fail(args[0])


@app.task(base=ReplyTask)
def answer(name: str, question: str) -> None:
    # Celery loads this module before Django's models are ready.
    from .blocking_views import run_model, save, weir

    prompt = prepare(question)
    weir.replies.write(name, lambda: run_model(prompt), on_finish=partial(save, name))
