"""Reads the stream of a reply."""

from collections.abc import AsyncGenerator

from .._connection import Connection
from .._errors import MISSING, WeirError
from .._follow import follow
from .._streams import BEGINNING, Batch, StreamInfo, head, read

STOP_MARK_TYPE = "text/x.weir-stop-mark"


async def find_reply(connection: Connection, name: str | None) -> StreamInfo | None:
    """The metadata of a reply's stream. A stop mark is no reply: one may have had its name, and have expired."""
    stream = await head(connection, name) if name else None
    return stream if stream and stream.content_type != STOP_MARK_TYPE else None


async def read_stored(connection: Connection, name: str) -> Batch | None:
    """All messages of a reply, or `None` if there is none. Raises if it is trimmed."""
    try:
        batch = await read(connection, name, {"offset": BEGINNING}, None)
    except WeirError as error:
        if error.type in MISSING:
            return None
        raise
    may_be_stop_mark = batch.closed and not batch.messages
    return batch if not may_be_stop_mark or await find_reply(connection, name) else None


async def read_claimed(connection: Connection, name: str, incarnation: str) -> Batch | None:
    """What `on_end` gets. Without a claim there is nothing, as an empty reply must not replace the message that it continues."""
    batch = await read_stored(connection, name)
    return batch if batch and batch.incarnation == incarnation and batch.messages else None


def follow_reply(
    connection: Connection, name: str, incarnation: str | None = None, offset: str = BEGINNING
) -> AsyncGenerator[Batch, None]:
    """A page waits for it, so it gives up when any other request would."""
    return follow(connection, name, {"offset": offset, "incarnation": incarnation}, connection.retry_for)


async def until_closed(connection: Connection, name: str) -> None:
    async for _ in follow_reply(connection, name, offset="now"):
        pass
