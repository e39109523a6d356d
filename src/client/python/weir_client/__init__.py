"""A client for Weir. `Weir` blocks, and `AsyncWeir` is for asyncio."""

from ._client import AsyncWeir
from ._connection import ConnectionOptions
from ._errors import RestartError, RestartReason, WeirError
from ._follow import FollowOptions
from ._lists import ListedStream, ListOptions, PrefixUsage, StreamList, Usage
from ._pages import Page, PageOptions
from ._producer import Fence, FenceOptions
from ._replies.api import AsyncReplies
from ._replies.blocking import BlockingResponse, Replies
from ._replies.format import EndState, ReplyState
from ._replies.options import (
    BeginReplyOptions,
    FinishedReply,
    Reply,
    ReserveReplyOptions,
    ResumeReplyOptions,
    WriteReplyOptions,
)
from ._replies.response import Response
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._sync import Weir, Writer
from ._webhooks import Wake, WakeStream
from ._worker.api import AsyncWebhookReceiver, WebhookReceiver
from ._worker.options import Delivery, Handler, ReceiverOptions, WorkerOptions, WorkOptions
from ._writer import AsyncWriter, WriterOptions

__all__ = [
    "AppendOptions",
    "AsyncReplies",
    "AsyncWebhookReceiver",
    "AsyncWeir",
    "AsyncWriter",
    "Batch",
    "BeginReplyOptions",
    "BlockingResponse",
    "Conditions",
    "ConnectionOptions",
    "CreateOptions",
    "Delivery",
    "EndState",
    "Fence",
    "FenceOptions",
    "FinishedReply",
    "FollowOptions",
    "Handler",
    "ListOptions",
    "ListedStream",
    "Page",
    "PageOptions",
    "Position",
    "PrefixUsage",
    "ReadOptions",
    "ReceiverOptions",
    "Replies",
    "Reply",
    "ReplyState",
    "ReserveReplyOptions",
    "Response",
    "RestartError",
    "RestartReason",
    "ResumeReplyOptions",
    "StreamInfo",
    "StreamList",
    "Usage",
    "Wake",
    "WakeStream",
    "WebhookReceiver",
    "Weir",
    "WeirError",
    "WorkOptions",
    "WorkerOptions",
    "WriteReplyOptions",
    "Writer",
    "WriterOptions",
]
