"""Reads the streams of a take in bulk requests."""

import asyncio
import base64
import codecs
import json
import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import httpx

from .._bulk import error_response, has_results, in_requests
from .._connection import Call, Connection, Progress, refused
from .._errors import WeirError
from .._messages import JSON_TYPE, encode_json, format_of
from .._pool import Response
from .._tasks import start_task
from .subscription import Subscription, TakenStream

# What the streams of one take may read together, and the bounds of each one's share.
READ_BYTES = 8 << 20
MIN_STREAM_BYTES = 8 << 10
MAX_STREAM_BYTES = 1 << 20
# A read with a message that cannot be parsed is repeated with this part of its size.
NARROWING = 16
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
    taken: TakenStream
    max_bytes: int
    result: asyncio.Future[Messages]

    def item(self) -> bytes:
        headers = {"stream-incarnation": self.taken["incarnation"]} if "incarnation" in self.taken else {}
        item = {"stream": self.stream, "method": "GET", "offset": self.taken["offset"], "max_bytes": self.max_bytes}
        return encode_json(item | {"headers": headers})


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
            reads.append(Read(self._subscription.name_of(taken), taken, max_bytes, result))
        self._start_requests(reads)
        return results

    def abort(self) -> None:
        for task in self._requests:
            task.cancel()

    def _start_requests(self, reads: list[Read]) -> None:
        items = [(read, read.item()) for read in reads]
        for request in in_requests(items, lambda entry: len(entry[1])):
            task = start_task(self._send(request))
            self._requests.add(task)
            task.add_done_callback(self._requests.discard)

    async def _send(self, items: list[tuple[Read, bytes]]) -> None:
        """However it ends, each read then has a result or an error, or is repeated."""
        connection = self._subscription.connection
        reads = [read for read, _ in items]
        repeated: list[Read] = []
        failure: Exception = WeirError("POST /v1/bulk has not returned all results", "unavailable")
        body = b"[%b]" % b",".join(item for _, item in items)
        headers = {"content-type": JSON_TYPE}
        call = Call("POST", "/v1/bulk", headers=headers, body=body, is_streamed=True, is_raw=True, is_idempotent=True)
        try:
            repeated = await receive(connection, await connection.call(call), reads)
            self._start_requests(repeated)
        except Exception as error:  # noqa: BLE001 (the reads raise it)
            failure = error
        finally:
            awaited = {read.result for read in repeated}
            for read in reads:
                if not read.result.done() and read.result not in awaited:
                    read.result.set_exception(failure)


async def receive(connection: Connection, response: Response, reads: list[Read]) -> list[Read]:
    """Returns the reads to repeat."""
    node = connection.nodes.current
    repeated = []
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
                if isinstance(error, WeirError) or read.max_bytes == 1:
                    read.result.set_exception(error)
                else:
                    # The stream must fail right before that message, or a skip would drop another.
                    repeated.append(replace(read, max_bytes=max(read.max_bytes // NARROWING, 1)))
    except httpx.RequestError as cause:
        connection.nodes.leave(node)
        raise WeirError(f"the response of {node} broke off: {cause!r}", "unavailable") from cause
    finally:
        await response.aclose()
    return repeated


async def lines_of(response: Response) -> AsyncIterator[bytes]:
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
