"""What the stored and the running replies have in common: their names, their tokens, and bulk requests."""

import contextlib
import http.client
import itertools
import random
import re
import uuid
from collections.abc import Iterator, Sequence

from weir_kit import Failure

from english import DELTAS

TOKENS_PER_REPLY = 501
# On average, with the comma that follows it.
TOKEN_BYTES = round(sum(map(len, DELTAS)) / len(DELTAS)) + 1
# Long enough for a kept fill.
TTL = {"Stream-TTL": str(30 * 86400)}
JSON = {"Content-Type": "application/json"}
TIMEOUT_S = 60
# A client repeats its request after these.
RETRY_STATUSES = (429, 502, 503, 504)

# The start of each line of a bulk response. Parsing whole lines would double the CPU time that the load takes from the nodes.
_RESULT = re.compile(rb'^\{"item":(\d+),"status":(\d+)', re.MULTILINE)

# Bodies are cut from this, which costs far less than making each.
_TEXT = ",".join(DELTAS)
_STARTS = [0, *itertools.accumulate(len(delta) + 1 for delta in DELTAS)]


def new_name() -> str:
    """As in an application, names are random, so that each lands on another page of an index."""
    return f"replies/{uuid.uuid4()}"


def tokens(count: int) -> str:
    """A JSON array of this many tokens."""
    first = random.randrange(len(DELTAS) - count)
    return f"[{_TEXT[_STARTS[first] : _STARTS[first + count] - 1]}]"


def item(name: str, sequence: int, token_count: int, is_last: bool) -> str:
    """An append for a bulk request. Each reply has a producer of its own."""
    producer = name.rpartition("/")[2]
    headers = f'"Producer-Id":"{producer}","Producer-Epoch":0,"Producer-Seq":{sequence}'
    if is_last:
        headers += ',"Stream-Closed":true'
    return f'{{"stream":"{name}","json":{tokens(token_count)},"headers":{{{headers}}}}}'


class Client:
    """A connection to one node. It makes one attempt at each request, and connects again after a failure."""

    def __init__(self, port: int) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)

    def close(self) -> None:
        self._connection.close()

    def request(self, method: str, target: str, body: str | None = None, headers: dict[str, str] | None = None) -> bool:
        """Returns false if the request should be repeated, and fails if that would not help."""
        with self._attempt():
            response = self._send(method, f"/v1/stream/{target}", body, headers or {})
            response.read()
            return response.status not in RETRY_STATUSES
        return False

    def append(self, items: Sequence[str]) -> Iterator[tuple[int, int]]:
        """Yields each item's index and status as they arrive. Leaves out the items that should be repeated."""
        with self._attempt():
            response = self._send("POST", "/v1/bulk", f"[{','.join(items)}]", {})
            if response.status in RETRY_STATUSES:
                response.read()
                return
            unfinished = b""
            while received := response.read1():
                lines, _, unfinished = (unfinished + received).rpartition(b"\n")
                for index, status in _RESULT.findall(lines):
                    if int(status) not in RETRY_STATUSES:
                        yield int(index), int(status)
            response.close()

    def _send(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> http.client.HTTPResponse:
        # A body of bytes goes into the same packet as the head.
        self._connection.request(method, path, body and body.encode(), JSON | headers)
        response = self._connection.getresponse()
        if response.status >= 300 and response.status not in RETRY_STATUSES:
            raise Failure(f"{method} {path}: {response.status} {response.read()[:300]!r}")
        return response

    @contextlib.contextmanager
    def _attempt(self) -> Iterator[None]:
        try:
            yield
        except (OSError, http.client.HTTPException):
            self._connection.close()
