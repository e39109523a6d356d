"""Reads a reply from its stream."""

from dataclasses import dataclass

from .._client import AsyncWeir
from .._replies.format import ReplyState
from .._replies.stored import read_stored
from .._streams import Batch
from ._chunks import ReplyChunks, is_claim
from ._fields import Message
from ._message import MessageBuilder, empty_message


@dataclass(frozen=True, kw_only=True)
class Reply:
    message: Message
    state: ReplyState


@dataclass(frozen=True, kw_only=True)
class FinishedReply(Reply):
    is_stored: bool
    """Whether Weir has confirmed all of it."""


async def read_reply(weir: AsyncWeir, name: str) -> Reply | None:
    """A reply as far as it is stored, or `None` if it has expired or never began. Raises if it is trimmed."""
    check_client(weir)
    batch = await read_stored(weir._connection, name)
    return reply_of(name, batch) if batch else None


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


def check_client(weir: object) -> None:
    if not isinstance(weir, AsyncWeir):
        raise TypeError(f"weir_client.ai needs an AsyncWeir, not a {type(weir).__name__}")
