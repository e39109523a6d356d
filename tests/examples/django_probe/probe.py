"""The recipe's views, with a model and a callback that use the database, and that look for their request's trace."""

import os
from contextvars import ContextVar
from importlib import import_module

from django.db.backends.signals import connection_created
from django.dispatch import receiver
from django.http import JsonResponse
from django.urls import path
from project.models import Answer

trace = ContextVar("trace", default="lost")
opened = []
callbacks = []


def traced(respond):
    def middleware(request):
        trace.set("traced")
        return respond(request)

    return middleware


@receiver(connection_created)
def note_connection(connection, **_):
    opened.append(connection)


def blocking_model(_):
    Answer.objects.count()
    yield {"text": f"{trace.get()} "}


async def async_model(_):
    await Answer.objects.acount()
    yield {"text": f"{trace.get()} "}


def blocking_save(*arguments):
    save(*arguments)
    callbacks.append(trace.get())


async def async_save(*arguments):
    await save(*arguments)
    callbacks.append(trace.get())


def report(_):
    open_connections = sum(each.connection is not None for each in opened)
    return JsonResponse({"open_connections": open_connections, "traced_callbacks": callbacks.count("traced")})


kind = os.environ["VIEWS"]
views = import_module(f"project.{kind}_views")
save = views.save
views.run_model, views.save = {"blocking": (blocking_model, blocking_save), "async": (async_model, async_save)}[kind]
urlpatterns = [*views.urlpatterns, path("report", report)]
