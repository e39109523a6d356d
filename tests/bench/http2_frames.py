"""As much of HTTP/2 as a client needs that sends prepared bursts, and never widens its window."""

import re
import socket
from collections.abc import Mapping

from tenant import CUT, Tenant, receive

DATA = 0
HEADERS = 1
SETTINGS = 4
END_STREAM = 1
ACK = 1
END_HEADERS = 4
MAX_FRAME = 16384
# Entries of HPACK's static table.
SUCCESSES = {0x88: 200, 0x89: 204}


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0)
SETTINGS_ACK = frame(SETTINGS, ACK, 0)


def literal(text: str) -> bytes:
    assert len(text) < 127, "a longer string needs a length of several bytes"
    return bytes([len(text)]) + text.encode()


def head(tenant: Tenant, stream: int, method: str, path: str, headers: Mapping[str, object]) -> bytes:
    pseudo = {":method": method, ":scheme": "http", ":authority": "127.0.0.1", ":path": tenant.target(path)}
    fields = {**pseudo, "authorization": f"Bearer {tenant.token}", "content-type": "text/plain", **headers}
    block = b"".join(b"\0" + literal(name.lower()) + literal(str(value)) for name, value in fields.items())
    return frame(HEADERS, END_HEADERS | (END_STREAM if method == "GET" else 0), stream, block)


def unfinished_body(stream: int, length: int) -> bytes:
    """All frames of a body but the last."""
    return frame(DATA, 0, stream, b"x" * MAX_FRAME) * (length // MAX_FRAME - 1)


def next_status(connection: socket.socket) -> int | None:
    """Reads one frame. An error's status is taken from its body, where it is not compressed."""
    try:
        header = receive(connection, 9)
        payload = receive(connection, int.from_bytes(header[:3]))
    except ConnectionError:
        return CUT
    if header[3] == HEADERS:
        return SUCCESSES.get(payload[0])
    found = re.search(rb'"status":(\d+)', payload)
    return int(found[1]) if found else None
