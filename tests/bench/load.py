"""Requests that `weir bench` does not know, at a small cost per request, and a receiver of webhooks."""

import http.server
import json
import socket
import threading
import time

from weir_kit import Failure

CLIENTS = 64
ROOT = "/v1/stream"


class Connection:
    """One HTTP connection. `http.client` takes several times the processor time."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def ask(self, method, path, body=b"", content_type="application/json", headers=None):
        """Sends a request, and returns the head and the body of a response that is a success."""
        head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: {content_type}\r\n"
        if headers:
            head += "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.socket.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        read = b""
        while b"\r\n\r\n" not in read:
            read += self.receive()
        head, _, read = read.partition(b"\r\n\r\n")
        head = head.lower()
        _, _, length = head.partition(b"\r\ncontent-length:")
        length = int(length.partition(b"\r\n")[0] or 0) if method != "HEAD" else 0
        while len(read) < length:
            read += self.receive()
        if not head.startswith(b"http/1.1 2"):
            raise Failure(f"{method} {path}: {head.splitlines()[0].decode()} {read[:200]}")
        return head, read

    def receive(self):
        received = self.socket.recv(1 << 16)
        if not received:
            raise Failure("the server closed a connection")
        return received


def header(head: bytes, name: str) -> str:
    """A header's value in a response's head, whose names are in lower case."""
    return head.decode().partition(f"\r\n{name}:")[2].partition("\r\n")[0].strip()


def next_offset(head: bytes) -> str:
    """Where a stream ends, by the head of a response."""
    return header(head, "stream-next-offset")


class Load:
    """Measures for how long the work in its block runs, and how much of a core this process takes for it."""

    def __enter__(self):
        self.begun, self.cpu = time.monotonic(), time.process_time()
        return self

    def __exit__(self, *_):
        self.seconds = time.monotonic() - self.begun
        self.cores = (time.process_time() - self.cpu) / self.seconds

    def note(self):
        """What a reader of the figure has to know of the load generator."""
        limit = " (at its limit: the server may do more)" if self.cores > 0.8 else ""
        return f"load generator: {self.cores:.2f} cores{limit}"


def in_threads(port, count, work, clients=CLIENTS):
    """Does `work(connection, number)` for all numbers, with several connections at once."""
    failures = []

    def part(first):
        try:
            connection = Connection(port)
            for number in range(first, count, clients):
                work(connection, number)
        except (Failure, OSError) as failure:
            failures.append(failure)

    threads = [threading.Thread(target=part, args=(first,)) for first in range(min(clients, count))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise Failure(f"{len(failures)} connections failed, one with: {failures[0]}")


class Receiver:
    """Receives webhooks and says at once that they are done. `arrived` has the time of the first for each stream."""

    def __init__(self):
        self.arrived, self.wakes, self.bytes = {}, 0, 0
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                receiver.take(body, time.monotonic())
                answer = b'{"done":true}'
                self.send_response(200)
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_address[1]}/"
        self.thread = threading.Thread(target=self.server.serve_forever, daemon=True)

    def take(self, body, now):
        """Notes the streams that have news. The others may be thousands, so they are not parsed."""
        self.wakes, self.bytes = self.wakes + 1, self.bytes + len(body)
        at = body.find(b'"has_pending":true')
        while at >= 0:
            stream = json.loads(body[body.rfind(b"{", 0, at) : body.find(b"}", at) + 1])
            self.arrived.setdefault(stream["path"], now)
            at = body.find(b'"has_pending":true', at + 1)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()
