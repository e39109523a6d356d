"""The recipe's views, with a model and a callback that use the database, and that look for their request's trace."""

import asyncio
import os
import time
from contextvars import ContextVar
from importlib import import_module

from django.db import transaction
from django.db.backends.signals import connection_created
from django.dispatch import receiver
from django.http import JsonResponse
from django.urls import path
from project.models import Answer

trace = ContextVar("trace", default="lost")
question = ContextVar("question")
opened = []
callbacks = []
waiting = set()


def traced(respond):
    def middleware(request):
        trace.set("traced")
        # As a check of the user's login does.
        if request.path != "/report":
            Answer.objects.count()
        return respond(request)

    return middleware


@receiver(connection_created)
def note_connection(connection, **_):
    opened.append(connection)


def ask_slowly(view, request, reply):
    Answer.objects.create(name=f"question {reply}", events=[], state="asked")
    question.set(f"question {reply}")
    response = ask(view, request, reply)
    time.sleep(0.2)
    return response


def blocking_model(_):
    Answer.objects.get(name=question.get())
    yield {"text": f"{trace.get()} "}


async def async_model(_):
    await Answer.objects.acount()
    yield {"text": f"{trace.get()} "}


def count_open():
    return sum(each.connection is not None for each in opened)


def blocking_save(*arguments):
    # With a small pool, a callback waits like this for the connection of its own request.
    while count_open():
        time.sleep(0.01)
    save(*arguments)
    callbacks.append(trace.get())


async def async_save(*arguments):
    while count_open():
        await asyncio.sleep(0.01)
    await save(*arguments)
    callbacks.append(trace.get())


@transaction.non_atomic_requests
def blocking_wait(request, reply):
    waiting.add(reply)
    response = views.ReplyView().get(request, reply)
    waiting.remove(reply)
    return response


async def async_wait(request, reply):
    waiting.add(reply)
    response = await views.ReplyView().get(request, reply)
    waiting.remove(reply)
    return response


@transaction.non_atomic_requests
def report(_):
    traced = callbacks.count("traced")
    return JsonResponse({"open_connections": count_open(), "traced_callbacks": traced, "waiting": len(waiting)})


kind = os.environ["VIEWS"]
views = import_module(f"project.{kind}_views")
save = views.save
views.run_model, views.save = {"blocking": (blocking_model, blocking_save), "async": (async_model, async_save)}[kind]
ask = views.ReplyView.post
if kind == "blocking":
    views.ReplyView.post = ask_slowly
wait = {"blocking": blocking_wait, "async": async_wait}[kind]
urlpatterns = [*views.urlpatterns, path("report", report), path("wait/<reply>", wait)]
