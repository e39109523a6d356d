"""The options and results of `weir.replies`."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypedDict

from .._errors import WeirError
from .format import EndState, ReplyState


@dataclass(frozen=True, kw_only=True)
class Reply:
    events: list[Any]
    state: ReplyState


@dataclass(frozen=True, kw_only=True)
class FinishedReply:
    """A reply as its writer has it in the end."""

    events: list[Any]
    """All that the model has yielded. A page may have shown any of it."""
    state: EndState
    is_stored: bool
    """Whether Weir has confirmed all of these events, and the reply's end."""


class ReplyLifetime(TypedDict, total=False):
    ttl_seconds: int
    """The stream is deleted after this long without a reader. By default it stays."""
    writer_timeout_seconds: int
    """The reply counts as interrupted this long after its writer is gone. 20 by default."""


class ReserveReplyOptions(ReplyLifetime, total=False):
    start_timeout_seconds: int
    """The reply counts as interrupted if no worker has begun it after this long. An hour by default."""


class PageEventOptions(TypedDict, total=False):
    end_event: Callable[[EndState], object] | None
    """Replaces the event named `end` with an ordinary event, or with none for `None`. It suits a page with a protocol of its own."""
    on_error: Callable[[Exception], object] | None
    """Gets the errors that occur after the response has begun, such as the model's. By default they are logged."""


class WriteReplyOptions(TypedDict, total=False):
    on_finish: Callable[[FinishedReply], object] | None
    """Is called exactly once when the reply has ended, also during an outage and at shutdown. Save the reply here."""


class BeginReplyOptions(ReplyLifetime, PageEventOptions, WriteReplyOptions, total=False):
    instant: bool
    """By default, the page gets each event at once, before it is stored. With `False`, it gets only what is stored."""
    on_end: Callable[[Reply], object] | None
    """Gets the reply as it was stored, once it has ended. An outage skips it, unless there is an `on_unstored`."""
    on_unstored: Callable[[WeirError], object] | None
    """
    Lets the reply go on without a stream if Weir is silent for a second instead of beginning it, and is called before that. Such a
    reply cannot be resumed, and stops when its page leaves. If this raises, so does `begin`.
    """


class ResumeReplyOptions(PageEventOptions, total=False):
    last_event_id: str | None
    """The request's header `Last-Event-ID`. Without it, the page gets the reply from its beginning."""
