"""Operations of one request each, and reads that do not wait."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypedDict
from urllib.parse import quote

import httpx

from ._connection import Call, Connection, Fields, checked
from ._errors import MISSING, WeirError, as_restart, restart_error
from ._messages import JSON_TYPE, body_of, decode, format_of
from ._pool import Response, as_httpx
from ._producer import FenceOptions, bound_to_lease, identity_of

# An offset that only this package knows. Unlike `-1`, it is refused once the stream has lost its beginning.
BEGINNING = "beginning"


@dataclass(frozen=True, kw_only=True)
class Position:
    """The `offset` is enough to continue a read. The `incarnation` keeps a write from reaching a later stream."""

    offset: str
    incarnation: str


@dataclass(frozen=True, kw_only=True)
class Batch(Position):
    """Messages in order, and the position after them."""

    messages: list[Any]
    start: str = "-1"
    """The offset before the first message. It may be `-1` at the stream's beginning."""
    up_to_date: bool
    """Whether these were the last messages so far."""
    closed: bool
    """Whether the stream ends here for good."""
    abandoned: bool
    """Whether it was closed by its writer timeout."""


@dataclass(frozen=True, kw_only=True)
class StreamInfo(Position):
    content_type: str
    closed: bool
    abandoned: bool
    writer_timeout_seconds: int | None
    earliest_offset: str | None = None
    """Present if the stream is trimmed."""
    snapshot_offset: str | None = None
    ttl_seconds: int | None = None
    expires_at: datetime | None = None


class CreateOptions(TypedDict, total=False):
    content_type: str
    """`application/json` by default. A fork has its source's."""
    ttl_seconds: int
    """Deletes the stream after this long without a read or a write."""
    expires_at: datetime
    writer_timeout_seconds: int
    """Closes the stream after this long without an append. A writer keeps it open."""
    start_timeout_seconds: int
    """Gives the first writer this long to begin, before the writer timeout applies."""
    retain_bytes: int
    retain_seconds: int
    forked_from: str
    """Begins with the messages of this stream, up to `fork_offset` or to its tail."""
    fork_offset: str
    fork_sub_offset: int
    """Inherits so many further JSON messages, or else bytes."""
    messages: Sequence[object]
    """The first messages. If the stream exists and began with others, `create` fails with `stream-exists`."""
    closed: bool
    exclusive: bool
    """Fails with `stream-exists` if the stream exists, even with the same options."""


class Conditions(TypedDict, total=False):
    incarnation: str
    """Refuses the write with `incarnation-mismatch` if the stream was replaced."""
    expected_offset: str
    """Refuses the write with `offset-mismatch` unless the stream ends there. `-1` is an empty stream."""


class AppendOptions(Conditions, FenceOptions, total=False):
    key: str
    """A later append to the stream with the same key stores nothing, whatever its messages. So it may be repeated after a crash."""
    content_type: str
    """The stream's. `application/json` by default."""
    snapshot: bool
    """Marks the messages as the stream's snapshot. `expected_offset` must be the offset up to which they sum it up."""
    close: bool
    """Closes the stream in the same step."""


class ReadOptions(TypedDict, total=False):
    offset: str
    """Where to begin: an offset of an earlier result, `now`, `snapshot`, or by default `-1`, the oldest message."""
    incarnation: str | None
    """Refuses any other incarnation of the stream. An offset of another history is refused without it too."""
    tail: int
    """Begins with the last so many messages, instead of at `-1`."""


def stream_path(name: str) -> str:
    segments = name.split("/")
    # httpx would resolve `..`, so that a name with a user's text in it could reach any stream.
    if {"", ".", ".."} & set(segments) or segments[0] == "__ds":
        raise WeirError(f"{name!r} is invalid: it begins with __ds, or a segment is empty, '.' or '..'", "invalid-name")
    return f"/v1/stream/{quote(name)}"


def tail_of(headers: Mapping[str, str]) -> str:
    if "stream-next-offset" not in headers:
        raise WeirError("the response has no Stream-Next-Offset: check that the URL points to Weir")
    return headers["stream-next-offset"]


