"""Appends in batches, each exactly once."""

import asyncio
import contextlib
import math
import os
import secrets
import sys
import time
from collections import deque
from types import TracebackType
from typing import Literal, Self

import httpx

from ._connection import Call, Connection, Fields, check_options, log
from ._errors import TRANSIENT, WeirError
from ._messages import encode, format_of, join
from ._streams import (
    Conditions,
    CreateOptions,
    Position,
    StreamInfo,
    info_of,
    position_after,
    producer_headers,
    put,
    require_head,
    stream_path,
)

# A batch ends at this size. A larger message is sent alone.
BATCH_BYTES = 256 * 1024
# The shortest time between two batches, unless somebody waits for them.
BATCH_INTERVAL_SECONDS = 0.02
# How often an idle writer checks whether the stream was closed, once `aborted` is in use.
CLOSE_CHECK_SECONDS = 0.4
# An idle writer sends so many keep-alives per writer timeout, which leaves time for a failover.
KEEP_ALIVES_PER_TIMEOUT = 4
MIN_TIMEOUT_SECONDS = 1


class WriterOptions(Conditions, total=False):
    """The conditions apply to the first batch."""

    create: CreateOptions
    """Creates the stream with these options, unless it exists."""


async def open_stream(connection: Connection, name: str, options: WriterOptions) -> StreamInfo:
    check_options(options, WriterOptions)
    # A stream that is new cannot be the given incarnation.
    if "create" in options and "incarnation" not in options:
        response = await put(connection, name, options["create"])
        if response.status_code == httpx.codes.CREATED:
            return info_of(response.headers)
    return await require_open(connection, name, options.get("incarnation"))


async def require_open(
    connection: Connection, name: str, incarnation: str | None, timeout: float = math.inf
) -> StreamInfo:
    stream = await require_head(connection, name, incarnation, timeout)
    if stream.closed:
        raise WeirError(f"the stream {name} is closed", "stream-closed", httpx.Response(httpx.codes.CONFLICT))
    return stream


class AsyncWriter:
    """
    Stores messages in order and exactly once, whichever nodes fail. After an error that retries do not cure it stores nothing
    more, so the stream has no gap. A `with` block closes it. It is released after an exception there, or once nothing refers to it.
    """

    def __init__(self, sender: "Sender") -> None:
        self._sender = sender

    def __del__(self) -> None:
        # `weakref.finalize` would keep a failed writer for ever, as the sender's error has a traceback that refers to it.
        if not sys.is_finalizing():
            self._sender.release_soon()

    @property
    def aborted(self) -> asyncio.Event:
        """Set when the writer fails, as when somebody else closes or deletes the stream."""
        return self._sender.watch()

    @property
    def position(self) -> Position:
        """The stream's tail when the last batch was acknowledged."""
        return self._sender.position

    def append(self, message: object) -> None:
        """Queues a message. Raises if the writer has failed. A source that never waits must await `flush` now and then."""
        self._sender.append(message)

    async def flush(self) -> None:
        """Returns when all messages so far are stored. Raises if the writer has failed."""
        await self._sender.flush()

    async def close(self) -> None:
        """Flushes, and closes the stream with the last batch."""
        await self._sender.close()

    async def release(self) -> None:
        """Flushes, and leaves the stream open. Its writer timeout then runs out, unless another writer takes over."""
        await self._sender.release()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._sender.end_block(error)


