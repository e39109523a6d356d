"""The options of the handlers. A callback may be `async`. Any other runs on the event loop, and should not block it."""

from collections.abc import Callable, Sequence
from typing import Literal, Required, TypedDict, get_args

from .._errors import WeirError
from .._messages import to_plain
from .._replies.model import Generate
from ._fields import Message, message_without_nulls, snapshot
from ._reply import FinishedReply, Reply

ReplyMode = Literal["direct", "relay"]


class ReplyOptions(TypedDict, total=False):
    mode: ReplyMode
    """
    - `direct`, the default: the response tells a `WeirChatTransport` where to read the reply from Weir.
    - `relay`: the response is the SDK's own event stream, so the page needs neither a package of Weir's nor access to it.
    """
    on_end: Callable[[Reply], object] | None
    """Gets the reply as it was stored, once it has ended. Each `resume` calls its own, so that must be safe to repeat."""
    on_error: Callable[[Exception], object] | None
    """Gets the errors of the model and of `on_end`, and any other after the response. By default they are logged."""


class RespondOptions(ReplyOptions, total=False):
    name: Required[str]
    """The reply's stream. Each request needs a new one: for a name that is taken, `respond` raises `stream-exists`."""
    generate: Required[Generate]
    """
    Starts the model, which yields chunks as dicts or Pydantic models, or the text of their event stream. It runs in a task of
    its own, which is cancelled when the reply is stopped, or cannot be stored.
    """
    messages: Sequence[object]
    """The conversation so far, as dicts or Pydantic models. If its last message is the assistant's, the reply continues that."""
    instant: bool
    """In relay mode, gives this request's page each chunk at once, before it is stored. By default, it gets only what is stored."""
    on_finish: Callable[[FinishedReply], object] | None
    """Is called exactly once with all that the model has made, also during an outage and at shutdown."""
    on_unstored: Callable[[WeirError], object] | None
    """
    Lets the reply go straight to the page if Weir is silent for a second instead of beginning it, and is called before that.
    Such a reply cannot be resumed, and stops when its page leaves. If this raises, so does `respond`.
    """
    ttl_seconds: int
    """The stream is deleted after this long without a reader. By default it stays."""
    writer_timeout_seconds: int
    """The reply counts as interrupted this long after its backend is gone. 20 by default."""


class ResumeOptions(ReplyOptions, total=False):
    replay_ended: bool
    """Whether the page gets a reply that has ended. By default it does, unless a `WeirChatTransport` would show it twice."""
    sdk_version: Literal[6, 7]
    """The page's version of `ai`. Only with 7 does a relay repeat the responses to earlier approvals, which 6 refuses."""


def check_mode(options: ReplyOptions) -> None:
    if options.get("mode", "direct") not in get_args(ReplyMode):
        raise ValueError(f'mode must be "direct" or "relay", not {options["mode"]!r}')


def continued(messages: Sequence[object]) -> Message | None:
    """The message that a reply adds to."""
    if not messages:
        return None
    last = to_plain(messages[-1])
    if not isinstance(last, dict) or "role" not in last:
        raise TypeError("messages must be the chat messages that the page sent, as dicts or Pydantic models")
    if last["role"] != "assistant":
        return None
    if "id" not in last or not isinstance(last.get("parts"), list):
        raise TypeError("the message that a reply continues must have an id and parts")
    return message_without_nulls(snapshot(last))
