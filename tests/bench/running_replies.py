"""A steady load of running replies, as `weir.replies` writes them, and of pages that reload old ones.

A reply has 30 tokens a second, which are due in batches every 100 ms. Every wait counts from when its request or batch was
due, so that a stall counts for all that it holds up.
"""

import contextlib
import math
import queue
import random
import threading
import time
from array import array
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Self

from weir_kit import Failure, wait_until

from reply_data import TOKENS_PER_REPLY, TTL, Client, item, new_name

TICK_S = 0.1
TOKENS_PER_BATCH = 3
BATCHES_PER_REPLY = TOKENS_PER_REPLY // TOKENS_PER_BATCH
BACKENDS = 8
RELOADS_PER_S = 10
# For creates and reloads, which do not wait for each other.
CONNECTIONS = 64
CREATE_HEADERS = TTL | {"Weir-Writer-Timeout": "20"}
# Bulk requests may have 1,000 items and 1 MiB. After a long stall, a backend needs several to catch up.
MAX_ITEMS = 1000
MAX_BATCHES = 5000


class Waits:
    """How long the requests of one kind have waited, by when they were due."""

    def __init__(self) -> None:
        self._due = array("d")
        self._waited = array("d")
        self._lock = threading.Lock()

    def add(self, due: float, ended: float) -> None:
        with self._lock:
            self._due.append(due)
            self._waited.append(ended - due)

    def count(self, start: float, end: float) -> int:
        return sum(start <= due < end for due in self._due)

    def percentile(self, percent: float, start: float, end: float) -> float:
        """In seconds, of the requests that were due between two monotonic times. Ask once the load has ended."""
        waits = sorted(waited for due, waited in zip(self._due, self._waited, strict=True) if start <= due < end)
        if not waits:
            raise Failure("no request was due during the measurement")
        return waits[math.ceil(len(waits) * percent / 100) - 1]


@dataclass
class Reply:
    name: str
    batches_left: int
    # The tick of its first batch that is not stored yet.
    tick: int
    sequence: int = 0
    # The append that is on its way. A retry must not have more tokens, as the first attempt may have been stored.
    item: str = ""
    batches_in_item: int = 0


class RunningReplies:
    """Keeps this many replies running during a `with` block. At its end, it waits for all that was due."""

    def __init__(self, ports: Sequence[int], replies: int, old_names: Sequence[str] = ()) -> None:
        self.appends = Waits()
        self.creates = Waits()
        # The attempts that were to be repeated, as after a 429.
        self.refused_creates = Waits()
        self.reloads = Waits()
        # The statuses of appends that were refused for good, as after the writer timeout. Each ends its reply.
        self.refusals: list[int] = []
        self.stopped_at = math.inf
        self.is_cancelled = False
        self._ports = ports
        self._old_names = old_names
        self._errors: list[BaseException] = []
        self._clients: queue.LifoQueue[Client] = queue.LifoQueue()
        for number in range(CONNECTIONS):
            self._clients.put(Client(ports[number % len(ports)]))
        self._requests = ThreadPoolExecutor(CONNECTIONS)
        self._loops = ThreadPoolExecutor(BACKENDS + 1)
        self._shares = [len(range(backend, replies, BACKENDS)) for backend in range(BACKENDS)]

    def __enter__(self) -> Self:
        for number, share in enumerate(self._shares):
            backend = Backend(self, self._ports[number % len(self._ports)], share)
            self._loops.submit(backend.run).add_done_callback(self._note_error)
        if self._old_names:
            self._loops.submit(self._reload_pages).add_done_callback(self._note_error)
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.stopped_at = time.monotonic()
        self.is_cancelled = error_type is not None
        self._loops.shutdown()
        self._requests.shutdown()
        while not self._clients.empty():
            self._clients.get().close()
        if self._errors and not self.is_cancelled:
            raise Failure(f"the load has failed: {self._errors[0]!r}") from self._errors[0]

    def create(self, due: float, on_created: Callable[[str], None]) -> None:
        name = new_name()

        def attempt(client: Client) -> bool:
            began = time.monotonic()
            # An overloaded cluster would take minutes for those that still wait.
            if began >= self.stopped_at:
                return True
            if not client.request("PUT", name, None, CREATE_HEADERS):
                self.refused_creates.add(began, time.monotonic())
                return False
            on_created(name)
            return True

        def work() -> None:
            self._repeat(attempt, f"{name} to be created")
            self.creates.add(due, time.monotonic())

        self._requests.submit(work).add_done_callback(self._note_error)

    def _reload_pages(self) -> None:
        due = time.monotonic()
        while due < self.stopped_at:
            time.sleep(max(0, due - time.monotonic()))
            self._requests.submit(self._reload, due).add_done_callback(self._note_error)
            due += 1 / RELOADS_PER_S

    def _reload(self, due: float) -> None:
        name = random.choice(self._old_names)
        self._repeat(lambda client: client.request("GET", f"{name}?offset=-1"), f"{name} to be read")
        self.reloads.add(due, time.monotonic())

    def _repeat(self, attempt: Callable[[Client], bool], what: str) -> None:
        client = self._clients.get()
        try:
            wait_until(lambda: self.is_cancelled or attempt(client), what, poll_s=TICK_S)
        finally:
            self._clients.put(client)

    def _note_error(self, work: Future[None]) -> None:
        if error := work.exception():
            self._errors.append(error)


