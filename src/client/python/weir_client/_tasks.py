"""Tasks on the application's loop that outlive the call which has started them."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine, Hashable
from typing import TypeVar

from ._django import context_without_request

T = TypeVar("T")

# Each with its owner. An event loop refers to its tasks only weakly, and the application may drop its client.
_owners: dict[asyncio.Task[object], object] = {}
_shared: dict[Hashable, asyncio.Task[None]] = {}


def start_task(work: Coroutine[object, None, T], owner: object = None) -> asyncio.Task[T]:
    """
    The task has a copy of the caller's context variables, and is outside the caller's anyio cancel scopes. One with an owner
    may outlive its request.
    """
    task = asyncio.create_task(work, context=None if owner is None else context_without_request())
    _owners[task] = owner
    task.add_done_callback(_owners.pop)
    return task


async def first_of(*waits: Coroutine[object, None, object]) -> None:
    """Returns when one of them has ended, and ignores its error."""
    tasks = [start_task(wait) for wait in waits]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            if not task.cancel() and not task.cancelled():
                task.exception()


async def wait_despite_cancellation(task: asyncio.Task[None], seconds: float) -> None:
    """For a caller that is already cancelled, and will raise that. anyio cancels it again at each turn of the loop."""
    deadline = time.monotonic() + seconds
    while not task.done() and time.monotonic() < deadline:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([task], timeout=deadline - time.monotonic())


def is_being_cancelled() -> bool:
    """Tells a cancellation of the calling task from that of something which it has awaited."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


async def share(key: Hashable, work: Callable[[], Coroutine[object, None, None]], owner: object = None) -> None:
    """Concurrent calls with one key wait for the same work, and all get its error. A cancelled call leaves it running."""
    key = (asyncio.get_running_loop(), key)
    if key not in _shared:
        _shared[key] = start_task(work(), owner)
        _shared[key].add_done_callback(lambda _: _shared.pop(key))
    await asyncio.shield(_shared[key])


def tasks_of(owner: object) -> list[asyncio.Task[object]]:
    """Those that the caller can wait for: the other tasks of its loop."""
    loop = asyncio.get_running_loop()
    tasks = [task for task, other in _owners.copy().items() if other is owner]
    return [task for task in tasks if task.get_loop() is loop and task is not asyncio.current_task()]


async def cancel_tasks(owner: object) -> None:
    tasks = tasks_of(owner)
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)
