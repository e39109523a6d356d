"""Lists and usage. Their fields have the names of the HTTP API."""

from dataclasses import dataclass
from typing import Literal, TypedDict, cast

from ._connection import Call, Connection, Fields, checked
from ._messages import from_json


class ListOptions(TypedDict, total=False):
    prefix: str
    """Matches text, so end it with a slash to list what is below a path: `users/4` would also match `users/42`."""
    order: Literal["updated"]
    """By default by name. `updated` lists the most recently written streams first."""
    delimiter: Literal["/"]
    """Lists one level, and groups deeper names in `prefixes`."""
    forked_from: str
    """Lists the direct forks of this stream."""
    after: str | None
    """The `next` of the previous page."""
    limit: int
    """From 1 to 1,000. 100 by default."""


@dataclass(frozen=True, kw_only=True)
class ListedStream:
    name: str
    content_type: str
    next_offset: str
    closed: bool
    total_bytes: int
    message_count: int
    created_at: str
    updated_at: str
    ttl_seconds: int | None = None
    expires_at: str | None = None
    forked_from: str | None = None
    fork_offset: str | None = None


@dataclass(frozen=True, kw_only=True)
class StreamList:
    streams: list[ListedStream]
    prefixes: list[str]
    next: str | None
    """Present if there is another page."""


@dataclass(frozen=True, kw_only=True)
class PrefixUsage:
    prefix: str
    bytes: int
    streams: int


@dataclass(frozen=True, kw_only=True)
class Usage(PrefixUsage):
    max_bytes: int | None
    max_streams: int | None
    prefixes: list[PrefixUsage]
    truncated: bool


async def list_streams(connection: Connection, options: ListOptions) -> StreamList:
    options = checked(options, ListOptions)
    response = await connection.call(Call("GET", "/v1/streams", cast(Fields, options)))
    page = response.json()
    streams = [from_json(ListedStream, stream) for stream in page.get("streams", [])]
    prefixes = page.get("prefixes", [])
    if not page["more"]:
        return StreamList(streams=streams, prefixes=prefixes, next=None)
    names = [stream.name for stream in streams]
    return StreamList(streams=streams, prefixes=prefixes, next=page.get("next") or max(names + prefixes))


async def usage(connection: Connection, prefix: str) -> Usage:
    response = await connection.call(Call("GET", "/v1/usage", {"prefix": prefix}))
    totals = response.json()
    prefixes = [from_json(PrefixUsage, child) for child in totals.get("prefixes", [])]
    return from_json(Usage, totals | {"prefixes": prefixes})
