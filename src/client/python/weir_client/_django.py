"""
Lets models and callbacks use Django's ORM, although they outlive their request. Nothing here has an effect without Django.

Django gives each thread a database connection, and closes that at the end of a request. Its async ORM runs in the request's thread,
which it finds in the context variables of asgiref.
"""

import asyncio
import contextlib
import sys
import traceback
from collections.abc import Callable, Iterator
from contextvars import Context, ContextVar, copy_context
from functools import cache
from typing import Any, TypeVar

T = TypeVar("T")


def close_connections() -> None:
    """Those of the calling thread. A pool would never get them back otherwise."""
    if is_in_use():
        sys.modules["django.db"].connections.close_all()


def closing_connections(work: Callable[..., T], *arguments: object) -> T:
    """For work that has a thread of its own."""
    try:
        return work(*arguments)
    finally:
        close_connections()


def is_called_by(module: str) -> bool:
    return is_in_use() and any(frame.f_globals.get("__name__") == module for frame, _ in traceback.walk_stack(None))


def is_in_view() -> bool:
    """That includes the middleware."""
    return is_called_by("django.core.handlers.base")


def release_request_connections() -> None:
    """
    Call it in a request's thread, before that waits for a reply. Other replies' callbacks need connections of their own meanwhile.
    A test runs its request inside a transaction.
    """
    for connection in sys.modules["django.db"].connections.all(initialized_only=True):
        if not connection.in_atomic_block:
            connection.close()


async def release_if_sent_by_django() -> None:
    """The same for a body that an async server reads."""
    if (sync := asgiref_of_server()) and is_called_by("django.core.handlers.asgi") and not is_in_view():
        await sync.sync_to_async(release_request_connections)()


async def release_if_in_async_view() -> None:
    if (sync := asgiref_of_server()) and is_in_view():
        await sync.sync_to_async(release_request_connections)()


def context_without_request() -> Context | None:
    """The caller's context variables, without those that lead to its request's thread. `None` if there are none to leave out."""
    sync = asgiref_of_server()
    if not sync:
        return None
    context = Context()
    left_out = thread_variables(sync)
    for variable, value in copy_context().items():
        if variable not in left_out:
            context.run(variable.set, value)
    return context


@contextlib.contextmanager
def own_thread() -> Iterator[None]:
    """
    Gives the async ORM a thread for this block, as a request has one. It needs a `context_without_request`. Unlike asgiref's own
    block, it does not wait for that thread, where a tool may still run that the model has given up on.
    """
    sync = asgiref_of_server()
    if not sync:
        yield
        return
    owner = sync.ThreadSensitiveContext()
    token = sync.SyncToAsync.thread_sensitive_context.set(owner)
    try:
        yield
    finally:
        sync.SyncToAsync.thread_sensitive_context.reset(token)
        if executor := sync.SyncToAsync.context_to_thread_executor.pop(owner, None):
            executor.submit(close_connections)
            executor.shutdown(wait=False)


def open_transaction() -> Any:
    """The connection whose transaction hides the calling thread's writes from other threads, if any."""
    connections = sys.modules["django.db"].connections.all(initialized_only=True) if is_in_use() else []
    # With `ATOMIC_REQUESTS`, the last database has the outermost one.
    return next((connection for connection in reversed(connections) if connection.in_atomic_block), None)


def is_in_use() -> bool:
    return "django.db" in sys.modules and bool(sys.modules["django.conf"].settings.configured)


def asgiref_of_server() -> Any:
    """The module `asgiref.sync`, unless `async_to_sync` runs this loop, as in a test. Its thread lasts as long as the loop."""
    sync = sys.modules.get("asgiref.sync")
    if not sync or not is_in_use() or asyncio.get_running_loop() in sync.AsyncToSync.loop_thread_executors:
        return None
    return sync


@cache
def thread_variables(sync: Any) -> set[ContextVar[Any]]:
    """One of them is private, and shows by being set. Before asgiref 3.8, it was no context variable."""
    probe = Context()
    executors = sync.AsyncToSync.executors
    if "_storage" in vars(executors):
        probe.run(setattr, executors, "current", None)
    return {*probe, sync.SyncToAsync.thread_sensitive_context}
