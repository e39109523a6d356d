"""Opens the writers of one client, and ends those that the application does not end."""

import asyncio
from dataclasses import replace

import httpx

from ._connection import Connection, checked
from ._credential import writer_loop
from ._errors import MISSING, WeirError, closed_error
from ._items import Producer
from ._messages import JSON_TYPE, format_of
from ._outbox import Outbox
from ._producer import bound_to_lease, identity_of
from ._runner import background_loop, is_background, paced, run_on
from ._sender import Sender
from ._streams import CreateOptions, StreamInfo, info_of, put, require_head
from ._writer import AsyncWriter, WriterOptions


class Writers:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        # By their interval.
        self._senders: dict[float, Sender] = {}
        self._outboxes: set[Outbox] = set()

    async def open(self, name: str, options: WriterOptions, interval: float) -> AsyncWriter:
        options = bound_to_lease(name, checked(options, WriterOptions))
        identity = identity_of(options)
        sender = self._sender(interval)
        loop = asyncio.get_running_loop()
        connection = self._connection.for_caller()

        # The writer timeout runs from the create on, and the application's loop may be blocked when the response arrives.
        async def open_in_background() -> AsyncWriter:
            writer_loop.set(loop)
            async with paced():
                stream = await open_stream(connection, name, options)
            producer = Producer(name, stream, options.get("expected_offset"), identity)
            outbox = Outbox(sender, connection, producer, options.get("error_message"))
            sender.add(outbox)
            # If the caller is cancelled meanwhile, the writer is dropped, which ends it.
            return AsyncWriter(outbox, loop)

        writer = await run_on(sender.loop, open_in_background)
        writer._outbox.end_with_loop()
        self._outboxes = {other for other in self._outboxes if not other.is_settled()} | {writer._outbox}
        return writer

    async def abort_all(self) -> list[BaseException]:
        """Returns the errors of the writers that have lost messages unnoticed."""
        outboxes = [outbox for outbox in self._outboxes if not outbox.is_settled()]
        results = await asyncio.gather(*(outbox.abort() for outbox in outboxes), return_exceptions=True)
        for outbox in self._outboxes:
            await outbox.await_farewell()
        for sender in self._senders.values():
            if is_background(sender.loop):
                await run_on(sender.loop, sender.stop)
        return [result for result in results if isinstance(result, BaseException)]

    def _sender(self, interval: float) -> Sender:
        loop = background_loop()
        sender = self._senders.get(interval)
        # A forked process has another loop.
        if sender is None or sender.loop is not loop:
            sender = self._senders[interval] = Sender(self._connection, loop, interval)
        return sender


async def open_stream(connection: Connection, name: str, options: WriterOptions) -> StreamInfo:
    stream = None
    # A stream that is new cannot be the given incarnation.
    if "create" in options and "incarnation" not in options:
        stream = await create_stream(connection, name, options["create"])
    stream = stream or await require_head(connection, name, options.get("incarnation"))
    if stream.closed:
        raise closed_error(name, stream.abandoned)
    return stream


async def create_stream(connection: Connection, name: str, create: CreateOptions) -> StreamInfo | None:
    """Returns nothing if the same stream exists. One that differs will do, unless it takes another kind of messages."""
    try:
        response = await put(connection, name, create)
    except WeirError as conflict:
        if conflict.type != "stream-exists" or create.get("exclusive"):
            raise
        try:
            stream = await require_head(connection, name)
        except WeirError as error:
            raise (conflict if error.type in MISSING else error) from None
        content_type = create.get("content_type") or (stream.content_type if create.get("forked_from") else JSON_TYPE)
        if not stream.closed and format_of(content_type) != format_of(stream.content_type):
            raise
        return stream
    if response.status_code != httpx.codes.CREATED:
        return None
    # The response does not repeat the TTL.
    return replace(info_of(response.headers), ttl_seconds=create.get("ttl_seconds"))
