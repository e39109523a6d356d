"""Creates a reply's stream, and decides which request writes it."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Literal

import httpx

from .._connection import Connection
from .._errors import MISSING, RestartError, WeirError
from .._outbox import Outbox
from .._streams import BEGINNING, Batch, CreateOptions, append, delete, head, put, read
from .._tasks import start_task
from .._writer import AsyncWriter, WriterOptions
from .backend import Backend
from .format import Format

WRITER_TIMEOUT_SECONDS = 20
START_TIMEOUT_SECONDS = 3600
# Time is counted in ticks, so that it hardly passes while the event loop is blocked.
TICK_SECONDS = 0.1
# Leaves time to respond within a second.
SILENCE_TICKS = 9
# Weir may serve other requests while the reply's group has no leader.
DEADLINE_TICKS = 40
# The next node is asked too after so long.
NEXT_NODE_SECONDS = 0.3
MAX_ATTEMPTS = 3
# Only so many replies at a time ask further nodes. In a burst all are slow, and further creates would add to that.
MAX_HEDGED = 8

# How a reply ends without its model.
EarlyEnd = Literal["stopped", "interrupted"]


@dataclass(frozen=True, kw_only=True)
class ClaimOptions:
    name: str
    ttl_seconds: int | None = None
    writer_timeout_seconds: int | None = None
    # Whether the page reads from memory, so that the stream can wait for larger batches.
    instant: bool = False
    # A worker creates no stream, as its reply may have been stopped or deleted, and have expired, while its job was waiting.
    is_reserved: bool = False

    def create_options(self) -> CreateOptions:
        """There is no TTL by default, as the stream may be the only copy: even a callback that saves it can fail."""
        timeout = self.writer_timeout_seconds
        options = CreateOptions(writer_timeout_seconds=WRITER_TIMEOUT_SECONDS if timeout is None else timeout)
        if self.ttl_seconds is not None:
            options["ttl_seconds"] = self.ttl_seconds
        return options


Opener = Callable[[Backend, ClaimOptions], Awaitable[AsyncWriter]]


async def reserve(backend: Backend, options: ClaimOptions, start_timeout_seconds: int | None) -> None:
    """Creates the stream without a claim. It may be repeated, and may come after a stop."""
    create = options.create_options()
    create["start_timeout_seconds"] = START_TIMEOUT_SECONDS if start_timeout_seconds is None else start_timeout_seconds
    cause = None
    try:
        response = await put(backend.connection, options.name, create)
        if response.status_code == httpx.codes.CREATED:
            return
    except WeirError as error:
        if error.type != "stream-exists":
            raise
        cause = error
    stream = await empty_stream(backend.connection, options.name)
    if not stream or (cause and not stream.closed):
        raise taken_error(options.name, cause) from cause


async def fail_unclaimed(connection: Connection, format: Format, name: str) -> bool:
    """Ends a reply only while it is empty, so never one that a worker has begun. Returns whether it has."""
    stream = await head(connection, name)
    if not stream or stream.closed or stream.writer_timeout_seconds is None:
        return False
    try:
        await end_as_failed(connection, format, name, stream.incarnation)
    except WeirError as error:
        if error.type in MISSING | {"offset-mismatch", "stream-closed", "incarnation-mismatch"}:
            return False
        raise
    return True


async def end_as_failed(connection: Connection, format: Format, name: str, incarnation: str) -> None:
    messages = [format.claim, *format.endings["failed"]]
    try:
        await append(connection, name, messages, {"incarnation": incarnation, "expected_offset": "-1", "close": True})
    except WeirError as error:
        if error.type != "quota-exceeded":
            raise
        # A bare close would fit, but would pass the reply off as stopped.
        await delete(connection, name, {"incarnation": incarnation, "expected_offset": "-1"})


async def claim(
    backend: Backend, first: object, options: ClaimOptions, opener: Opener | None = None
) -> AsyncWriter | EarlyEnd:
    """Raises if another request has begun the reply. A repeated create could not tell, but a repeated append can."""
    try:
        writer = await (opener or open_writer)(backend, options)
        await append_claim(writer._outbox, first)
    except WeirError as cause:
        if options.is_reserved and cause.type in MISSING:
            message = f"{options.name} was not reserved, or has expired or been deleted"
            raise WeirError(message, "stream-not-found", httpx.Response(httpx.codes.NOT_FOUND)) from cause
        if cause.type not in ("offset-mismatch", "stream-closed", "stream-exists"):
            raise
        stream = await empty_stream(backend.connection, options.name) if cause.type == "stream-closed" else None
        if not stream:
            raise taken_error(options.name, cause) from cause
        return "interrupted" if stream.abandoned else "stopped"
    return writer


async def append_claim(outbox: Outbox, first: object) -> None:
    try:
        if not outbox.producer.has_writer_timeout:
            raise WeirError(f"{outbox.producer.name} has no writer timeout", "stream-exists")
        outbox.append(first)
        await outbox.flush()
    except BaseException:
        # The exception refers to the writer, whose keep-alives would go on for as long as somebody keeps that.
        outbox.begin_abort()
        raise


async def open_writer(backend: Backend, options: ClaimOptions) -> AsyncWriter:
    connection = backend.connection
    interval = connection.store_interval if options.instant else connection.send_interval
    writer_options: WriterOptions = {"expected_offset": "-1"}
    if not options.is_reserved:
        writer_options["create"] = options.create_options()
    return await backend.writers.open(options.name, writer_options, interval)


async def empty_stream(connection: Connection, name: str) -> Batch | None:
    """Returns nothing unless the stream exists, and has never had a message."""
    try:
        batch = await read(connection, name, {"offset": BEGINNING}, max_bytes=1)
    except WeirError as error:
        if error.type in MISSING or isinstance(error, RestartError):
            return None
        raise
    return None if batch.messages else batch


def taken_error(name: str, cause: WeirError | None) -> WeirError:
    """An abandoned reply may be the caller's own, whose claim was stored although no response arrived."""
    state = "was abandoned, as its writer timeout ran out" if cause and cause.abandoned else "is taken"
    message = f"{name} {state}: each reply needs a new name"
    return WeirError(message, "stream-exists", httpx.Response(httpx.codes.CONFLICT))


