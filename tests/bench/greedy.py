"""Tenants that take all that the documented limits allow, and ignore `Retry-After`."""

import contextlib
import json
import random
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cache

from english import prose
from tenant import ROOT, Session, Tenant

MAX_BODY = 16 << 20
MAX_NAME = 1024
MAX_NAMES = 10_000
MAX_NESTING = 500
MAX_HEADER = 60_000
THREADS_PER_TENANT = 12
# Streams are deleted and created again, which bounds the disk space.
LARGE_STREAMS = 4
HOLD_S = 2
JSON = {"Content-Type": "application/json"}
SUBSCRIPTIONS = f"{ROOT}/__ds/subscriptions"


@cache
def large_body(kind: int) -> tuple[bytes, dict[str, str]]:
    """The largest bodies: random bytes, line breaks (which SSE multiplies), digits, and one JSON string."""
    return [
        lambda: (random.Random(0).randbytes(MAX_BODY), {"Content-Type": "application/octet-stream"}),
        lambda: (b"\n" * MAX_BODY, {}),
        lambda: (b"[" + b"1," * (MAX_BODY // 2 - 2) + b"1]", JSON),
        lambda: (b'"' + b"x" * (MAX_BODY - 2) + b'"', JSON),
    ][kind]()


class Greedy:
    """One thread of a tenant. `LOADS` lists the methods that are kinds of load."""

    def __init__(self, tenant: Tenant, seed: int) -> None:
        self.tenant = tenant
        self.random = random.Random(seed)
        self.session = Session(tenant, self.random.choice(tenant.ports))
        self.statuses: Counter[int] = Counter()

    def ask(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> bytes:
        """Returns the body of a success."""
        response = self.session.ask(method, path, body, headers)
        self.statuses[response.status] += 1
        return response.body if 200 <= response.status < 300 else b""

    @contextlib.contextmanager
    def sent(self, requests: Sequence[bytes]) -> Iterator[list[socket.socket]]:
        """Sends each request on a connection of its own."""
        sessions = [Session(self.tenant, self.session.port) for _ in requests]
        try:
            for session, request in zip(sessions, requests, strict=True):
                with contextlib.suppress(OSError):
                    session.send(request)
            yield [session.socket for session in sessions if session.socket]
        finally:
            for session in sessions:
                session.close()

    def hold(self, requests: Sequence[bytes]) -> None:
        """Sends the requests at once, and reads no response."""
        with self.sent(requests):
            time.sleep(HOLD_S)

    def long_name(self, number: int) -> str:
        return f"many/{number}-".ljust(MAX_NAME - len(self.tenant.name) - 1, "x")

    def large_read(self) -> str:
        live = self.random.choice(["", "&live=long-poll", "&live=sse"])
        return f"large/{self.random.randrange(LARGE_STREAMS)}?offset=-1{live}"

    def subscription(self) -> str:
        return f"{SUBSCRIPTIONS}/{self.tenant.name}-{self.random.randrange(4)}"

    def write_large(self) -> None:
        kind = self.random.randrange(LARGE_STREAMS)
        body, headers = large_body(kind)
        if self.random.random() < 0.3:
            self.ask("DELETE", f"large/{kind}")
            self.ask("PUT", f"large/{kind}", body, headers)
        else:
            self.ask("PUT", f"large/{kind}", b"", headers)
            self.ask("POST", f"large/{kind}", body, headers)

    def write_medium(self) -> None:
        stream = f"medium/{self.random.randrange(20)}"
        self.ask("DELETE", stream)
        self.ask("PUT", stream)
        for _ in range(10):
            self.ask("POST", stream, b"x" * (1 << self.random.randint(10, 20)))

    def stall_uploads(self) -> None:
        head = self.tenant.head("POST", "large/1", {"Content-Length": MAX_BODY})
        self.hold([head + large_body(1)[0][:-1024]] * 2)

    def read_large(self) -> None:
        encoding = self.random.choice(["identity", "gzip", "zstd"])
        self.ask("GET", self.large_read().replace("&live=sse", ""), headers={"Accept-Encoding": encoding})

    def read_large_at_once(self, count: int = 64) -> None:
        self.hold([self.tenant.head("GET", self.large_read(), {}) for _ in range(count)])

    def wait_in_crowds(self) -> None:
        path = f"medium/{self.random.randrange(20)}?offset=now&live={self.random.choice(['sse', 'long-poll'])}"
        self.hold([self.tenant.head("GET", path, {})] * 200)

    def hoard_connections(self) -> None:
        """Idle ones whose buffers have grown, or ones whose heads never end."""
        head = self.tenant.head("HEAD", "nested", {"Padding": "x" * MAX_HEADER})
        self.hold([self.random.choice([head, head[:-2]])] * 1000)

    def create_many(self) -> None:
        for _ in range(50):
            self.ask("PUT", self.long_name(self.random.randrange(20_000)), b"x")

    def list_many(self) -> None:
        query = self.random.choice(["streams?limit=1000&", "streams?limit=1000&order=updated&", "usage?"])
        self.ask("GET", f"/v1/{query}prefix={self.tenant.name}/")

    def nest_and_produce(self) -> None:
        self.ask("PUT", "nested", headers=JSON)
        for _ in range(20):
            producer = f"{self.random.random()}".ljust(256, "x")
            headers = JSON | {"Producer-Id": producer, "Producer-Epoch": "0", "Producer-Seq": "0"}
            self.ask("POST", "nested", b"[" * MAX_NESTING + b"1" + b"]" * MAX_NESTING, headers)

    def fork(self) -> None:
        kind = self.random.randrange(LARGE_STREAMS)
        forks = [f"forks/{self.random.random()}" for _ in range(5)]
        for source, fork in zip([f"large/{kind}", *forks], forks, strict=False):
            headers = large_body(kind)[1] | {"Stream-Forked-From": f"{ROOT}/{self.tenant.name}/{source}"}
            self.ask("PUT", fork, headers=headers)
        self.ask("GET", f"{forks[-1]}?offset=-1")
        for fork in forks:
            self.ask("DELETE", fork)

    def fork_far_at_once(self) -> None:
        headers = JSON | {
            "Stream-Forked-From": f"{ROOT}/{self.tenant.name}/large/2",
            "Stream-Fork-Offset": "-1",
            # Beyond the last message, so that the search reads all and leaves no fork.
            "Stream-Fork-Sub-Offset": str(MAX_BODY * 8),
            "Content-Length": "0",
        }
        self.hold([self.tenant.head("PUT", f"forks/far-{number}", headers) for number in range(100)])

    def trim_inside_large_at_once(self, count: int = 100) -> None:
        # Weir returns no offset inside a message, but accepts the tail's tag at every earlier position.
        tag = self.session.ask("HEAD", "large/0").next_offset.partition("_")[0]
        headers = {"Weir-Trim-Before": f"{tag:0>16}_{MAX_BODY - 1:016}", "Content-Length": 0}
        self.hold([self.tenant.head("POST", "large/0", headers)] * count)

    def subscribe(self) -> None:
        name, subscription = self.tenant.name, self.subscription()
        self.ask("PUT", "wakes", headers=JSON)
        if self.random.random() < 0.2:
            self.ask("DELETE", subscription)
        config = {"type": "pull-wake", "pattern": f"{name}/many/*", "wake_stream": f"{name}/wakes"}
        self.ask("PUT", subscription, json.dumps(config).encode(), JSON)
        first = self.random.randrange(10 * MAX_NAMES)
        count = self.random.choice([10, 500, MAX_NAMES])
        names = [f"{name}/{self.long_name(first + number)}" for number in range(count)]
        self.ask("POST", f"{subscription}/streams", json.dumps({"streams": names}).encode(), JSON)

    def link_and_leave(self) -> None:
        first = self.random.randrange(10 * MAX_NAMES)
        body = json.dumps({"streams": [f"{self.tenant.name}/{first + number}" for number in range(MAX_NAMES)]}).encode()
        head = self.tenant.head("POST", f"{self.subscription()}/streams", JSON | {"Content-Length": len(body)})
        self.hold([head + body] * 20)

    def work(self) -> None:
        subscription = self.subscription()
        self.ask("GET", subscription)
        self.ask("GET", SUBSCRIPTIONS)
        self.ask("POST", f"{subscription}/claim", b'{"worker":"w"}', JSON)


LOADS: dict[str, Callable[[Greedy], None]] = {
    load.__name__: load
    for load in [
        Greedy.write_large,
        Greedy.write_medium,
        Greedy.stall_uploads,
        Greedy.read_large,
        Greedy.read_large_at_once,
        Greedy.wait_in_crowds,
        Greedy.hoard_connections,
        Greedy.create_many,
        Greedy.list_many,
        Greedy.nest_and_produce,
        Greedy.fork,
        Greedy.fork_far_at_once,
        Greedy.trim_inside_large_at_once,
        Greedy.subscribe,
        Greedy.link_and_leave,
        Greedy.work,
    ]
}


def in_threads(workers: Sequence[Greedy], step: Callable[[Greedy], None], seconds: float) -> Counter[int]:
    """Repeats a step in each worker. Returns how often each status came."""
    end = time.monotonic() + seconds

    def repeat(worker: Greedy) -> None:
        while time.monotonic() < end:
            step(worker)

    threads = [threading.Thread(target=repeat, args=(worker,)) for worker in workers]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return sum((worker.statuses for worker in workers), Counter())


def mix(tenant: Tenant, seed: int, loads: Sequence[str], seconds: float) -> Counter[int]:
    """A random mix of these loads."""
    workers = [Greedy(tenant, seed * 1000 + number) for number in range(THREADS_PER_TENANT)]
    return in_threads(workers, lambda worker: LOADS[worker.random.choice(loads)](worker), seconds)


def retry_at_once(tenant: Tenant, connections: int, seconds: float) -> Counter[int]:
    """Small appends without a pause."""
    workers = [Greedy(tenant, number) for number in range(connections)]
    workers[0].ask("PUT", "busy")

    def append(worker: Greedy) -> None:
        worker.ask("POST", "busy", prose(256))

    return in_threads(workers, append, seconds)
