"""A client for Weir. `Weir` blocks, and `AsyncWeir` is for asyncio."""

from ._client import AsyncWeir
from ._connection import ConnectionOptions
from ._errors import RestartError, RestartReason, WeirError
from ._follow import FollowOptions
from ._lists import ListedStream, ListOptions, PrefixUsage, StreamList, Usage
from ._pages import Page, PageOptions
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._sync import Weir, Writer
from ._webhooks import Wake, WakeStream
from ._writer import AsyncWriter, WriterOptions

__all__ = [
    "AppendOptions",
    "AsyncWeir",
    "AsyncWriter",
    "Batch",
    "Conditions",
    "ConnectionOptions",
    "CreateOptions",
    "FollowOptions",
    "ListOptions",
    "ListedStream",
    "Page",
    "PageOptions",
    "Position",
    "PrefixUsage",
    "ReadOptions",
    "RestartError",
    "RestartReason",
    "StreamInfo",
    "StreamList",
    "Usage",
    "Wake",
    "WakeStream",
    "Weir",
    "WeirError",
    "Writer",
    "WriterOptions",
]
