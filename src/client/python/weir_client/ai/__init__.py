"""
The backend of a chat whose page uses the AI SDK. Each reply is a stream of the SDK's `UIMessageChunk`s, which pages read from
Weir or through the backend. It needs asyncio, and no particular framework.
"""

from .._replies.format import ReplyState
from .._replies.response import Response
from ._chunks import INTERRUPTED
from ._fields import Chunk, Message
from ._handlers import drain, respond, resume, stop
from ._options import ReplyMode, RespondOptions, ResumeOptions
from ._reply import FinishedReply, Reply, read_reply

__all__ = [
    "INTERRUPTED",
    "Chunk",
    "FinishedReply",
    "Message",
    "Reply",
    "ReplyMode",
    "ReplyState",
    "RespondOptions",
    "Response",
    "ResumeOptions",
    "drain",
    "read_reply",
    "respond",
    "resume",
    "stop",
]
