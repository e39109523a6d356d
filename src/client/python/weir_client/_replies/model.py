"""Runs the application's model, and copies what it yields to a reply."""

import asyncio
import contextlib
import inspect
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from typing import Any, Protocol

from .._django import own_thread
from .._tasks import start_task

Generate = Callable[[], AsyncIterable[object] | Awaitable[AsyncIterable[object]]]

# A cancelled model has so long to clean up before its reply ends without it.
WIND_DOWN_SECONDS = 1
# A model that yields so many further chunks ignores its cancellation, or never waits.
MAX_DISCARDED_CHUNKS = 100


class Sink(Protocol):
    @property
    def aborted(self) -> asyncio.Event: ...

    def append(self, message: object, /) -> None: ...

    async def ready(self) -> None: ...


class Copier(Protocol):
    """Turns what a model yields into the messages of its sink."""

    def add(self, item: object, /) -> None: ...

    def release(self) -> None:
        """Appends what it has held back, however the model has ended."""

    def end(self) -> None:
        """The model has returned."""


class RunningModel(Protocol):
    async def end(self) -> Exception | None:
        """Waits until the chunks have ended, or the sink has aborted. Returns the model's own error, if it has one."""


class Model:
    """One task starts, iterates and closes it, as cancel scopes and context variables must end in the task where they began."""

    def __init__(self, generate: Generate, sink: Sink, copier: Copier) -> None:
        self._sink = sink
        self._copier = copier
        self._has_begun: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._is_cancelled = False
        self._task = start_task(self._run(generate))

    async def begin(self) -> None:
        """Waits until `generate` has returned, or the sink has aborted. Raises if `generate` does."""
        await self._wait(self._has_begun)
        if not self._has_begun.done() and (error := await self.end()):
            raise error

    async def end(self) -> Exception | None:
        await self._wait()
        if self._sink.aborted.is_set():
            await self._wind_down()
            return None
        return RuntimeError("the model was cancelled") if self._task.cancelled() else self._task.result()

    async def _wait(self, *others: asyncio.Future[None]) -> None:
        aborted = start_task(self._sink.aborted.wait())
        events: list[asyncio.Future[Any]] = [self._task, aborted, *others]
        try:
            await asyncio.wait(events, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            # A loop that ends cancels all of its tasks.
            self._is_cancelled |= self._task.cancelling() > 0
            await self._wind_down()
            raise
        finally:
            aborted.cancel()

    async def _wind_down(self) -> None:
        # A second cancellation would cut the model's cleanup short.
        if not self._is_cancelled:
            self._cancel()
        await asyncio.wait([self._task], timeout=WIND_DOWN_SECONDS)

    def _cancel(self) -> None:
        self._is_cancelled = True
        self._task.cancel()

    async def _run(self, generate: Generate) -> Exception | None:
        try:
            with own_thread():
                items = await start(generate)
                self._has_begun.set_result(None)
                try:
                    await self._copy(items)
                finally:
                    self._copier.release()
                    if hasattr(items, "aclose"):
                        await items.aclose()
        except Exception as error:  # noqa: BLE001 (`end` returns it)
            return error
        return None

    async def _copy(self, items: AsyncIterator[object]) -> None:
        async for item in items:
            try:
                self._copier.add(item)
                await self._sink.ready()
                # A model that never waits would block the loop.
                await asyncio.sleep(0)
            except (Exception, asyncio.CancelledError):
                await self._cancel_within(items)
                raise
        # A model may return when it is cancelled, which does not complete its reply.
        if not self._is_cancelled:
            self._copier.end()

    async def _cancel_within(self, items: AsyncIterator[object]) -> None:
        """
        Cancels a model that is between two chunks at its next wait, which unwinds all of its nested generators. `aclose` ends
        only the outermost, and leaves the others to the garbage collector, which closes them in another task.
        """
        self._cancel()
        with contextlib.suppress(asyncio.CancelledError, StopAsyncIteration):
            for _ in range(MAX_DISCARDED_CHUNKS):
                await anext(items)
        # The cancellation is still pending if the model has not waited.
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
        self._task.uncancel()


async def start(generate: Generate) -> AsyncIterator[object]:
    result = generate()
    items = await result if inspect.isawaitable(result) else result
    if not isinstance(items, AsyncIterable):
        raise TypeError(f"generate must return an async iterator, not a {type(items).__name__}")
    return aiter(items)