async def claim_quickly(
    backend: Backend, first: object, options: ClaimOptions, ended: asyncio.Event
) -> AsyncWriter | EarlyEnd:
    """Like `claim`, but raises `unavailable` once Weir is silent. The reply then goes on unstored, until `ended`."""
    given_up = asyncio.Event()
    claimed = start_task(claim(backend, first, options, partial(open_at_any_node, given_up=given_up)), backend)
    try:
        await wait_while_served(backend.connection, claimed)
    finally:
        given_up.set()
        backend.hedged.discard(options.name)
    if claimed.done():
        return claimed.result()
    start_task(withdraw_later(backend, options.name, claimed, ended), backend)
    raise WeirError(f"{options.name} is not stored: Weir did not create the stream in time", "unavailable")


async def wait_while_served(connection: Connection, task: asyncio.Task[object]) -> None:
    """Waits for a task while Weir serves any request of this client."""
    nodes = connection.nodes
    silent_ticks = 0
    for _ in range(DEADLINE_TICKS):
        served_count = nodes.served_count
        await asyncio.wait([task], timeout=TICK_SECONDS)
        silent_ticks = silent_ticks + 1 if nodes.served_count == served_count else 0
        if task.done() or silent_ticks >= SILENCE_TICKS:
            return


async def withdraw_later(
    backend: Backend, name: str, claimed: asyncio.Task[AsyncWriter | EarlyEnd], ended: asyncio.Event
) -> None:
    """Cancelling would not undo a create that is on its way, and only the claim shows that the stream is no other request's."""
    with contextlib.suppress(WeirError):
        if isinstance(writer := await claimed, AsyncWriter):
            # Until then, another process may stop the reply by closing this stream.
            await ended.wait()
            await withdraw(backend, name, writer)


async def withdraw(backend: Backend, name: str, writer: AsyncWriter) -> None:
    """Frees the name of a reply that will not be written. If that fails, the writer timeout ends the reply."""
    with contextlib.suppress(WeirError):
        await writer.release()
    with contextlib.suppress(WeirError):
        await delete(backend.connection, name, {"incarnation": writer.position.incarnation})


async def open_at_any_node(backend: Backend, options: ClaimOptions, given_up: asyncio.Event) -> AsyncWriter:
    """Does not wait for the timeout of a silent node. The earlier attempts go on, as the cluster may only be slow."""
    nodes = backend.connection.nodes
    hedged = backend.hedged
    node = nodes.current
    attempts = {start_task(open_writer(backend, options))}
    try:
        while len(attempts) < MAX_ATTEMPTS:
            done, _ = await asyncio.wait(attempts, timeout=NEXT_NODE_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            if done or given_up.is_set():
                break
            if options.name in hedged or len(hedged) < MAX_HEDGED:
                hedged.add(options.name)
                nodes.leave(node)
                node = nodes.current
                attempts.add(start_task(open_writer(backend, options)))
        done, _ = await asyncio.wait(attempts, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        # A second writer is released when it is dropped.
        for attempt in attempts:
            attempt.cancel()
