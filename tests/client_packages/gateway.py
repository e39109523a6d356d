"""A proxy that a test controls request by request, and that records what passes."""

import contextlib
import http.client
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

NDJSON = {"content-type": "application/x-ndjson"}
PROBLEM = {"content-type": "application/problem+json"}
FRAMING = {"content-length", "transfer-encoding", "connection"}


def problem(type):
    return {"type": f"urn:weir:problem:{type}", "detail": "from the test"}


class Exchange(BaseHTTPRequestHandler):
    """One connection, with its current request."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.server.connections.append(self)
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def serve(self):
        length = int(self.headers.get("content-length", 0))
        self.body = self.rfile.read(length)
        if len(self.body) < length:
            self.drop()
        self.items = json.loads(self.body) if self.path.endswith("/v1/bulk") else []
        self.is_single = self.command == "POST" and not self.items
        if self.items:
            self.server.bulks.append(self.items)
        elif self.is_single:
            self.server.singles.append(self.path.removeprefix("/v1/stream/"))
        self.is_answered = False
        self.server.rule(self)
        if not self.is_answered:
            with self.served(self.body) as (response, chunks):
                self.respond(response.status, response.headers, chunks)

    do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = serve

    @contextlib.contextmanager
    def upstream(self, body):
        headers = {name: value for name, value in self.headers.items() if name.lower() not in FRAMING}
        with contextlib.closing(http.client.HTTPConnection(urlsplit(self.server.node).netloc)) as connection:
            connection.request(self.command, self.path, body, headers)
            with connection.getresponse() as response:
                yield response

    @contextlib.contextmanager
    def served(self, body):
        """The node's response and its chunks. A busy machine causes elections, whose refusals are kept from the client."""
        deadline = time.monotonic() + 120
        while True:
            with self.upstream(body) as response:
                chunks = iter(response.read1, b"")
                statuses = [response.status]
                if self.items and response.status == 200:
                    chunks = response.readlines()
                    statuses = [json.loads(line)["status"] for line in chunks if line.strip()]
                if 503 not in statuses or time.monotonic() > deadline:
                    yield response, chunks
                    return
            time.sleep(0.1)

    def relay(self):
        """Passes on whatever the node responds, as it arrives."""
        with self.upstream(self.body) as response:
            self.respond(response.status, response.headers, iter(response.read1, b""))

    def respond(self, status, headers=None, chunks=()):
        self.is_answered = True
        self.send_response_only(status)
        for name, value in (headers or {}).items():
            if name.lower() not in FRAMING:
                self.send_header(name, value)
        if self.command == "HEAD" or status == 204:
            self.end_headers()
            return
        self.send_header("transfer-encoding", "chunked")
        self.end_headers()
        for chunk in filter(None, chunks):
            self.wfile.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))
        self.wfile.write(b"0\r\n\r\n")

    def refuse(self, status, type):
        self.respond(status, PROBLEM, [json.dumps(problem(type)).encode()])

    def lines(self, name, result):
        """The lines of a bulk response. That of the stream `name` comes last, and is `result()`, unless that is `None`."""
        for index, item in sorted(enumerate(self.items), key=lambda pair: pair[1]["stream"] == name):
            line = result() if item["stream"] == name else None
            if line is None:
                with self.served(json.dumps([item])) as (_, chunks):
                    line = json.loads(b"".join(chunks))
            yield json.dumps({**line, "item": index}).encode() + b"\n"

    def drop(self):
        raise ConnectionResetError

    def stay_silent(self):
        """Until the client gives up."""
        self.rfile.read()
        self.drop()


class Gateway(ThreadingHTTPServer):
    """`rule` gets each `Exchange`. A request that it does not answer is forwarded."""

    request_queue_size = 512

    def __init__(self, node, rule=lambda _: None, tls=None):
        super().__init__(("127.0.0.1", 0), Exchange)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.node = node
        self.rule = rule
        self.connections = []
        self.bulks = []
        self.singles = []
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def items_of(self, name):
        return [item for items in self.bulks for item in items if item["stream"] == name]

    def keep_alives(self, name):
        return sum("weir-keep-alive" in item["headers"] for item in self.items_of(name))

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
