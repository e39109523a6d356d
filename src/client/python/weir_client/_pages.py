"""Reads a stream from its end."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Any, TypedDict

from ._connection import Connection, checked
from ._messages import decode, format_of
from ._streams import ReadOptions, get, info_of


class PageOptions(TypedDict, total=False):
    before: str
    """Where the first page ends. By default at the tail."""
    incarnation: str | None
    """Refuses any other incarnation of the stream."""
    size: int
    """The most messages on a page. 100 by default."""
    max_bytes: int
    """Limits a page to about this size. It has at least one message."""


@dataclass(frozen=True, kw_only=True)
class Page:
    """Messages in order, and the offsets at which they begin and end."""

    messages: list[Any]
    start: str
    end: str = ""
    incarnation: str


async def pages_backwards(connection: Connection, name: str, options: PageOptions) -> AsyncGenerator[Page, None]:
    options = checked(options, PageOptions)
    before = options.get("before", "now")
    newest: ReadOptions = {"tail": options.get("size", 100), "incarnation": options.get("incarnation")}
    while True:
        response = await get(connection, name, newest, before=before, max_bytes=options.get("max_bytes"))
        info = info_of(response.headers)
        messages = decode(format_of(info.content_type), [response.content])
        start = response.headers.get("stream-start-offset")
        if not messages or start is None:
            return
        yield Page(messages=messages, start=start, end=info.offset, incarnation=info.incarnation)
        before = start
        newest["incarnation"] = info.incarnation
