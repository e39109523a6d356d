"""A live read that goes on over any number of connections."""

import asyncio
import base64
import inspect
import json
import math
import time
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from dataclasses import replace
from typing import Any

import httpx

from ._connection import Connection, checked, log
from ._credential import Credential, Secret
from ._errors import (
    MISSING,
    RestartError,
    RestartReason,
    WeirError,
    as_restart,
    is_permanent,
    is_transient,
    restart_error,
)
from ._messages import decode, format_of
from ._repeat import MAX_BACKOFF_SECONDS, backoff, retry_after
from ._streams import Batch, ReadOptions, check_start, read_call, start_of
from ._tasks import start_task

CREATION_POLL_SECONDS = 1
# A connection that ends sooner counts as a failure, so that reconnects never become a busy loop.
MIN_CONNECTION_SECONDS = 1


class FollowOptions(ReadOptions, total=False):
    link: Secret
    """A signed link, which replaces the token. A function is called again when that has expired."""
    wait_for_stream: bool
    """Waits until the stream exists, instead of failing."""
    on_restart: Callable[[RestartReason], object]
    """
    Called in place of a `RestartError`. It must discard what was built from the stream. The iterator then starts again: from
    the snapshot or the `tail` if it did so before, and otherwise from the oldest message.
    """
    idle_seconds: float
    """Yields a batch without messages after so long without any other, also during an outage."""


class Follower(AsyncGenerator[Batch, None]):
    """A cancelled wait ends a generator, which would then look as if its stream had ended."""

    def __init__(self, connection: Connection, name: str, options: FollowOptions) -> None:
        options = checked(options, FollowOptions)
        self._was_cancelled = False
        self._batches = follow(connection, name, options)
        if "idle_seconds" in options:
            self._batches = with_idle_batches(self._batches, options)

    async def asend(self, _: None, /) -> Batch:
        if self._was_cancelled:
            raise RuntimeError("a cancelled wait has ended this reader: pass idle_seconds to wait for a limited time")
        try:
            return await anext(self._batches)
        except asyncio.CancelledError:
            self._was_cancelled = True
            raise

    async def athrow(self, *exception: Any) -> Batch:
        return await self._batches.athrow(*exception)

    async def aclose(self) -> None:
        await self._batches.aclose()


async def with_idle_batches(
    batches: AsyncGenerator[Batch, None], options: FollowOptions
) -> AsyncGenerator[Batch, None]:
    """The read goes on in a task between the empty batches, so that it still notices a silent node."""
    if not 0 < options["idle_seconds"] < math.inf:
        raise ValueError("idle_seconds must be more than 0, and finite")
    offset, incarnation = options.get("offset") or "-1", options.get("incarnation") or ""
    last = Batch(messages=[], offset=offset, incarnation=incarnation, up_to_date=False, closed=False, abandoned=False)
    reading = start_task(next_batch(batches))
    try:
        while True:
            await asyncio.wait([reading], timeout=options["idle_seconds"])
            if not reading.done():
                yield replace(last, messages=[], start=last.offset)
            elif batch := reading.result():
                last = batch
                yield batch
                reading = start_task(next_batch(batches))
            else:
                return
    finally:
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)
        await batches.aclose()


async def next_batch(batches: AsyncGenerator[Batch, None]) -> Batch | None:
    return await anext(batches, None)


