"""Reads a reply from its stream."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass

from .._client import AsyncWeir
from .._errors import MISSING, WeirError
from .._follow import follow
from .._streams import Batch, StreamInfo, offset_at
from ._chunks import ReplyChunks, ReplyState, is_claim
from ._fields import Message
from ._message import MessageBuilder, empty_message

# Unlike `-1`, it is refused once a reply has lost its beginning.
BEGINNING = offset_at(0)
STOP_MARK_TYPE = "text/x.weir-stop-mark"


@dataclass(frozen=True, kw_only=True)
class Reply:
    message: Message
    state: ReplyState


async def read_reply(weir: AsyncWeir, name: str) -> Reply | None:
    """A reply as far as it is stored, or `None` if it has expired or never began. Raises if it is trimmed."""
    check_client(weir)
    batch = await read_stored(weir, name)
    if batch and batch.closed and not batch.messages:
        stream = await weir.head(name)
        if not stream or is_stop_mark(stream):
            return None
    return reply_of(name, batch) if batch else None


async def read_stored(weir: AsyncWeir, name: str) -> Batch | None:
    """All messages of a reply's stream, or `None` if that is missing."""
    try:
        return await weir.read(name, offset=BEGINNING)
    except WeirError as error:
        if error.type in MISSING:
            return None
        raise


def is_stop_mark(stream: StreamInfo) -> bool:
    """A stop mark is no reply: one may have had its name, and have expired."""
    return stream.content_type == STOP_MARK_TYPE


def reply_of(name: str, batch: Batch) -> Reply:
    """Builds a reply from all messages of its stream."""
    reply = ReplyChunks()
    chunks = reply.add(batch)
    continues = batch.messages[0]["continues"] if batch.messages and is_claim(batch.messages[0]) else None
    builder = MessageBuilder(continues or empty_message(name))
    state = reply.state
    try:
        for chunk in chunks:
            builder.add(chunk)
    except (LookupError, TypeError):
        # The SDK reads nothing after a chunk that it refuses, and a page shows an error there.
        if batch.closed:
            state = "failed"
    return Reply(message=builder.message(), state=state)


def follow_reply(weir: AsyncWeir, name: str, offset: str = BEGINNING) -> AsyncGenerator[Batch, None]:
    """A page waits for it, so it gives up when any other request would."""
    return follow(weir._connection, name, {"offset": offset}, weir._connection.retry_for)


async def until_closed(weir: AsyncWeir, name: str) -> None:
    async for _ in follow_reply(weir, name, "now"):
        pass


def check_client(weir: object) -> None:
    if not isinstance(weir, AsyncWeir):
        raise TypeError(f"weir_client.ai needs an AsyncWeir, not a {type(weir).__name__}")