class Sender:
    """A writer's queue and task. The task refers only to this, so that a writer that is dropped can be collected."""

    def __init__(self, connection: Connection, name: str, stream: StreamInfo, expected_offset: str | None) -> None:
        self._process = os.getpid()
        self._connection = connection
        self._name = name
        self._stream = stream
        self._format = format_of(stream.content_type)
        self._expected_offset = expected_offset
        self._producer = secrets.token_hex(16)
        self._sequence = 0
        self._queue: deque[bytes] = deque()
        # Steps are messages, and the close.
        self._steps = 0
        self._steps_done = 0
        self._steps_awaited = 0
        self._end: Literal["close", "release"] | None = None
        self._failure: Exception | None = None
        self._aborted = asyncio.Event()
        self._is_watched = False
        self._has_work = asyncio.Event()
        self._progress = asyncio.Condition()
        # Most of the writer timeout may have passed already.
        self._renewed_at = time.monotonic() - (stream.writer_timeout_seconds or BATCH_INTERVAL_SECONDS)
        self._keep_alive_seconds = (stream.writer_timeout_seconds or math.inf) / KEEP_ALIVES_PER_TIMEOUT
        # It leaves a silent node in time for a short writer timeout.
        self._timeout = max(self._keep_alive_seconds, MIN_TIMEOUT_SECONDS)
        self._has_raised = False
        self.position = Position(offset=stream.offset, incarnation=stream.incarnation)
        self._has_logged = False
        self.task = asyncio.create_task(self._run())

    def watch(self) -> asyncio.Event:
        if not self._is_watched:
            self._is_watched = True
            self._has_work.set()
        return self._aborted

    def append(self, message: object) -> None:
        self._check()
        if self._end:
            raise ValueError(f"the writer of {self._name} has ended")
        if encoded := encode(self._format, message):
            self._queue.append(encoded)
            self._steps += 1
            self._has_work.set()

    async def flush(self) -> None:
        self._check()
        steps = self._steps
        self._steps_awaited = steps
        self._has_work.set()
        async with self._progress:
            await self._progress.wait_for(lambda: self._failure or self._steps_done >= steps)
        if self._steps_done < steps:
            self._check()

    async def close(self) -> None:
        if self._end == "release":
            raise ValueError(f"the writer of {self._name} was released")
        if not self._end:
            self._steps += 1
        self._end = "close"
        await self.flush()

    async def release(self) -> None:
        self._end = self._end or "release"
        await self.flush()

    def release_soon(self) -> None:
        """Does not wait, so the garbage collector can call it in any thread."""

        def release() -> None:
            self._end = self._end or "release"
            self._has_work.set()
            self.task.add_done_callback(lambda _: self.log_loss())

        if self.task.done():
            self.log_loss()
        elif self._process == os.getpid():
            try:
                self.task.get_loop().call_soon_threadsafe(release)
            except RuntimeError:
                # The loop is closed.
                self.log_loss()

    async def end_block(self, error: BaseException | None) -> None:
        if error is None:
            await (self.flush() if self._end == "release" else self.close())
        elif not self.is_settled():
            try:
                await self.release()
            except WeirError as failure:
                # The block's own exception goes first, unless it could end the program as a success.
                if isinstance(error, SystemExit):
                    raise
                log.error("the writer of %s has failed: %s", self._name, failure)
                # A generator's caller sees neither exception, so the client's end raises this one.
                self._has_raised = not isinstance(error, GeneratorExit)

    def log_loss(self) -> None:
        """For when no call is left that could raise."""
        is_reported = self._has_raised or self._has_logged
        if self._steps_done < self._steps and not is_reported and self._process == os.getpid():
            self._has_logged = True
            log.error(
                "the writer of %s has unsent messages: %s", self._name, self._failure or "flush or close it first"
            )

    def _check(self) -> None:
        if self._failure:
            self._has_raised = True
            raise self._failure

    def is_settled(self) -> bool:
        """Whether it has ended, and nothing is lost that its user does not know of."""
        return self.task.done() and (self._has_raised or self._steps_done == self._steps)

    async def _run(self) -> None:
        try:
            while not self._end or self._steps_done < self._steps:
                self._has_work.clear()
                await (self._send() if self._steps_done < self._steps else self._rest())
        except asyncio.CancelledError:
            self.log_loss()
            await self._fail(WeirError(f"the writer of {self._name} was cancelled", is_outcome_unknown=True))
            raise
        except Exception as error:  # noqa: BLE001 (the writer's next call raises it)
            await self._fail(error)

    async def _fail(self, error: Exception) -> None:
        self._failure = error
        self._queue.clear()
        self._aborted.set()
        async with self._progress:
            self._progress.notify_all()

    async def _send(self) -> None:
        is_small = len(self._queue) < 1000 and sum(map(len, self._queue)) < BATCH_BYTES
        if is_small and self._steps_awaited <= self._steps_done:
            await asyncio.sleep(max(self._renewed_at + BATCH_INTERVAL_SECONDS - time.monotonic(), 0))
        batch: list[bytes] = []
        size = 0
        while self._queue and (not batch or size + len(self._queue[0]) <= BATCH_BYTES):
            batch.append(self._queue.popleft())
            size += len(batch[-1])
        closes = self._end == "close" and not self._queue
        expected_offset = self._expected_offset if self._sequence == 0 else None
        body = join(self._format, batch)
        headers = {
            **producer_headers(self._producer, self._sequence),
            "content-type": self._stream.content_type,
            "stream-expected-offset": expected_offset,
            "stream-closed": closes,
        }
        self.position = position_after(await self._post(headers, body), self._format, body, expected_offset)
        self._sequence += 1
        self._steps_done += len(batch) + closes
        async with self._progress:
            self._progress.notify_all()

    async def _post(self, fields: Fields, body: bytes = b"") -> httpx.Response:
        began = time.monotonic()
        headers = {**fields, "stream-incarnation": self._stream.incarnation}
        response = await self._connection.call(
            Call("POST", stream_path(self._name), headers=headers, body=body, timeout=self._timeout)
        )
        self._renewed_at = began
        return response

    async def _rest(self) -> None:
        """Waits for work. Without any, keeps the stream open, or checks whether it still is."""
        keep_alive_in = max(self._keep_alive_seconds - (time.monotonic() - self._renewed_at), 0)
        pause = min(keep_alive_in, CLOSE_CHECK_SECONDS if self._is_watched else math.inf)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if pause == math.inf else pause):
                await self._has_work.wait()
            return
        try:
            if keep_alive_in <= pause:
                await self._post({"weir-keep-alive": True})
            else:
                await require_open(self._connection, self._name, self._stream.incarnation, self._timeout)
        except WeirError as error:
            if error.type not in TRANSIENT:
                raise
            await asyncio.sleep(CLOSE_CHECK_SECONDS)
