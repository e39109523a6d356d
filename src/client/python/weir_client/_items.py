"""What a writer sends, both as an item of a bulk request and as a single request."""

import base64
import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from ._connection import Call, Fields, Progress, defined
from ._messages import encode_json, format_of
from ._producer import Identity, identity_of
from ._streams import AppendOptions, Position, StreamInfo, end_of, stream_path

if TYPE_CHECKING:
    from ._outbox import Outbox

# An idle writer sends so many keep-alives per writer timeout, which leaves time for a failover.
KEEP_ALIVES_PER_TIMEOUT = 4
# While it gets no response, it sends so many instead. Behind a proxy, each has another chance to miss a frozen node.
OVERDUE_KEEP_ALIVES_PER_TIMEOUT = 16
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
    def has_timed_out(self) -> bool:
        return self.progress is not None and self.progress.timeouts > 0

    @property
    def method(self) -> str:
        return "HEAD" if self.kind == "check" else "POST"


def silence_seconds(stream: StreamInfo) -> float:
    """How long a writer that sends keep-alives may be silent. They renew a TTL too, which may be the shorter."""
    timeout = stream.writer_timeout_seconds
    return min(timeout, stream.ttl_seconds or math.inf) if timeout else math.inf


class Producer:
    """Numbers the batches of one writer. A batch keeps its number until it is acknowledged."""

    def __init__(self, name: str, stream: StreamInfo, expected_offset: str | None, identity: Identity) -> None:
        self.name = name
        self.format = format_of(stream.content_type)
        self.has_writer_timeout = stream.writer_timeout_seconds is not None
        self.keep_alive_seconds = silence_seconds(stream) / KEEP_ALIVES_PER_TIMEOUT
        self.overdue_seconds = max(silence_seconds(stream) / OVERDUE_KEEP_ALIVES_PER_TIMEOUT, MIN_TIMEOUT_SECONDS)
        # It leaves a silent node in time for a short writer timeout.
        self.timeout = max(self.keep_alive_seconds, MIN_TIMEOUT_SECONDS)
        self._stream = stream
        self._offset = stream.offset
        self._expected_offset = expected_offset
        self._identity = identity
        self._sequence = 0
        # A usual batch differs from the one before only in what follows this: its number and its body.
        headers = defined({**self._batch_headers(), "producer-seq": None})
        self._prefix = encode_json({"stream": name, "headers": headers}).removesuffix(b"}}")

    def position(self) -> Position:
        return Position(offset=self._offset, incarnation=self._stream.incarnation)

    def close_options(self) -> AppendOptions:
        """Those of an append that closes the stream in place of the next batch."""
        options = AppendOptions(
            content_type=self._stream.content_type, incarnation=self._stream.incarnation, close=True
        )
        if self._expected_offset is not None:
            options["expected_offset"] = self._expected_offset
        return options

    def close_headers(self) -> Fields:
        """The producer of that append. A fence applies to it too."""
        return self._identity.headers(self._sequence) if self._identity.is_fenced else identity_of({}).headers(0)

    def acknowledge(self, item: Item, status: int, headers: Mapping[str, str]) -> None:
        if self._sequence == 0:
            self._identity.require_unused_epoch(self.name, bool(item.body), status, headers)
        self._offset = end_of(headers)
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
        return encode_json(fields).removesuffix(b"}") + body + b"}"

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
            **self._identity.headers(self._sequence),
            "content-type": self._stream.content_type,
            "stream-incarnation": self._stream.incarnation,
        }
