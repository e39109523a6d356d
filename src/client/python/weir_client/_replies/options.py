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


class ReplyLifetime(TypedDict, total=False):
    ttl_seconds: int
    """The stream is deleted after this long without a reader. A day by default."""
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


class BeginReplyOptions(ReplyLifetime, PageEventOptions, total=False):
    instant: bool
    """By default, the page gets each event at once, before it is stored. With `False`, it gets only what is stored."""
    on_end: Callable[[Reply], object] | None
    """Gets the reply as it was stored, once it has ended."""
    on_unstored: Callable[[WeirError], object] | None
    """
    Lets the reply go on without a stream if Weir is silent for a second instead of beginning it, and is called before that. Such a
    reply cannot be resumed, and stops when its page leaves. If this raises, so does `begin`.
    """


class ResumeReplyOptions(PageEventOptions, total=False):
    last_event_id: str | None
    """The request's header `Last-Event-ID`. Without it, the page gets the reply from its beginning."""