def info_of(headers: Mapping[str, str]) -> StreamInfo:
    timeout = headers.get("weir-writer-timeout")
    ttl = headers.get("stream-ttl")
    expires_at = headers.get("stream-expires-at")
    return StreamInfo(
        offset=tail_of(headers),
        incarnation=headers.get("stream-incarnation", ""),
        content_type=headers.get("content-type", ""),
        closed="stream-closed" in headers,
        abandoned="weir-abandoned" in headers,
        writer_timeout_seconds=int(timeout) if timeout else None,
        earliest_offset=headers.get("stream-earliest-offset"),
        snapshot_offset=headers.get("stream-snapshot-offset"),
        ttl_seconds=int(ttl) if ttl else None,
        expires_at=datetime.fromisoformat(expires_at) if expires_at else None,
    )


def position_of(headers: Mapping[str, str]) -> Position:
    return Position(offset=tail_of(headers), incarnation=headers.get("stream-incarnation", ""))


def end_of(headers: Mapping[str, str]) -> str:
    """After a repeated write, the tail may be further on. A next write that expected it would overlook the messages in between."""
    return headers.get("weir-end-offset") or tail_of(headers)


def condition_headers(conditions: Conditions) -> Fields:
    return {
        "stream-incarnation": conditions.get("incarnation"),
        "stream-expected-offset": conditions.get("expected_offset"),
    }


async def put(connection: Connection, name: str, options: CreateOptions) -> Response:
    options = checked(options, CreateOptions)
    source = options.get("forked_from")
    expires_at = options.get("expires_at")
    body = body_of(format_of(options.get("content_type") or JSON_TYPE), options.get("messages", []))
    headers = {
        "content-type": options.get("content_type", None if source and not body else JSON_TYPE),
        "stream-ttl": options.get("ttl_seconds"),
        "stream-expires-at": expires_at.astimezone().isoformat() if expires_at else None,
        "weir-writer-timeout": options.get("writer_timeout_seconds"),
        "weir-start-timeout": options.get("start_timeout_seconds"),
        "weir-retain-bytes": options.get("retain_bytes"),
        "weir-retain-seconds": options.get("retain_seconds"),
        "stream-forked-from": stream_path(source) if source is not None else None,
        "stream-fork-offset": options.get("fork_offset"),
        "stream-fork-sub-offset": options.get("fork_sub_offset"),
        "stream-closed": options.get("closed"),
        "if-none-match": "*" if options.get("exclusive") else None,
    }
    try:
        return await connection.call(Call("PUT", stream_path(name), headers=headers, body=body, is_idempotent=True))
    except WeirError as error:
        if options.get("exclusive") and error.type in ("precondition-failed", "stream-exists"):
            raise exists_error(name, error) from error
        raise


def exists_error(name: str, cause: WeirError) -> WeirError:
    """After an attempt without a response, the stream that an exclusive create finds may be its own."""
    if not cause.is_outcome_unknown:
        return WeirError(
            f"the stream {name} exists", "stream-exists", httpx.Response(cause.status, headers=cause.headers)
        )
    message = f"the stream {name} exists, but an attempt without a response may have created it"
    return WeirError(message, "outcome-unknown", is_outcome_unknown=True)


async def append(connection: Connection, name: str, messages: Sequence[object], options: AppendOptions) -> Position:
    options = bound_to_lease(name, checked(options, AppendOptions))
    if options.get("snapshot") and not options.get("expected_offset"):
        raise TypeError(
            "a snapshot needs expected_offset, the offset of the read that it sums up, or it could hide another writer's message"
        )
    body = body_of(format_of(options.get("content_type", JSON_TYPE)), messages)
    identity = identity_of(options, options.get("key"))
    # A close can be repeated without a producer.
    response = await post(connection, name, body, options, identity.headers(0) if body or identity.is_fenced else {})
    identity.require_unused_epoch(name, bool(body), response.status_code, response.headers)
    return Position(offset=end_of(response.headers), incarnation=position_of(response.headers).incarnation)


async def post(connection: Connection, name: str, body: bytes, options: AppendOptions, producer: Fields) -> Response:
    headers = {
        **condition_headers(options),
        **producer,
        "content-type": options.get("content_type", JSON_TYPE),
        "weir-snapshot": options.get("snapshot"),
        "stream-closed": options.get("close"),
    }
    return await connection.call(Call("POST", stream_path(name), headers=headers, body=body))


