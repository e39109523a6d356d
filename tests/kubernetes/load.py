"""Writers and readers that check every message.

Each stream has one idempotent producer and one SSE reader. Its messages are numbered from 0, so a reader can tell what is
missing, repeated or out of order. Another reader keeps reading whole streams.
"""

import http.client
import itertools
import json
import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from threading import Event, Thread

from weir_kit import wait_until

from client import Access, Client, Retries, Timeouts
from shell import expect

STREAMS = 12
APPEND_INTERVAL_S = 0.25
# How long an append may take, or a message on its way to the live reader, unless a step allows more.
MAX_PAUSE_S = 15
# For a cluster that is stopped on purpose: clients never give up.
OUTAGE = math.inf
JSON = {"Content-Type": "application/json"}


@dataclass
class Stream:
    path: str
    # By message: when it was acknowledged, and when it reached the live reader.
    acknowledged: list[float] = field(default_factory=list)
    delivered: list[float] = field(default_factory=list)
    live_offset: str = "-1"
    epoch: int = 0
    epoch_start: int = 0

    def message(self, number: int) -> str:
        return f"{number} of {self.path}"

    def check(self, messages: list[str], first: int) -> None:
        for number, message in enumerate(messages, first):
            expect(message == self.message(number), f"read '{message}' instead of '{self.message(number)}'")

    def read(self, client: Client) -> int:
        """Checks the whole stream, and returns its number of messages."""
        offset, count = "-1", 0
        while True:
            headers, body = client.request("GET", f"{self.path}?offset={offset}")
            messages = json.loads(body)
            self.check(messages, count)
            offset, count = headers["Stream-Next-Offset"], count + len(messages)
            if "Stream-Up-To-Date" in headers:
                return count


class Load:
    """The streams of one cluster, and what they must hold."""

    def __init__(self, access: Access, folder: str = "chat", timeouts: Timeouts | None = None) -> None:
        self.access, self.timeouts = access, timeouts or Timeouts()
        self.streams = [Stream(f"/v1/stream/{folder}/{number}") for number in range(STREAMS)]
        for stream in self.streams:
            Client(access).request("PUT", stream.path, JSON)

    def counts(self) -> list[int]:
        return [len(stream.acknowledged) for stream in self.streams]

    def rewind(self, at_least: list[int]) -> None:
        """After a restore, which must have kept this many messages. Clients do as src/docs/backup.md tells them."""
        for stream, least in zip(self.streams, at_least, strict=True):
            count = stream.read(Client(self.access))
            expect(least <= count <= len(stream.acknowledged), f"{stream.path} has {count} messages, and had {least}")
            del stream.acknowledged[count:]
            stream.epoch, stream.epoch_start = stream.epoch + 1, count
            stream.delivered, stream.live_offset = [], "-1"

    @contextmanager
    def running(self, title: str, max_pause_s: float = MAX_PAUSE_S) -> Iterator[None]:
        """Runs the clients during the block. Then every stream and its live reader must have what was acknowledged."""
        run = _Run(self, Retries(is_outage=max_pause_s == OUTAGE))
        try:
            run.wait_for_progress()
            yield
            run.wait_for_progress()
            pause_s = run.finish(title)
            expect(pause_s <= max_pause_s, f"clients have paused for more than {max_pause_s} s")
        finally:
            run.retries.is_cancelled = True
        for stream in self.streams:
            count = stream.read(Client(self.access))
            expect(
                count == len(stream.acknowledged), f"{stream.path} has {count} of {len(stream.acknowledged)} messages"
            )


class _Run:
    """The clients' threads."""

    def __init__(self, load: Load, retries: Retries) -> None:
        self.load, self.retries, self.before = load, retries, load.counts()
        self.failures: list[str] = []
        self.longest_append_s = 0.0
        self.stop = Event()
        self.writers = [self.start(partial(self.write, stream)) for stream in load.streams]
        for stream in load.streams:
            self.start(partial(self.follow, stream))
        self.start(partial(self.read, itertools.cycle(load.streams)))

    def start(self, work: Callable[[Client], None]) -> Thread:
        def repeat() -> None:
            client = Client(self.load.access, self.load.timeouts, self.retries)
            try:
                while not self.retries.is_cancelled and not (self.stop.is_set() and thread in self.writers):
                    work(client)
            except Exception as error:  # noqa: BLE001 (reported by wait_for)
                self.failures.append(repr(error))
            client.close()

        thread = Thread(target=repeat, daemon=True)
        thread.start()
        return thread

    def write(self, stream: Stream, client: Client) -> None:
        number, began = len(stream.acknowledged), time.monotonic()
        producer = {
            "Producer-Id": "p",
            "Producer-Epoch": str(stream.epoch),
            "Producer-Seq": str(number - stream.epoch_start),
        }
        client.request("POST", stream.path, JSON | producer, json.dumps(stream.message(number)).encode())
        stream.acknowledged.append(time.monotonic())
        self.longest_append_s = max(self.longest_append_s, time.monotonic() - began)
        time.sleep(APPEND_INTERVAL_S)

    def read(self, streams: Iterator[Stream], client: Client) -> None:
        stream = next(streams)
        least = len(stream.acknowledged)
        count = stream.read(client)
        expect(count >= least, f"a read of {stream.path} had {count} messages after {least} were acknowledged")
        time.sleep(1)

    def follow(self, stream: Stream, client: Client) -> None:
        """Reads one SSE response. Messages count once a control event confirms them."""
        target = f"{stream.path}?offset={stream.live_offset}&live=sse&heartbeat=2"
        response = client.retry(partial(client.send, "GET", target))
        event, data, messages = "", "", []
        try:
            while (line := response.readline().decode()).endswith("\n") and not self.retries.is_cancelled:
                name, _, value = line.partition(":")
                if name == "event":
                    event, data = value.strip(), ""
                elif name == "data":
                    data += value
                elif line == "\n":
                    if event == "data":
                        messages += json.loads(data)
                    elif event == "control":
                        stream.check(messages, len(stream.delivered))
                        stream.delivered += [time.monotonic()] * len(messages)
                        stream.live_offset, messages = json.loads(data)["streamNextOffset"], []
                    event = ""
        except (OSError, http.client.HTTPException) as error:
            client.drop(error)
        client.close()

    def wait_for(self, is_so: Callable[[], bool], what: str) -> None:
        wait_until(lambda: self.failures or is_so(), what, poll_s=0.1)
        expect(not self.failures, "\n".join(self.failures))

    def wait_for_progress(self) -> None:
        counts = list(zip(self.load.streams, self.load.counts(), strict=True))
        self.wait_for(lambda: all(len(stream.delivered) > count + 2 for stream, count in counts), "new messages")

    def finish(self, title: str) -> float:
        """Stops the writers, lets the live readers catch up, and prints how it went. Returns the longest pause."""
        streams = self.load.streams
        self.stop.set()
        self.wait_for(lambda: not any(writer.is_alive() for writer in self.writers), "the last appends")
        self.wait_for(lambda: [len(stream.delivered) for stream in streams] == self.load.counts(), "the live readers")
        delays = [
            delivered - acknowledged
            for stream, first in zip(streams, self.before, strict=True)
            for delivered, acknowledged in zip(stream.delivered[first:], stream.acknowledged[first:], strict=True)
        ]
        causes = ", ".join(f"{count} {cause}" for cause, count in self.retries.causes.most_common()) or "none"
        print(
            f"    {title}: {len(delays)} messages; longest append {self.longest_append_s:.1f} s, "
            f"longest delay of a live reader {max(delays):.1f} s; failed attempts: {causes}"
        )
        return max(self.longest_append_s, *delays)
