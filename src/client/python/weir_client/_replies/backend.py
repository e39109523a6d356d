"""What the replies of one client share."""

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import Protocol, TypeVar

from .._connection import Connection, log
from .._django import own_thread
from .._tasks import cancel_tasks, is_being_cancelled, start_task, tasks_of
from .._writers import Writers

T = TypeVar("T")

# An interrupted reply has so long to end. After half of it, `on_finish` no longer waits for Weir, which may be down.
GRACE_SECONDS = 3

OnError = Callable[[Exception], object]


class Running(Protocol):
    name: str
    is_unstored: bool
    done: asyncio.Event

    def interrupt(self) -> None: ...

    def stop(self) -> None: ...

    async def stop_waiting(self) -> None: ...


class Backend:
    """It owns the tasks that `drain` waits for."""

    def __init__(self, connection: Connection, writers: Writers) -> None:
        self.connection = connection
        self.writers = writers
        self.drafts: set[Running] = set()
        # The names whose create is repeated at another node.
        self.hedged: set[str] = set()
        # The owner of the responses whose pages can reconnect to another backend.
        self.resumable = object()
        # The owner of the calls of `on_finish`. `drain` waits for them, and `cancel` spares them.
        self.saves = object()

    def start_work(self, work: Callable[[], Awaitable[object]], on_error: OnError | None) -> asyncio.Task[None]:
        """Starts what goes on after the response."""

        async def reporting() -> None:
            try:
                await work()
            except Exception as error:  # noqa: BLE001 (it is reported)
                await report(error, on_error)

        return start_task(reporting(), self)

    async def drain(self, timeout: float | None) -> None:
        if timeout is not None and not timeout >= 0:
            raise ValueError("timeout must be 0 seconds or more")
        try:
            async with asyncio.timeout(timeout):
                while tasks := tasks_of(self) + tasks_of(self.saves):
                    await asyncio.wait(tasks)
        except TimeoutError:
            await interrupt(list(self.drafts))

    async def cancel(self) -> None:
        await cancel_tasks(self)
        await cancel_tasks(self.resumable)


async def interrupt(drafts: list[Running]) -> None:
    """Waits for `GRACE_SECONDS` at most."""
    for draft in drafts:
        draft.interrupt()
    await wait_at_most(GRACE_SECONDS / 2, [draft.done.wait() for draft in drafts])
    await wait_at_most(GRACE_SECONDS / 2, [draft.stop_waiting() for draft in drafts])


async def wait_at_most(seconds: float, waits: list[Coroutine[object, None, object]]) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await asyncio.gather(*waits)


async def call(callback: Callable[[T], object], argument: T) -> None:
    try:
        result = callback(argument)
        if inspect.isawaitable(result):
            with own_thread():
                await result
    except asyncio.CancelledError as cause:
        if is_being_cancelled():
            raise
        raise RuntimeError("a callback has waited for something that was cancelled") from cause


async def report(error: Exception, on_error: OnError | None) -> None:
    """Never raises, as the reply and its response must still get their ends."""
    if on_error is None:
        log.error("an error has occurred in a reply", exc_info=error)
        return
    try:
        await call(on_error, error)
    except Exception:  # noqa: BLE001 (it is logged)
        log.exception("on_error has failed for %r", error)
