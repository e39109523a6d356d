"""Clients that continue during all replacements of nodes, and record the responses."""

from __future__ import annotations

import http.client
import json
import random
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from threading import Event, Thread

from weir_kit import Failure, wait_until

from nodes import Answer, Request, send_on
from story import JSON, ROOT, TEXT, post
from subscriptions import ask, say

STREAMS = 4
PRODUCERS = 8
# Time limits: for one request, and for a client until its next success, whatever happens to one node.
REQUEST_TIMEOUT_S = 45
PATIENCE_S = 60
START = "-1"
# The stream that is trimmed has lines of this length, and keeps so many of them.
LINE_BYTES = 10
KEPT_LINES = 100
TRIMMED = "trimmed"
# The subscription for all streams of the producers. A claim whose response is lost holds it for the time of a lease.
WORK = "work"
LEASE_MS = 15_000

# What happens to a client that asks a node while that is replaced. It then asks another one.
NODE_DOWN, CONNECTION_ENDED = "node down", "connection ended"

# Who wrote a message, and its number; the number is the producer's sequence number.
Message = tuple[int, int]


class Tally:
    """How requests went, step by step."""

    def __init__(self) -> None:
        self.step = ""
        self.counts: dict[str, Counter[str]] = defaultdict(Counter)

    def count(self, outcome: str) -> None:
        """Counts one request. Threads may lose a count to each other, never a message."""
        self.counts[self.step][outcome] += 1


class Client:
    """One who talks to any node, on connections that stay open while they can."""

    def __init__(self, addresses: Sequence[str], headers: Mapping[str, str], tally: Tally, seed: int) -> None:
        self.addresses = addresses
        self.headers = headers
        self.tally = tally
        self.random = random.Random(seed)
        self.connections: dict[str, http.client.HTTPConnection] = {}

    def ask(self, request: Request) -> Answer | None:
        """Sends a request to any node. Returns None if it is unknown whether the request was applied."""
        address = self.random.choice(self.addresses)
        connection = self.connections.pop(address, None)
        connection = connection or http.client.HTTPConnection(address, timeout=REQUEST_TIMEOUT_S)
        try:
            answer = send_on(connection, replace(request, headers={**self.headers, **request.headers}))
        except TimeoutError as error:
            raise Failure(f"{request.method} {request.target} on {address} hangs") from error
        except ConnectionRefusedError:
            # The node is down. With a load balancer the client would not notice.
            self.tally.count(NODE_DOWN)
            return None
        except (OSError, http.client.HTTPException):
            connection.close()
            self.tally.count(CONNECTION_ENDED)
            return None
        self.connections[address] = connection
        if answer.status in (429, 503):
            self.tally.count(f"{answer.status} {_problem(answer)}")
            return None
        if answer.status >= 500:
            raise Failure(f"{request.method} {request.target} on {address}: {answer.status} {answer.body!r}")
        self.tally.count("served")
        return answer

    def insist(self, request: Request, *statuses: int) -> Answer:
        """Retries until there is a response, which must have one of these statuses. Only for idempotent requests."""
        end = time.monotonic() + PATIENCE_S
        while time.monotonic() < end:
            answer = self.ask(request)
            if answer is None:
                time.sleep(self.random.uniform(0.02, 0.1))
            elif answer.status in statuses:
                return answer
            else:
                raise Failure(f"{request.method} {request.target}: {answer.status} {answer.body!r}, not {statuses}")
        raise Failure(f"{request.method} {request.target}: no success within {PATIENCE_S} s")

    def bodies(self, stream: str, offset: str) -> Iterator[bytes]:
        """A stream from an offset to its tail."""
        while True:
            answer = self.insist(Request("GET", f"{ROOT}{stream}?offset={offset}"), 200)
            yield answer.body
            offset = answer.headers["stream-next-offset"]
            if "stream-up-to-date" in answer.headers:
                return

    def read(self, stream: str) -> list[Message]:
        """All of a stream."""
        return [message for body in self.bodies(stream, START) for message in messages(body)]


