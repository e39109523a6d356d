"""Many writers that give up on a slow append and reconnect. With asyncio, they would be slower than the nodes."""

import heapq
import random
import re
import selectors
import socket
import time
from collections import defaultdict
from dataclasses import dataclass

from english import prose
from tenant import Tenant

PATIENCE_S = 3
STREAMS = [f"busy/{number}" for number in range(100)]


@dataclass
class Writer:
    number: int
    port: int
    request: memoryview
    connection: socket.socket | None = None
    sent_bytes: int = 0
    response: bytes = b""
    # None during a pause.
    began: float | None = None
    # When it gives up, or ends its pause.
    due: float = 0


def number_in(head: bytes, header: bytes) -> int:
    found = re.search(b"\n" + header + rb": (\d+)", head)
    return int(found[1]) if found else 0


class Writers:
    """Each has one append in flight, and heeds `Retry-After`."""

    def __init__(self, tenant: Tenant, count: int, body_bytes: int) -> None:
        heads = [tenant.head("POST", stream, {"Content-Length": body_bytes}) for stream in STREAMS]
        requests = [memoryview(head + prose(body_bytes)) for head in heads]
        self.writers = [Writer(number, random.choice(tenant.ports), random.choice(requests)) for number in range(count)]
        self.selector = selectors.DefaultSelector()
        self.timers: list[tuple[float, int]] = []
        self.durations: dict[str, list[float]] = defaultdict(list)
        for writer in self.writers:
            # Otherwise all would give up at the same moment.
            self.set_timer(writer, random.uniform(0, PATIENCE_S))

    def set_timer(self, writer: Writer, seconds: float) -> None:
        writer.due = time.monotonic() + seconds
        heapq.heappush(self.timers, (writer.due, writer.number))

    def begin(self, writer: Writer) -> None:
        if not writer.connection:
            writer.connection = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            writer.connection.connect_ex(("127.0.0.1", writer.port))
        writer.sent_bytes = 0
        writer.response = b""
        writer.began = time.monotonic()
        self.selector.register(writer.connection, selectors.EVENT_WRITE, writer)
        self.set_timer(writer, PATIENCE_S)

    def proceed(self, writer: Writer) -> None:
        assert writer.connection
        if writer.sent_bytes < len(writer.request):
            writer.sent_bytes += writer.connection.send(writer.request[writer.sent_bytes :])
            if writer.sent_bytes == len(writer.request):
                self.selector.modify(writer.connection, selectors.EVENT_READ, writer)
            return
        if not (piece := writer.connection.recv(4096)):
            raise ConnectionError
        writer.response += piece.lower()
        head, separator, body = writer.response.partition(b"\r\n\r\n")
        if separator and len(body) >= number_in(head, b"content-length"):
            self.end(writer, head.split()[1].decode(), number_in(head, b"retry-after"), b"connection: close" in head)

    def end(self, writer: Writer, outcome: str, pause_s: int, must_close: bool) -> None:
        assert writer.connection
        assert writer.began
        self.durations[outcome].append(time.monotonic() - writer.began)
        writer.began = None
        self.selector.unregister(writer.connection)
        if must_close:
            writer.connection.close()
            writer.connection = None
        self.set_timer(writer, pause_s)

    def run_until(self, end: float) -> None:
        while (now := time.monotonic()) < end:
            for key, _ in self.selector.select(0.005):
                try:
                    self.proceed(key.data)
                except ConnectionError:
                    self.end(key.data, "broken", pause_s=1, must_close=True)
            while self.timers[0][0] <= now:
                due, number = heapq.heappop(self.timers)
                writer = self.writers[number]
                if due != writer.due:
                    continue
                if writer.began:
                    self.end(writer, "timeout", pause_s=0, must_close=True)
                else:
                    self.begin(writer)


def write(tenant: Tenant, count: int, body_bytes: int, start: float, end: float) -> dict[str, list[float]]:
    """Returns the durations, by outcome, of the appends that ended between two times of the monotonic clock."""
    writers = Writers(tenant, count, body_bytes)
    writers.run_until(start)
    writers.durations.clear()
    writers.run_until(end)
    return writers.durations