async def follow(
    connection: Connection, name: str, options: FollowOptions, retry_for: float = math.inf
) -> AsyncGenerator[Batch, None]:
    """Raises `unavailable` once its connections have brought nothing for about `retry_for` seconds."""
    connection = connection.for_caller()
    link = Credential(options["link"]) if options.get("link") else None
    start: ReadOptions = options
    was_up_to_date = False
    failures = 0
    deadline = math.inf
    while True:
        began = time.monotonic()
        deadline = min(deadline, began + retry_for)
        pause = 0.0
        cause = None
        try:
            async with aclosing(read_live(connection, name, start, link)) as batches:
                async for batch in batches:
                    deadline = math.inf
                    start = {"offset": batch.offset, "incarnation": batch.incarnation}
                    if batch.messages or batch.closed or batch.up_to_date != was_up_to_date:
                        yield batch
                    if batch.closed:
                        return
                    was_up_to_date = batch.up_to_date
        except WeirError as caught:
            is_awaited = options.get("wait_for_stream") and caught.type in MISSING
            error = as_restart(caught, name, start.get("offset"))
            if is_awaited and start.get("incarnation"):
                error = restart_error(name, "deleted", caught.type)
            if isinstance(error, RestartError):
                start = await restart(error, options)
                was_up_to_date = False
            elif is_awaited:
                # All of its messages will be new.
                if start.get("offset") == "now":
                    start = {}
                pause = CREATION_POLL_SECONDS
            elif is_transient(error) and not is_permanent(error):
                log.info("resuming a live read: %s", error)
                pause = retry_after(error.headers)
                cause = error
            else:
                raise
        # A call gives up one pause before its time is over.
        if time.monotonic() + max(pause, MAX_BACKOFF_SECONDS) >= deadline:
            raise WeirError(
                str(cause or f"the live reads of {name} keep ending before any event arrives"), "unavailable"
            ) from cause
        failures = failures + 1 if time.monotonic() - began < MIN_CONNECTION_SECONDS else 0
        await asyncio.sleep(max(pause, backoff(failures)))


async def restart(error: RestartError, options: FollowOptions) -> ReadOptions:
    """Returns where to start again."""
    if "on_restart" not in options:
        raise error
    if inspect.isawaitable(result := options["on_restart"](error.reason)):
        await result
    has_snapshots = options.get("offset") == "snapshot" and error.reason != "snapshot-trimmed"
    start: ReadOptions = {"offset": "snapshot" if has_snapshots else "-1"}
    if "tail" in options:
        start["tail"] = options["tail"]
    return start


async def read_live(
    connection: Connection, name: str, start: ReadOptions, link: Credential | None
) -> AsyncGenerator[Batch, None]:
    """The batches of one connection. Data counts only with the control event that follows it, which has its offset."""
    call = read_call(name, start, live="sse")
    call.link = link
    call.is_streamed = True
    response = await connection.call(call)
    node = connection.nodes.current
    try:
        content_type = response.headers.get("weir-content-type")
        if content_type is None or not response.headers.get("content-type", "").startswith("text/event-stream"):
            raise WeirError(f"the response for {name} is not Weir's event stream: check that the URL points to Weir")
        check_start(name, start.get("offset", "-1"), response.headers)
        format = format_of(content_type)
        parser = EventParser()
        messages: list[Any] = []
        offset = start_of(start.get("offset"), response.headers)
        async for chunk in response.aiter_bytes():
            for kind, data in parser.feed(chunk):
                if kind == b"data":
                    messages += decode(format, [base64.b64decode(data) if format == "bytes" else data])
                elif kind == b"control":
                    batch = batch_of(messages, offset, json.loads(data), response.headers)
                    yield batch
                    messages, offset = [], batch.offset
    except httpx.RequestError as cause:
        connection.nodes.leave(node)
        raise WeirError(f"the live read of {name} broke off: {cause!r}", "unavailable") from cause
    finally:
        await response.aclose()


def batch_of(messages: list[Any], start: str | None, control: dict[str, Any], headers: Mapping[str, str]) -> Batch:
    return Batch(
        messages=messages,
        start=start or control["streamNextOffset"],
        offset=control["streamNextOffset"],
        incarnation=headers.get("stream-incarnation", ""),
        up_to_date=control.get("upToDate", False),
        closed=control.get("streamClosed", False),
        abandoned=control.get("abandoned", False),
    )


class EventParser:
    """Parses Weir's events, whose lines end with LF. The lines of httpx would also end at U+2028 within a message."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._kind = b""
        self._data: list[bytes] = []

    def feed(self, chunk: bytes) -> list[tuple[bytes, bytes]]:
        """Returns the kind and the data of each event that is now complete."""
        events = []
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            line = bytes(self._line + end)
            self._line.clear()
            field, _, value = line.partition(b":")
            if field == b"event":
                self._kind = value.removeprefix(b" ")
            elif field == b"data":
                self._data.append(value.removeprefix(b" "))
            elif not line:
                events.append((self._kind, b"\n".join(self._data)))
                self._kind = b""
                self._data = []
        self._line += rest
        return events
