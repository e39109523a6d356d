"""
The part of HTTP/1.1 that the client's own requests need (RFC 9112), without any I/O.

h11 checks every byte of every header in Python, which took a third of the sender's CPU time.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

import httpx

MAX_HEAD_BYTES = 100 * 1024
LINE_END = b"\r\n"
HEAD_END = b"\r\n\r\n"
STATUS_LINE = re.compile(rb"HTTP/1\.([01]) ([1-5]\d\d)(?:[ \r]|$)")
CHUNK_LINE = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(?:;.*)?")
FORBIDDEN_IN_VALUE = re.compile(r"[^\t -~]")
STATUSES_WITHOUT_BODY = (204, 304)


class Head(NamedTuple):
    status: int
    # By their names in lower case. Of a repeated one, it has only the last.
    fields: dict[str, str]
    text: bytes

    def all_fields(self) -> list[tuple[bytes, bytes]]:
        fields = (line.partition(b":") for line in self.text.split(LINE_END)[1:])
        return [(name, value.strip()) for name, _, value in fields]


def parse_fields(head: bytes) -> dict[str, str]:
    fields = {}
    for line in head.decode("ascii", "backslashreplace").split("\r\n")[1:]:
        name, _, value = line.partition(":")
        fields[name.lower()] = value.strip()
    return fields


def encode_request(method: str, target: str, headers: Mapping[str, str], body: bytes) -> bytes:
    """`target` is percent-encoded already."""
    if FORBIDDEN_IN_VALUE.search("".join(headers.values())):
        raise httpx.LocalProtocolError("a header has a character that HTTP does not allow")
    fields = "\r\n".join(map(": ".join, headers.items()))
    length = f"content-length: {len(body)}\r\n" if body or method in ("POST", "PUT") else ""
    return f"{method} {target} HTTP/1.1\r\n{fields}\r\n{length}\r\n".encode() + body


class ResponseParser:
    """Takes one response from the beginning of a buffer, as far as it has arrived."""

    def __init__(self, buffer: bytearray, is_for_head: bool = False) -> None:
        self.has_ended = False
        # Whether the connection may carry another request afterwards.
        self.keeps_alive = False
        # Whether only the end of the connection ends the body.
        self.ends_with_connection = False
        self._buffer = buffer
        self._is_for_head = is_for_head
        self._is_chunked = False
        # What is left of the body, or of its current chunk.
        self._left_bytes = 0
        self._is_in_trailer = False

    def take_head(self) -> Head | None:
        """Skips informational responses."""
        while (text := self._take_until(HEAD_END)) is not None:
            match = STATUS_LINE.match(text)
            if not match:
                raise httpx.RemoteProtocolError("the response is not HTTP/1.1")
            if (status := int(match[2])) >= 200:
                head = Head(status, parse_fields(text), text)
                self._begin_body(head, is_persistent=match[1] == b"1")
                return head
        return None

    def take_body(self) -> bytes:
        """Returns no bytes if it needs more, or the body has ended."""
        if self.ends_with_connection:
            return self._take(len(self._buffer))
        pieces = []
        while self._buffer and not self.has_ended:
            if self._left_bytes:
                pieces.append(self._take(self._left_bytes))
                self._left_bytes -= len(pieces[-1])
                self.has_ended = not self._left_bytes and not self._is_chunked
            elif (line := self._take_until(LINE_END)) is not None:
                self._read_chunk_line(line)
            else:
                break
        return b"".join(pieces)

    def _begin_body(self, head: Head, is_persistent: bool) -> None:
        headers = head.fields
        length = headers.get("content-length")
        if self._is_for_head or head.status in STATUSES_WITHOUT_BODY:
            self.has_ended = True
        elif headers.get("transfer-encoding", "").lower() == "chunked":
            self._is_chunked = True
        elif length is None:
            self.ends_with_connection = True
        elif length.isdecimal():
            self._left_bytes = int(length)
            self.has_ended = not self._left_bytes
        else:
            raise httpx.RemoteProtocolError("the response has an invalid Content-Length")
        closes = self.ends_with_connection or "close" in headers.get("connection", "").lower()
        self.keeps_alive = is_persistent and not closes

    def _read_chunk_line(self, line: bytes) -> None:
        """An empty line follows each chunk's data, and ends the trailer."""
        if self._is_in_trailer:
            self.has_ended = not line
        elif line:
            match = CHUNK_LINE.fullmatch(line)
            if not match:
                raise httpx.RemoteProtocolError("the response has an invalid chunk")
            self._left_bytes = int(match[1], 16)
            self._is_in_trailer = not self._left_bytes

    def _take_until(self, end: bytes) -> bytes | None:
        index = self._buffer.find(end)
        if index >= 0:
            return self._take(index + len(end))[:index]
        if len(self._buffer) > MAX_HEAD_BYTES:
            raise httpx.RemoteProtocolError("the response has a head or a line that is too long")
        return None

    def _take(self, count: int) -> bytes:
        taken = bytes(self._buffer[:count])
        del self._buffer[:count]
        return taken
