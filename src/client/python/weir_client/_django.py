"""
Lets models and callbacks use Django's ORM, although they outlive their request. Nothing here has an effect without Django.

Django gives each thread a database connection, and closes that at the end of a request. Its async ORM runs in the request's thread,
which it finds in the context variables of asgiref.
"""

import asyncio
import contextlib
import sys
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


def release_request_connections() -> None:
    """
    Call it in a request's thread when its response begins. That lasts until the callbacks have returned, which need connections of
    their own. A test runs its request inside a transaction.
    """
    if is_in_use():
        for connection in sys.modules["django.db"].connections.all(initialized_only=True):
            if not connection.in_atomic_block:
                connection.close()


async def release_async_request_connections() -> None:
    if sync := asgiref_of_server():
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


def on_commit(callback: Callable[[], None]) -> None:
    """Calls back when other threads can see what this one has written. With `ATOMIC_REQUESTS`, that is after the view."""
    connections = sys.modules["django.db"].connections.all(initialized_only=True) if is_in_use() else []
    # The last database has the outermost transaction.
    if atomic := [connection for connection in connections if connection.in_atomic_block]:
        atomic[-1].on_commit(callback)
    else:
        callback()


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
