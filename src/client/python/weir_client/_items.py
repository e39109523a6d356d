"""What a writer sends, both as an item of a bulk request and as a single request."""

import base64
import math
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from ._connection import Call, Fields, Progress, defined
from ._messages import encode, format_of
from ._streams import Position, StreamInfo, offset_after, producer_headers, stream_path, tail_of

if TYPE_CHECKING:
    from ._outbox import Outbox

# An idle writer sends so many keep-alives per writer timeout, which leaves time for a failover.
KEEP_ALIVES_PER_TIMEOUT = 4
MIN_TIMEOUT_SECONDS = 1


@dataclass(slots=True)
class Item:
    """A check is a HEAD, which finds out whether the stream is still open, and renews nothing."""

    outbox: "Outbox"
    kind: Literal["batch", "keep-alive", "check"]
    began: float
    body: bytes = b""
    messages: int = 0
    closes: bool = False
    # Most items succeed at once, and never need one.
    progress: Progress | None = None
    # How many bulk requests with this item have ended without any result.
    fruitless_requests: int = 0

    @property
    def method(self) -> str:
        return "HEAD" if self.kind == "check" else "POST"


class Producer:
    """Numbers the batches of one writer. A batch keeps its number until it is acknowledged."""

    def __init__(self, name: str, stream: StreamInfo, expected_offset: str | None) -> None:
        self.name = name
        self.format = format_of(stream.content_type)
        self.keep_alive_seconds = (stream.writer_timeout_seconds or math.inf) / KEEP_ALIVES_PER_TIMEOUT
        # It leaves a silent node in time for a short writer timeout.
        self.timeout = max(self.keep_alive_seconds, MIN_TIMEOUT_SECONDS)
        self._stream = stream
        self._offset = stream.offset
        self._expected_offset = expected_offset
        self._id = secrets.token_hex(16)
        self._sequence = 0
        # A usual batch differs from the one before only in what follows this: its number and its body.
        headers = defined({**self._batch_headers(), "producer-seq": None})
        self._prefix = encode("json", {"stream": name, "headers": headers}).removesuffix(b"}}")

    def position(self) -> Position:
        return Position(offset=self._offset, incarnation=self._stream.incarnation)

    def acknowledge(self, batch: Item, status: int, headers: Mapping[str, str]) -> None:
        self._offset = offset_after(status, tail_of(headers), self.format, batch.body, self._expected_offset)
        self._expected_offset = None
        self._sequence += 1

    def as_call(self, item: Item) -> Call:
        headers = self._headers(item)
        return Call(item.method, stream_path(self.name), headers=headers, body=item.body, timeout=self.timeout)

    def as_json(self, item: Item) -> bytes:
        body = self._body_field(item.body)
        if body and not item.closes and self._expected_offset is None:
            return b'%b,"producer-seq":%d}%b}' % (self._prefix, self._sequence, body)
        fields = {"stream": self.name, "method": item.method, "headers": defined(self._headers(item))}
        return encode("json", fields).removesuffix(b"}") + body + b"}"

    def _body_field(self, body: bytes) -> bytes:
        if not body:
            return b""
        # A text stream takes `bytes` too, which need not be UTF-8.
        return b',"json":' + body if self.format == "json" else b',"base64":"%b"' % base64.b64encode(body)

    def _headers(self, item: Item) -> Fields:
        if item.kind != "batch":
            return {"stream-incarnation": self._stream.incarnation, "weir-keep-alive": item.kind == "keep-alive"}
        return {**self._batch_headers(), "stream-expected-offset": self._expected_offset, "stream-closed": item.closes}

    def _batch_headers(self) -> Fields:
        return {
            **producer_headers(self._id, self._sequence),
            "content-type": self._stream.content_type,
            "stream-incarnation": self._stream.incarnation,
        }
