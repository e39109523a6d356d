"""Reads the streams of a take in bulk requests."""

import asyncio
import base64
import codecs
import json
import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Any

import httpx

from .._bulk import error_response, has_results, in_requests
from .._connection import Call, Connection, Progress, refused
from .._errors import WeirError
from .._messages import JSON_TYPE, encode_json, format_of
from .._tasks import start_task
from .subscription import Subscription, TakenStream

# What the streams of one take may read together, and the bounds of each one's share.
READ_BYTES = 8 << 20
MIN_STREAM_BYTES = 8 << 10
MAX_STREAM_BYTES = 1 << 20
ITEM = re.compile(rb'\{"item":(\d+),')


@dataclass(frozen=True, slots=True)
class Messages:
    """The next messages of a stream, each with the offset after it."""

    messages: Sequence[Any]
    offsets: Sequence[str]
    is_closed: bool


@dataclass(frozen=True, slots=True)
class Read:
    stream: str
    item: bytes
    result: asyncio.Future[Messages]


class Reads:
    def __init__(self, subscription: Subscription) -> None:
        self._subscription = subscription
        self._requests: set[asyncio.Task[None]] = set()

    def start(self, streams: list[TakenStream]) -> list[asyncio.Future[Messages]]:
        """Each result comes as soon as it has arrived, so a stream whose group is slow holds up no other."""
        max_bytes = min(max(READ_BYTES // max(len(streams), 1), MIN_STREAM_BYTES), MAX_STREAM_BYTES)
        results: list[asyncio.Future[Messages]] = [asyncio.Future() for _ in streams]
        reads = []
        for taken, result in zip(streams, results, strict=True):
            if taken.get("deleted"):
                result.set_result(Messages([], [], taken.get("closed", False)))
                continue
            stream = self._subscription.name_of(taken)
            headers = {"stream-incarnation": taken["incarnation"]} if "incarnation" in taken else {}
            item = {"stream": stream, "method": "GET", "offset": taken["offset"], "max_bytes": max_bytes}
            reads.append(Read(stream, encode_json(item | {"headers": headers}), result))
        for request in in_requests(reads, lambda read: len(read.item)):
            task = start_task(send(self._subscription.connection, request))
            self._requests.add(task)
            task.add_done_callback(self._requests.discard)
        return results

    def abort(self) -> None:
        for task in self._requests:
            task.cancel()


async def send(connection: Connection, reads: list[Read]) -> None:
    """However it ends, each read then has a result or an error."""
    failure: Exception = WeirError("POST /v1/bulk has not returned all results", "unavailable")
    body = b"[%b]" % b",".join(read.item for read in reads)
    headers = {"content-type": JSON_TYPE}
    call = Call("POST", "/v1/bulk", headers=headers, body=body, is_streamed=True, is_raw=True, is_idempotent=True)
    try:
        await receive(connection, await connection.call(call), reads)
    except Exception as error:  # noqa: BLE001 (the reads raise it)
        failure = error
    finally:
        for read in reads:
            if not read.result.done():
                read.result.set_exception(failure)


async def receive(connection: Connection, response: httpx.Response, reads: list[Read]) -> None:
    node = connection.nodes.current
    try:
        if not has_results(response):
            raise WeirError("POST /v1/bulk has not returned results: check that the URL points to Weir")
        async for line in lines_of(response):
            # A message that Python cannot parse, as it is nested too deeply, must fail only its own stream.
            found = ITEM.match(line)
            read = reads[int(found[1]) if found else json.loads(line)["item"]]
            try:
                read.result.set_result(messages_of(json.loads(line), read.stream, connection, node))
            except (WeirError, ValueError, RecursionError) as error:
                read.result.set_exception(error)
    except httpx.RequestError as cause:
        connection.nodes.leave(node)
        raise WeirError(f"the response of {node} broke off: {cause!r}", "unavailable") from cause
    finally:
        await response.aclose()


async def lines_of(response: httpx.Response) -> AsyncIterator[bytes]:
    """The lines of httpx would also end at U+2028 within a message."""
    unfinished: list[bytes] = []
    async for piece in response.aiter_bytes():
        *ends, rest = piece.split(b"\n")
        for end in ends:
            if line := b"".join([*unfinished, end]):
                yield line
            unfinished = []
        unfinished.append(rest)


def messages_of(result: Any, stream: str, connection: Connection, node: str) -> Messages:
    headers = result.setdefault("headers", {})
    if result["status"] != httpx.codes.OK:
        if result["status"] == httpx.codes.SERVICE_UNAVAILABLE:
            # This node may be cut off from the stream's group.
            connection.nodes.leave(node)
        raise refused(f"GET {stream}", error_response(result), False, Progress(connection.credential()))
    messages = result.get("json") or result.get("text") or list(map(base64.b64decode, result.get("base64", [])))
    if "base64" in result and format_of(headers.get("content-type", "")) == "text":
        # A character that a writer has split goes to the message that completes it.
        decode = codecs.getincrementaldecoder("utf-8")("replace").decode
        messages = [decode(message, number == len(messages)) for number, message in enumerate(messages, 1)]
    return Messages(messages, result["offsets"], headers.get("stream-closed") == "true")