async def trim(connection: Connection, name: str, before: str, conditions: Conditions) -> str:
    conditions = checked(conditions, Conditions)
    headers = {**condition_headers(conditions), "weir-trim-before": before}
    response = await connection.call(Call("POST", stream_path(name), headers=headers))
    require_acknowledgement(response)
    earliest: str = response.headers.get("stream-earliest-offset", "-1")
    return earliest


async def require_head(connection: Connection, name: str, incarnation: str | None = None) -> StreamInfo:
    """Fails if the stream is missing, or is another incarnation."""
    call = Call("HEAD", stream_path(name), headers={"stream-incarnation": incarnation})
    return info_of((await connection.call(call)).headers)


def require_acknowledgement(response: Response) -> None:
    """Any server may respond with an empty success, but only Weir names the stream's incarnation."""
    if "stream-incarnation" not in response.headers:
        message = "the response has no Stream-Incarnation: check that the URL points to Weir"
        raise WeirError(message, response=as_httpx(response), is_outcome_unknown=True)


async def head(connection: Connection, name: str) -> StreamInfo | None:
    try:
        return await require_head(connection, name)
    except WeirError as error:
        if error.type in MISSING:
            return None
        raise


async def delete(connection: Connection, name: str, conditions: Conditions) -> None:
    conditions = checked(conditions, Conditions)
    given = conditions.get("incarnation")
    try:
        headers = {
            **condition_headers(conditions),
            "stream-incarnation": given or await incarnation_of(connection, name),
        }
        require_acknowledgement(await connection.call(Call("DELETE", stream_path(name), headers=headers)))
    except WeirError as error:
        is_replaced = error.type == "incarnation-mismatch" and error.is_outcome_unknown and not given
        if error.type not in MISSING and not is_replaced:
            raise


async def incarnation_of(connection: Connection, name: str) -> str | None:
    """With it, a delete or a close can be repeated. A client that may not read does without."""
    try:
        return (await require_head(connection, name)).incarnation
    except WeirError as error:
        if error.type == "forbidden":
            return None
        raise


def check_start(name: str, offset: str, headers: Mapping[str, str]) -> None:
    """`-1` reads from the oldest message, and so does `snapshot` without one at a node of 0.1.0. For some readers, that must be the first."""
    if "stream-earliest-offset" not in headers:
        return
    if offset == BEGINNING:
        raise restart_error(name, "trimmed")
    if offset == "snapshot" and "stream-snapshot-offset" not in headers:
        raise restart_error(name, "snapshot-trimmed")


def start_of(offset: str | None, headers: Mapping[str, str]) -> str | None:
    """Where the messages of a read from `offset` begin. With `now`, only their end tells, so there is no result."""
    if offset == "now":
        return None
    oldest = headers.get("stream-earliest-offset", "-1")
    named = {"-1": oldest, BEGINNING: oldest, "snapshot": headers.get("stream-snapshot-offset", oldest)}
    return headers.get("stream-start-offset") or named.get(str(offset or "-1"), offset)


def read_call(name: str, start: ReadOptions, **parameters: str | int | None) -> Call:
    offset = start.get("offset")
    query = {"offset": offset if offset and offset != BEGINNING else "-1", "tail": start.get("tail"), **parameters}
    return Call("GET", stream_path(name), query, {"stream-incarnation": start.get("incarnation") or None})


async def get(connection: Connection, name: str, start: ReadOptions, **parameters: str | int | None) -> Response:
    try:
        return await connection.call(read_call(name, start, **parameters))
    except WeirError as error:
        raise as_restart(error, name, start.get("offset")) from error.__cause__


async def read(connection: Connection, name: str, start: ReadOptions, max_bytes: int | None) -> Batch:
    start = checked(start, ReadOptions)
    bodies = []
    first_offset = None
    while True:
        response = await get(connection, name, start, max_bytes=max_bytes)
        check_start(name, start.get("offset", "-1"), response.headers)
        bodies.append(response.content)
        info = info_of(response.headers)
        first_offset = first_offset or start_of(start.get("offset"), response.headers) or info.offset
        up_to_date = "stream-up-to-date" in response.headers
        if up_to_date or max_bytes is not None:
            return Batch(
                messages=decode(format_of(info.content_type), bodies),
                start=first_offset,
                offset=info.offset,
                incarnation=info.incarnation,
                up_to_date=up_to_date,
                closed=info.closed,
                abandoned=info.closed and info.abandoned,
            )
        start = {"offset": info.offset, "incarnation": info.incarnation}