class Backend:
    """Keeps one bulk request in flight. The tokens that become due meanwhile go into the next one."""

    def __init__(self, load: RunningReplies, port: int, replies: int) -> None:
        self._load = load
        self._client = Client(port)
        self._replies = replies
        # Backends do not tick together.
        self._began = time.monotonic() + random.random() * TICK_S
        self._created: queue.SimpleQueue[Reply] = queue.SimpleQueue()
        self._running: list[Reply] = []
        self._begun = 0

    def run(self) -> None:
        # The first replies are partly over, so that they do not all end together.
        for _ in range(self._replies):
            self._load.create(time.monotonic(), partial(self._add, random.randint(1, BATCHES_PER_REPLY)))
        with contextlib.closing(self._client):
            while time.monotonic() < self._load.stopped_at:
                tick = self._tick_at(time.monotonic())
                self._begin_replies(tick)
                self._send(tick)
                time.sleep(max(0, self._due(tick + 1) - time.monotonic()))
            last_tick = self._tick_at(self._load.stopped_at)
            wait_until(lambda: self._load.is_cancelled or not self._send(last_tick), "the last appends", poll_s=TICK_S)

    def _due(self, tick: int) -> float:
        return self._began + tick * TICK_S

    def _tick_at(self, moment: float) -> int:
        return math.floor((moment - self._began) / TICK_S)

    def _add(self, batches: int, name: str) -> None:
        self._created.put(Reply(name, batches, self._tick_at(time.monotonic()) + 1))

    def _begin_replies(self, tick: int) -> None:
        """New replies begin at the rate at which others should end, whether or not the cluster keeps up."""
        while self._begun < tick * self._replies // BATCHES_PER_REPLY:
            self._begun += 1
            due = self._due(math.ceil(self._begun * BATCHES_PER_REPLY / self._replies))
            self._load.create(due, partial(self._add, BATCHES_PER_REPLY))

    def _send(self, tick: int) -> bool:
        """Makes one attempt to store what is due up to this tick. Returns whether there was anything."""
        while not self._created.empty():
            self._running.append(self._created.get())
        replies = self._prepare(tick)
        if not replies:
            return False
        for index, status in self._client.append([reply.item for reply in replies]):
            self._take_result(replies[index], status)
        self._running = [reply for reply in self._running if reply.batches_left]
        return True

    def _prepare(self, tick: int) -> list[Reply]:
        """The replies of the next request, each with its item. Those that have waited longest come first."""
        replies: list[Reply] = []
        batches = 0
        for reply in sorted(self._running, key=lambda reply: reply.tick):
            if reply.tick > tick or batches >= MAX_BATCHES or len(replies) == MAX_ITEMS:
                break
            if not reply.item:
                reply.batches_in_item = min(reply.batches_left, tick + 1 - reply.tick)
                is_last = reply.batches_in_item == reply.batches_left
                reply.item = item(reply.name, reply.sequence, reply.batches_in_item * TOKENS_PER_BATCH, is_last)
            replies.append(reply)
            batches += reply.batches_in_item
        return replies

    def _take_result(self, reply: Reply, status: int) -> None:
        ended = time.monotonic()
        for tick in range(reply.tick, reply.tick + reply.batches_in_item):
            self._load.appends.add(self._due(tick), ended)
        reply.tick += reply.batches_in_item
        reply.batches_left -= reply.batches_in_item
        reply.sequence += 1
        reply.item = ""
        if status >= 300:
            self._load.refusals.append(status)
            reply.batches_left = 0
