"""Loads that could end a small node, at sizes for a debug build. They wait for responses, so a slow node misses none."""

import contextlib
import json
import selectors
import socket
import time
import uuid
from collections.abc import Callable, Iterator, Sequence

from weir_kit import Failure, wait_until

import http2_frames
from greedy import JSON, LARGE_STREAMS, MAX_BODY, MAX_HEADER, MAX_NAMES, SUBSCRIPTIONS, Greedy, large_body
from tenant import CUT, TIMEOUT_S, receive

MIB = 1 << 20
# What any greedy request may get.
REFUSALS = {CUT, 429, 503}
# How long clients stall after the node has shown that it is at work on their requests.
STALL_S = 1
# Far longer than the node lets a request wait, which is a minute for a fork.
LOAD_TIMEOUT_S = 300
# With it, no timeout ends a webhook.
LONGEST_LEASE = {"lease_ttl_ms": 600_000}
CHAIN_FORKS = 200
PATTERN_STREAMS = 1200
# The node's limits for one HTTP/2 connection: its streams, and the bodies of 1 MiB that fit into its window.
HTTP2_STREAMS = 128
HTTP2_BODIES = 4


def digits(length: int) -> bytes:
    return b"[" + b"1," * (length // 2) + b"1]"


def status_of(connection: socket.socket) -> int:
    """Waits for an HTTP/1.1 response, and leaves all but its first bytes unread."""
    connection.settimeout(LOAD_TIMEOUT_S)
    try:
        return int(receive(connection, len("HTTP/1.1 200"))[-3:])
    except ConnectionError:
        return CUT


def send_to_all(connections: Sequence[socket.socket], data: bytes) -> None:
    """Sends to all at once, until each has taken the data or is cut, or none takes any more."""
    with selectors.DefaultSelector() as selector:
        for connection in connections:
            selector.register(connection, selectors.EVENT_WRITE, connection)
        unsent = dict.fromkeys(connections, memoryview(data))
        while selector.get_map() and (ready := selector.select(TIMEOUT_S)):
            for key, _ in ready:
                connection = key.data
                with contextlib.suppress(ConnectionError):
                    unsent[connection] = unsent[connection][connection.send(unsent[connection]) :]
                    if unsent[connection]:
                        continue
                selector.unregister(connection)


class Loads(Greedy):
    """Counts the statuses of held requests too, which shows that a load has reached the code that it is meant for."""

    def insist(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> None:
        """Repeats a request that prepares a load until it succeeds. Its statuses are not counted."""

        def succeeds() -> bool:
            response = self.session.ask(method, path, body, headers)
            if response.status in REFUSALS:
                return False
            # An attempt that was cut may have been applied.
            if response.status >= 300 and (method, response.status) != ("DELETE", 404):
                raise Failure(f"{method} {path[:80]}: {response}")
            return True

        wait_until(succeeds, f"{method} {path[:80]}", LOAD_TIMEOUT_S, poll_s=0.5)

    def stall(self, connections: Sequence[socket.socket], read: Callable[[socket.socket], int | None]) -> None:
        """Counts each connection's first status. After the first of all, it stalls until no more come."""
        timeout_s = TIMEOUT_S
        with selectors.DefaultSelector() as selector:
            for connection in connections:
                selector.register(connection, selectors.EVENT_READ, connection)
            while ready := selector.select(timeout_s):
                for key, _ in ready:
                    if (status := read(key.data)) is not None:
                        self.statuses[status] += 1
                        selector.unregister(key.data)
                        timeout_s = STALL_S

    def hold(self, requests: Sequence[bytes]) -> None:
        """Waits for the heads of all responses, and takes no body."""
        with self.sent(requests) as connections:
            self.statuses.update(map(status_of, connections))

    @contextlib.contextmanager
    def http2_connections(self, count: int) -> Iterator[list[socket.socket]]:
        with self.sent([http2_frames.PREFACE] * count) as connections:
            for connection in connections:
                # The first frame has the node's settings.
                http2_frames.next_status(connection)
            send_to_all(connections, http2_frames.SETTINGS_ACK)
            yield connections

    def prepare_large(self) -> None:
        for kind in range(LARGE_STREAMS):
            body, headers = large_body(kind)
            if body.startswith(b"[1,"):
                # Each far fork reads all of these messages.
                body = digits(MIB)
            self.insist("PUT", f"large/{kind}", body, headers)

    def prepare_many(self) -> None:
        """Streams with the longest names. The first ones are a chain of forks."""
        self.insist("PUT", "wakes", headers=JSON)
        for number in range(PATTERN_STREAMS):
            fork = {"Stream-Forked-From": self.tenant.target(self.long_name(number - 1))}
            self.insist("PUT", self.long_name(number), b"x", fork if 0 < number <= CHAIN_FORKS else None)

    def write_large_at_once(self) -> None:
        body, headers = large_body(0)
        self.insist("PUT", "written", headers=headers)
        self.hold([self.tenant.head("POST", "written", {**headers, "Content-Length": len(body)}) + body] * 4)

    def write_tiny_messages(self) -> None:
        """They grow when they are parsed."""
        self.insist("PUT", "tiny", headers=JSON)
        self.ask("POST", "tiny", digits(3 * MIB), JSON)

    def upload(self, count: int, length: int) -> None:
        """The bodies begin after all heads are sent, and stall before their last byte."""
        self.insist("PUT", "uploads")
        with self.sent([self.tenant.head("POST", "uploads", {"Content-Length": length})] * count) as connections:
            send_to_all(connections, b"x" * (length - 1))
            self.stall(connections, status_of)

    def stall_large_uploads(self) -> None:
        self.upload(20, MAX_BODY)

    def stall_many_uploads(self) -> None:
        self.upload(600, 400_000)

    def stall_heads(self) -> None:
        head = self.tenant.head("HEAD", "wakes", {"Padding": "x" * MAX_HEADER})
        with self.sent([head[:-2]] * 1500) as connections:
            self.stall(connections, status_of)

    def idle_after_large_heads(self) -> None:
        self.hold([self.tenant.head("HEAD", "wakes", {"Padding": "x" * MAX_HEADER})] * 1200)

    def burst_http2(self) -> None:
        """Each connection fills its window at once. A producer that is over its limit is delayed rather than refused."""
        self.insist("PUT", "uploads")
        headers = {"Content-Length": MIB, "Producer-Id": "burst", "Producer-Epoch": 0, "Producer-Seq": 0}
        burst = b"".join(
            http2_frames.head(self.tenant, stream, "POST", "uploads", headers)
            + http2_frames.unfinished_body(stream, MIB)
            for stream in range(1, 2 * HTTP2_BODIES, 2)
        )
        with self.http2_connections(80) as connections:
            send_to_all(connections, burst)
            self.stall(connections, http2_frames.next_status)

    def wake_http2_readers(self) -> None:
        """Thousands of live reads get a large event, and do not take it."""
        self.insist("PUT", "http2")
        streams = range(1, 2 * HTTP2_STREAMS, 2)
        reads = [http2_frames.head(self.tenant, stream, "GET", "http2?offset=now&live=sse", {}) for stream in streams]
        with contextlib.ExitStack() as stack:
            connections = []
            for _ in range(24):
                # One by one, as the node ends a connection that leaves its ping unanswered for long.
                (connection,) = stack.enter_context(self.http2_connections(1))
                connections.append(connection)
                send_to_all([connection], b"".join(reads))
                for _ in reads:
                    while (status := http2_frames.next_status(connection)) is None:
                        pass
                    self.statuses[status] += 1
            self.wake("http2", connections, MIB)
            time.sleep(STALL_S)

    def wake(self, stream: str, readers: Sequence[socket.socket], length: int) -> None:
        """Appends a message, and waits until it begins to arrive at each connection that is not cut."""
        self.insist("POST", stream, b"~" * length)
        woken = 0
        for reader in readers:
            with contextlib.suppress(ConnectionError):
                while (piece := reader.recv(1024)) and b"~" * 8 not in piece:
                    pass
                woken += bool(piece)
        if not woken:
            raise Failure(f"no reader of {stream} got the message")

    def read_chain_at_once(self) -> None:
        self.hold([self.tenant.head("GET", f"{self.long_name(CHAIN_FORKS)}?offset=-1", {})] * 64)

    def subscribe_to_pattern(self) -> None:
        name = self.tenant.name
        config = {"type": "pull-wake", "pattern": f"{name}/many/*", "wake_stream": f"{name}/wakes"}
        self.insist("PUT", f"{SUBSCRIPTIONS}/pattern", json.dumps(config).encode(), JSON)
        self.hold([self.tenant.head("GET", f"{SUBSCRIPTIONS}/pattern", {})] * 4)

    def link_long_names(self) -> None:
        name = self.tenant.name
        streams = [f"{name}/{self.long_name(-number)}" for number in range(MAX_NAMES // 2)]
        config = {"type": "pull-wake", "streams": streams, "wake_stream": f"{name}/wakes"}
        self.ask("PUT", f"{SUBSCRIPTIONS}/{uuid.uuid4()}", json.dumps(config).encode(), JSON)

    def receive_webhooks(self, count: int, pattern: str, response: bytes) -> None:
        """Responds to the webhooks of so many subscriptions before it reads them, and waits until the node hangs up."""
        with socket.create_server(("127.0.0.1", 0)) as receiver, contextlib.ExitStack() as stack:
            receiver.settimeout(TIMEOUT_S)
            webhook = {"url": f"http://127.0.0.1:{receiver.getsockname()[1]}/"}
            config = {
                "type": "webhook",
                "pattern": f"{self.tenant.name}/{pattern}",
                "webhook": webhook,
                **LONGEST_LEASE,
            }
            for _ in range(count):
                subscription = f"{SUBSCRIPTIONS}/{uuid.uuid4()}"
                self.insist("PUT", subscription, json.dumps(config).encode(), JSON)
                stack.callback(self.insist, "DELETE", subscription)
            self.insist("PUT", pattern.replace("*", "new"), b"x")
            for _ in range(count):
                connection = stack.enter_context(receiver.accept()[0])
                connection.settimeout(TIMEOUT_S)
                with contextlib.suppress(ConnectionError):
                    connection.recv(1)
                    connection.sendall(response)
                    while connection.recv(MIB):
                        pass
                self.statuses[CUT] += 1

    def stall_webhooks_in_headers(self) -> None:
        self.receive_webhooks(4, "hooked/*", b"HTTP/1.1 200 OK\r\nPadding: " + b"x" * 400_000)

    def answer_large_webhook_early(self) -> None:
        self.receive_webhooks(1, "many/*", b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
