"""What a kind of reply must define. There are two: replies of any events, and those of the AI SDK."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal, Protocol

from .._streams import Batch

ReplyState = Literal["streaming", "complete", "stopped", "failed", "interrupted"]
"""A reply is `stopped` on request, has `failed` if the model has or a message is refused, and is `interrupted` if its backend is gone."""

EndState = Literal["complete", "stopped", "failed", "interrupted"]


@dataclass(frozen=True, kw_only=True)
class Format:
    """How a reply is stored."""

    claim: object
    """The first message of the stream. Whoever appends it writes the reply."""
    endings: Mapping[EndState, list[Any]]
    """The messages with which the writer closes the stream. Without any for `interrupted`, it leaves that to the writer timeout."""


class View(Protocol):
    """How a reply is sent to one page. Its methods return server-sent events."""

    headers: Mapping[str, str]
    # Some servers send the headers only with the first bytes.
    opening: bytes

    def is_final(self, message: Any, /) -> bool:
        """Whether a message tells how the reply has ended, unless others follow it."""

    def has_ended(self) -> bool:
        """Whether it has all of the reply. A fork of a reply has its end without being closed."""

    def events(self, batch: Batch, /) -> bytes: ...

    def closing(self, error: BaseException | None, /) -> bytes:
        """The end of the response. With an error, the rest cannot be read. With `CancelledError`, the client has disconnected."""


def batch_of(messages: list[Any], closed: bool = False, abandoned: bool = False) -> Batch:
    """A batch from memory, which has no position."""
    return Batch(messages=messages, closed=closed, abandoned=abandoned, up_to_date=True, offset="", incarnation="")
