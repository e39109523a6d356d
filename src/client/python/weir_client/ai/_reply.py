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


@dataclass(frozen=True, kw_only=True)
class Reply:
    message: Message
    state: ReplyState


async def read_reply(weir: AsyncWeir, name: str) -> Reply | None:
    """A reply as far as it is stored, or `None` if it has expired or never began. Raises if it is trimmed."""
    check_client(weir)
    return await read_incarnation(weir, name, None)


async def read_incarnation(weir: AsyncWeir, name: str, incarnation: str | None) -> Reply | None:
    """Like `read_reply`. With an incarnation, a later reply under the same name counts as missing."""
    try:
        batch = await weir.read(name, offset=BEGINNING)
    except WeirError as error:
        if error.type in MISSING:
            return None
        raise
    is_replaced = incarnation not in (None, batch.incarnation)
    return None if is_replaced or is_stop_mark(batch) else reply_of(name, batch)


def is_stop_mark(stream: Batch | StreamInfo) -> bool:
    """Whether a stream was closed before any claim. It is no reply: one may have had its name, and have expired."""
    return stream.offset == BEGINNING and stream.closed and not stream.abandoned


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


def check_client(weir: object) -> None:
    if not isinstance(weir, AsyncWeir):
        raise TypeError(f"weir_client.ai needs an AsyncWeir, not a {type(weir).__name__}")