def _problem(answer: Answer) -> str:
    try:
        problem = json.loads(answer.body)
    except ValueError:
        return "without a problem"
    return f"{problem['type'].rsplit(':', 1)[-1]} ({problem.get('detail')})"


def messages(body: bytes) -> list[Message]:
    """The messages of an answer."""
    return [(message["by"], message["number"]) for message in json.loads(body or b"[]")]


@dataclass
class Stream:
    """A stream, with what its producers were acknowledged."""

    name: str
    # By producer: how many of its messages are known to be there.
    acknowledged: dict[int, int] = field(default_factory=dict)

    def check(self, found: Sequence[Message], acknowledged: dict[int, int], reader: str) -> None:
        """Every producer's messages are there once, in order, and none that was acknowledged is missing."""
        following: Counter[int] = Counter()
        for by, number in found:
            if number != following[by]:
                raise Failure(
                    f"{reader}, {self.name}: producer {by}'s message {number} comes instead of {following[by]}"
                )
            following[by] += 1
        for by, count in acknowledged.items():
            if following[by] < count:
                raise Failure(f"{reader}, {self.name}: of producer {by}'s {count} messages {following[by]} are there")


class Load:
    """Everybody who uses the cluster while its nodes are replaced."""

    def __init__(self, addresses: Sequence[str], headers: Mapping[str, str], seed: int) -> None:
        self.tally = Tally()
        self.addresses = addresses
        self.headers = headers
        self.random = random.Random(seed)
        self.streams = [Stream(f"load/{number}") for number in range(STREAMS)]
        self.followed: dict[str, list[Message]] = {}
        self.failures: list[BaseException] = []
        self._stop = Event()
        self._threads: list[Thread] = []
        self._lives = 0
        client = self._client()
        for name in ("wakes", *(stream.name for stream in self.streams)):
            client.insist(Request("PUT", ROOT + name, JSON), 201, 200)
        config = {"type": "pull-wake", "wake_stream": "wakes", "pattern": "load/*", "lease_ttl_ms": LEASE_MS}
        client.insist(ask("PUT", WORK, config), 201, 200)
        # By stream: the offsets up to which the subscription's worker has read, and up to which it knows that it has acknowledged.
        self._worked = {stream.name: START for stream in self.streams}
        self._confirmed = dict(self._worked)
        self.followed |= {f"{stream.name} by a worker": [] for stream in self.streams}
        # The offset of each line of the trimmed stream, and its tail.
        self._line_offsets = [
            client.insist(Request("PUT", ROOT + TRIMMED, TEXT), 201, 200).headers["stream-next-offset"]
        ]
        for producer in range(PRODUCERS):
            self.streams[producer % STREAMS].acknowledged[producer] = 0

    def go_on(self) -> None:
        """Begins, or begins again after it was finished: producers where they were, readers at the beginning."""
        self._stop.clear()
        self._threads.clear()
        for stream in self.streams:
            for producer in stream.acknowledged:
                self._begin(self._produce(producer, stream))
        for stream in self.streams:
            self._begin(self._catch_up(stream))
            for live in ("long-poll", "sse"):
                self._begin(self._follow(stream, live))
        self._begin(self._work())
        self._begin(self._live())
        self._begin(self._trim())

    def _client(self) -> Client:
        return Client(self.addresses, self.headers, self.tally, self.random.getrandbits(64))

    def client_per_node(self) -> list[Client]:
        """Clients that ask only one node each."""
        return [Client([address], self.headers, self.tally, 0) for address in self.addresses]

    def _begin(self, work: Iterator[None]) -> None:
        """Runs it step by step until it is told to stop, or fails."""

        def run() -> None:
            try:
                for _ in work:
                    if self._stop.is_set():
                        return
            except Exception as error:  # noqa: BLE001 (whatever it is, it must not end with the thread)
                self.failures.append(error)

        thread = Thread(target=run, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _produce(self, producer: int, stream: Stream) -> Iterator[None]:
        client = self._client()
        while True:
            number = stream.acknowledged[producer]
            headers = {**JSON, "Producer-Id": f"p{producer}", "Producer-Epoch": "0", "Producer-Seq": str(number)}
            body = json.dumps({"by": producer, "number": number}).encode()
            client.insist(Request("POST", ROOT + stream.name, headers, body), 200, 204)
            stream.acknowledged[producer] = number + 1
            yield
            time.sleep(client.random.uniform(0.005, 0.02))

    def _catch_up(self, stream: Stream) -> Iterator[None]:
        client = self._client()
        while True:
            # A read sees all that was acknowledged before it began, on any node.
            before = dict(stream.acknowledged)
            stream.check(client.read(stream.name), before, "a catch-up reader")
            yield
            time.sleep(client.random.uniform(0.5, 1))

    def _follow(self, stream: Stream, live: str) -> Iterator[None]:
        client = self._client()
        seen = self.followed[f"{stream.name} by {live}"] = []
        offset = START
        while True:
            answer = client.ask(Request("GET", f"{ROOT}{stream.name}?offset={offset}&live={live}"))
            if answer is None:
                time.sleep(0.05)
            elif answer.status not in (200, 204):
                raise Failure(f"{stream.name} by {live} from {offset}: {answer.status} {answer.body!r}")
            elif live == "sse":
                found, offset = events(answer.body, offset)
                seen += found
            else:
                seen += messages(answer.body)
                offset = answer.headers["stream-next-offset"]
            yield

    def _work(self) -> Iterator[None]:
        """A worker of the subscription. It gets 409 while there is nothing to claim, and when its lease has ended."""
        client = self._client()
        while True:
            yield
            time.sleep(0.2)
            claimed = client.insist(ask("POST", f"{WORK}/claim", {"worker": "me"}), 200, 409)
            if claimed.status != 200:
                continue
            claim = json.loads(claimed.body)
            for link in claim["streams"]:
                name, acked = link["path"], link["acked_offset"]
                if self._worked[name] != START and not self._confirmed[name] <= acked <= self._worked[name]:
                    raise Failure(f"the cursor of {name} is {acked}, but {self._confirmed[name]} was acknowledged")
                answer = client.insist(Request("GET", f"{ROOT}{name}?offset={self._worked[name]}"), 200)
                self.followed[f"{name} by a worker"] += messages(answer.body)
                self._worked[name] = answer.headers["stream-next-offset"]
            acks = [{"stream": link["path"], "offset": self._worked[link["path"]]} for link in claim["streams"]]
            if client.insist(say(WORK, "ack", claim, acks=acks, done=True), 200, 409).status == 200:
                self._confirmed |= {ack["stream"]: ack["offset"] for ack in acks}

    def _live(self) -> Iterator[None]:
        """Streams that are created, forked, closed and deleted; each request may be sent again."""
        client = self._client()
        while True:
            self._lives += 1
            source, fork = f"lives/{self._lives}", f"lives/{self._lives}/fork"
            client.insist(Request("PUT", ROOT + source, JSON, b'{"by":0,"number":0}'), 201, 200)
            yield
            client.insist(Request("PUT", ROOT + fork, {"Stream-Forked-From": ROOT + source}), 201, 200)
            yield
            client.insist(Request("POST", ROOT + fork, {"Stream-Closed": "true"}), 204)
            yield
            client.insist(Request("DELETE", ROOT + source), 204, 404, 410)
            if client.read(fork) != [(0, 0)]:
                raise Failure(f"{fork} lost what its deleted source had")
            yield
            client.insist(Request("DELETE", ROOT + fork), 204, 404)
            yield

    def _trim(self) -> Iterator[None]:
        """A stream that is trimmed as it grows. Its tiered parts die, so objects are repacked and deleted."""
        client = self._client()
        while True:
            producer = {"Producer-Id": "p", "Producer-Epoch": "0", "Producer-Seq": str(self._line_count)}
            headers = {**TEXT, **producer, "Stream-Expected-Offset": self._line_offsets[-1]}
            append = post(TRIMMED, headers, _lines(self._line_count, self._line_count + 1))
            self._line_offsets.append(client.insist(append.request, 200, 204).headers["stream-next-offset"])
            client.insist(post(TRIMMED, {"Weir-Trim-Before": self._line_offsets[self._first_line]}).request, 204)
            self._check_trimmed(client)
            yield
            time.sleep(client.random.uniform(0.01, 0.04))

    @property
    def _line_count(self) -> int:
        return len(self._line_offsets) - 1

    @property
    def _first_line(self) -> int:
        """Half of the lines are trimmed from the start, so that short rehearsals trim too."""
        return max(self._line_count - KEPT_LINES, self._line_count // 2)

    def _check_trimmed(self, client: Client) -> None:
        """Exactly the lines after the last trim are there."""
        found = client.insist(Request("GET", f"{ROOT}{TRIMMED}?offset=-1"), 200).body
        if found != _lines(self._first_line, self._line_count):
            raise Failure(f"{TRIMMED} has {found!r} instead of the lines from {self._first_line} to {self._line_count}")
        if self._first_line:
            client.insist(Request("GET", f"{ROOT}{TRIMMED}?offset={self._line_offsets[self._first_line - 1]}"), 410)

    def wait_for_progress(self) -> None:
        """Waits until each live reader has got more, and the worker has acknowledged more of each stream."""
        counts = {reader: len(seen) for reader, seen in self.followed.items()}
        confirmed = dict(self._confirmed)

        def all_have_advanced() -> bool:
            self.check()
            have_read = all(len(self.followed[reader]) > count for reader, count in counts.items())
            return have_read and all(self._confirmed[name] > offset for name, offset in confirmed.items())

        wait_until(all_have_advanced, f"{self.tally.step}: all live readers and the worker to advance")

    def check(self) -> None:
        """Fails when anybody has found something wrong so far."""
        if self.failures:
            raise Failure("\n".join(str(failure) or repr(failure) for failure in self.failures))

    def finish(self) -> int:
        """Ends it, and compares what every node holds with what was acknowledged, and what live readers were given with what
        is there. Returns how many messages there are."""
        self._stop.set()
        for thread in self._threads:
            thread.join(REQUEST_TIMEOUT_S + PATIENCE_S)
        self.check()
        clients = self.client_per_node()
        for client in clients:
            self._check_trimmed(client)
        total = 0
        for stream in self.streams:
            for client in clients:
                found = client.read(stream.name)
                stream.check(found, stream.acknowledged, client.addresses[0])
            total += len(found)
            for live in ("long-poll", "sse", "a worker"):
                seen = self.followed[f"{stream.name} by {live}"]
                if seen != found[: len(seen)] or not seen:
                    raise Failure(f"who followed {stream.name} by {live} was given something else, or nothing")
        return total


def _lines(start: int, end: int) -> bytes:
    return b"".join(b"%0*d\n" % (LINE_BYTES - 1, number) for number in range(start, end))


def events(body: bytes, offset: str) -> tuple[list[Message], str]:
    """The messages of an SSE answer, and the offset to go on from. What comes without a control event behind it does not
    count: the next answer has it again."""
    found, waiting = list[Message](), list[Message]()
    for event in body.decode().split("\n\n"):
        lines = event.split("\n")
        data = "".join(line.removeprefix("data:") for line in lines if line.startswith("data:"))
        if "event: data" in lines:
            waiting += messages(data.encode())
        elif "event: control" in lines:
            offset = json.loads(data)["streamNextOffset"]
            found, waiting = found + waiting, []
    return found, offset


def during(work: Callable[[], object], load: Load, step: str, has_crash: bool = False) -> None:
    """Does something under load. Fails when nothing was served meanwhile, or a node refused a request although none crashed."""
    load.tally.step = step
    work()
    load.check()
    counts = load.tally.counts[step]
    told = ", ".join(f"{outcome}: {count}" for outcome, count in counts.most_common())
    print(f"{step}: {told}", flush=True)
    if not counts["served"]:
        raise Failure(f"{step}: nothing was served")
    if not has_crash and counts.keys() - {"served", NODE_DOWN, CONNECTION_ENDED}:
        raise Failure(f"{step}: requests have failed")
