"""A client for Weir. `Weir` blocks, and `AsyncWeir` is for asyncio."""

from ._client import AsyncWeir
from ._connection import ConnectionOptions
from ._errors import RestartError, RestartReason, WeirError
from ._follow import FollowOptions
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._sync import Weir, Writer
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
    "Position",
    "ReadOptions",
    "RestartError",
    "RestartReason",
    "StreamInfo",
    "Weir",
    "WeirError",
    "Writer",
    "WriterOptions",
]
