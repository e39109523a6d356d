"""A producer and a live reader for one stream. Both retry as the manual tells clients to."""

import contextlib
import http.client
import itertools
import json
import threading
import time

JSON = {"Content-Type": "application/json"}
RETRIED = (429, 502, 503, 504)
BROKEN = (OSError, http.client.HTTPException)
PAUSE_S = 0.1
# The proxy connects from 127.0.0.1.
CLIENT_ADDRESS = "127.0.0.2"


@contextlib.contextmanager
def request(port, method, path, body=None, headers=JSON, timeout_s=30, source=CLIENT_ADDRESS):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout_s, (source, 0))
    with contextlib.closing(connection):
        connection.request(method, path, body, headers)
        with connection.getresponse() as response:
            yield response


def succeeds(*arguments, **options):
    """Sends a request once. False if it has to be retried."""
    with contextlib.suppress(*BROKEN), request(*arguments, **options) as response:
        content = response.read()
        assert response.status in (200, 201, 204, *RETRIED), (response.status, content)
        return response.status not in RETRIED
    return False


def events(response):
    """The name and the data of each complete SSE event."""
    name, data = None, b""
    for line in response:
        if line.startswith(b"event:"):
            name = line.removeprefix(b"event:").strip()
        elif line.startswith(b"data:"):
            data += line.removeprefix(b"data:")
        elif line == b"\n" and name:
            yield name, json.loads(data)
            name, data = None, b""


class Load:
    def __init__(self, port, name, timeout_s):
        self.port, self.name, self.timeout_s = port, name, timeout_s
        self.path = f"/v1/stream/{name}"
        self.written, self.received = [], []
        # The request id of the latest live read.
        self.read_id = None
        self.is_stopping = False
        self.has_read_all = False
        self.offset = "-1"

    def start(self):
        for work in self.produce, self.follow:
            threading.Thread(target=work, daemon=True).start()

    def post(self, body, headers):
        while not succeeds(self.port, "POST", self.path, body, JSON | headers, self.timeout_s):
            time.sleep(PAUSE_S)

    def produce(self):
        while not self.is_stopping:
            number = len(self.written)
            self.post(str(number), {"Producer-Id": "test", "Producer-Epoch": "0", "Producer-Seq": str(number)})
            self.written.append(number)
            time.sleep(PAUSE_S)
        self.post(None, {"Stream-Closed": "true"})

    def follow(self):
        attempts = itertools.count()
        while not self.has_read_all:
            with contextlib.suppress(*BROKEN):
                self.read(f"{self.name}-read-{next(attempts)}")
            time.sleep(PAUSE_S)

    def read(self, request_id):
        path = f"{self.path}?offset={self.offset}&live=sse&heartbeat=1"
        with request(self.port, "GET", path, None, {"X-Request-Id": request_id}, self.timeout_s) as response:
            if response.status in RETRIED:
                return
            assert response.status == 200, response.status
            self.read_id = request_id
            # Messages count only once their offset has arrived too.
            messages = []
            for name, data in events(response):
                if name == b"data":
                    messages += data
                elif name == b"control":
                    self.received += messages
                    messages = []
                    self.offset = data["streamNextOffset"]
                    self.has_read_all = data.get("streamClosed", False)
