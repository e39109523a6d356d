"""Appends in batches, each exactly once."""

import asyncio
import inspect
import sys
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from types import TracebackType
from typing import Any, Self, TypeVar

from ._outbox import Outbox
from ._producer import FenceOptions
from ._streams import Conditions, CreateOptions, Position
from ._threads import call_soon, running_loop

F = TypeVar("F", bound=Callable[..., object])


class WriterOptions(Conditions, FenceOptions, total=False):
    """The conditions apply to the first batch."""

    create: CreateOptions
    """Creates the stream with these options, unless it exists. An existing stream keeps its own, and does not get the `messages`."""
    error_message: object
    """
    The stream is closed with this message if the writer ends without `close` or `release`: after an exception in its `with`
    block, a refused batch or `disconnect`, or once nothing refers to the writer.
    """


class AsyncWriter:
    """
    Stores messages in order and exactly once, whichever nodes fail. After an error that retries do not cure it stores nothing
    more, so the stream has no gap. A `with` block closes it. After an exception there, and once nothing refers to it, it is
    released, unless it has an `error_message`.
    """

    def __init__(self, outbox: Outbox, loop: asyncio.AbstractEventLoop) -> None:
        self._outbox = outbox
        self._loop = loop
        self._aborted: asyncio.Event | None = None

    def __del__(self) -> None:
        # `weakref.finalize` would keep a failed writer for ever, as its error has a traceback that refers to it.
        if not sys.is_finalizing():
            self._outbox.abort_soon()

    @property
    def aborted(self) -> asyncio.Event:
        """Set when the writer fails, as when somebody else closes or deletes the stream."""
        if self._aborted is None:
            aborted = asyncio.Event()
            self._outbox.watch(partial(call_soon, self._loop, aborted.set))
            self._aborted = aborted
        # The loop may have had no turn since the failure.
        if self._outbox.failure and running_loop() is self._loop:
            self._aborted.set()
        return self._aborted

    @property
    def position(self) -> Position:
        """The stream's tail when the last batch was acknowledged."""
        return self._outbox.producer.position()

    def append(self, message: object) -> None:
        """Queues a message. Raises if the writer has failed. A source that never waits must await `ready` too."""
        self._outbox.append(message)

    async def ready(self) -> None:
        """Returns at once while little is queued, and otherwise when the queue has drained. Raises if the writer has failed."""
        await self._outbox.ready()

    async def flush(self) -> None:
        """Returns when all messages so far are stored. Raises if the writer has failed."""
        await self._outbox.flush()

    async def close(self) -> None:
        """Flushes, and closes the stream with the last batch. That needs the permission `create` or `delete` too."""
        await self._outbox.close()

    async def release(self) -> None:
        """Flushes, and leaves the stream open. Its writer timeout then runs out, unless another writer takes over."""
        await self._outbox.release()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._outbox.end_block(error)


def counts_as_async(function: F) -> F:
    """Mocks and frameworks ask whether a function is `async`, and not what it returns."""
    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(function)
    vars(function)["_is_coroutine"] = vars(asyncio.coroutines)["_is_coroutine"]
    return function


class OpeningWriter(Coroutine[Any, Any, AsyncWriter]):
    """A coroutine that returns a writer, and that `async with` takes without `await` too."""

    def __init__(self, opening: Coroutine[Any, Any, AsyncWriter]) -> None:
        self._opening = opening

    def __await__(self) -> Generator[Any, None, AsyncWriter]:
        return self._opening.__await__()

    def send(self, value: Any, /) -> Any:
        return self._opening.send(value)

    def throw(self, *exception: Any) -> Any:
        return self._opening.throw(*exception)

    def close(self) -> None:
        self._opening.close()

    async def __aenter__(self) -> AsyncWriter:
        self._writer = await self._opening
        return self._writer

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._writer.__aexit__(kind, error, traceback)
