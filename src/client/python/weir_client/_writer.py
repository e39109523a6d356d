"""Appends in batches, each exactly once."""

import asyncio
import sys
from functools import partial
from types import TracebackType
from typing import Self

import httpx

from ._connection import Connection, check_options
from ._credential import writer_loop
from ._errors import closed_error
from ._items import Producer
from ._outbox import Outbox
from ._runner import paced, run_on
from ._sender import Sender
from ._streams import Conditions, CreateOptions, Position, StreamInfo, info_of, put, require_head
from ._threads import call_soon, running_loop


class WriterOptions(Conditions, total=False):
    """The conditions apply to the first batch."""

    create: CreateOptions
    """Creates the stream with these options, unless it exists."""
    error_message: object
    """If the `with` block raises, the writer appends this message and closes the stream, so that no reader is left waiting."""


async def open_stream(connection: Connection, name: str, options: WriterOptions) -> StreamInfo:
    check_options(options, WriterOptions)
    # A stream that is new cannot be the given incarnation.
    if "create" in options and "incarnation" not in options:
        response = await put(connection, name, options["create"])
        if response.status_code == httpx.codes.CREATED and "stream-closed" not in response.headers:
            return info_of(response.headers)
    stream = await require_head(connection, name, options.get("incarnation"))
    if stream.closed:
        raise closed_error(name, stream.abandoned)
    return stream


async def open_writer(connection: Connection, sender: Sender, name: str, options: WriterOptions) -> "AsyncWriter":
    loop = asyncio.get_running_loop()

    # The writer timeout runs from the create on, and the application's loop may be blocked when the response arrives.
    async def open_in_background() -> AsyncWriter:
        writer_loop.set(loop)
        async with paced():
            stream = await open_stream(connection, name, options)
        outbox = Outbox(sender, Producer(name, stream, options.get("expected_offset")), options.get("error_message"))
        sender.add(outbox)
        # If the caller is cancelled meanwhile, the writer is dropped, which releases it.
        return AsyncWriter(outbox, loop)

    writer = await run_on(sender.loop, open_in_background)
    writer._outbox.end_with_loop()
    return writer


class AsyncWriter:
    """
    Stores messages in order and exactly once, whichever nodes fail. After an error that retries do not cure it stores nothing
    more, so the stream has no gap. A `with` block closes it. It is released after an exception there, unless it has an
    `error_message`, and once nothing refers to it.
    """

    def __init__(self, outbox: Outbox, loop: asyncio.AbstractEventLoop) -> None:
        self._outbox = outbox
        self._loop = loop
        self._aborted: asyncio.Event | None = None

    def __del__(self) -> None:
        # `weakref.finalize` would keep a failed writer for ever, as its error has a traceback that refers to it.
        if not sys.is_finalizing():
            self._outbox.release_soon()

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
        """Flushes, and closes the stream with the last batch."""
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
