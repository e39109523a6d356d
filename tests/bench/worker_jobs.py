"""The jobs of workers.py. Each is one run of one side, on servers that stay for all runs."""

import itertools
import json
import math
import time
from argparse import Namespace
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from weir_kit import Failure, Process, wait_until

import peers
from reply_backend import CLIENT, command
from reply_figures import Figures, percentile_ms
from usage import wait_until_idle
from worker_sides import NatsEvents, Side, WeirEvents

# The backlog, which the lines `rebuild` and `processes` read.
STREAMS = 20_000
EVENTS = 10
# The default of Weir's workers. The other sides handle as many messages at once.
CONCURRENCY = 32
MAX_PROCESSES = 4
HANDLER_WAIT_MS = 50

APPENDS_PER_S = 100
# Each stream gets an append this often.
APPEND_INTERVAL_S = 2
FAILING_STREAM = 0
# An event that is not handled this long after the last append counts as never handled.
GRACE_S = 3
TIMEOUT_S = 1800


class Moment(NamedTuple):
    """When an event was sent or handled, in seconds of the monotonic clock."""

    stream: int
    number: int
    at: float


class Report(NamedTuple):
    """What a consumer has done."""

    began: float
    failures: int
    # What the client has sent to NATS.
    nats_messages: int
    handled: list[Moment]


class Consumer(NamedTuple):
    process: Process
    ready: Path
    report: Path

    def has_begun(self) -> bool:
        self.process.must_live()
        return self.ready.exists()

    def result(self) -> Report:
        wait_for_success(self.process)
        fields = json.loads(self.report.read_bytes())
        return Report(**fields | {"handled": [Moment(*each) for each in fields["handled"]]})


def wait_for_success(process: Process) -> None:
    wait_until(process.is_over, f"the end of {process.log.name}", TIMEOUT_S, poll_s=0.1)
    if process.child.returncode:
        raise Failure(f"{process.log.name} ended with {process.child.returncode}: {process.output_end()}")


def stop(consumers: Sequence[Consumer]) -> list[Report]:
    for consumer in consumers:
        consumer.process.must_live()
        consumer.process.child.terminate()
    return [consumer.result() for consumer in consumers]


def check_order(handled: Sequence[Moment]) -> None:
    """Fails unless each stream's events were handled from the first, once and in order."""
    expected: defaultdict[int, int] = defaultdict(int)
    for stream, number, _ in sorted(handled, key=lambda moment: moment.at):
        if number != expected[stream]:
            raise Failure(f"stream {stream} got its event {number} in place of {expected[stream]}")
        expected[stream] += 1


def delays(sent: Sequence[Moment], handled: Sequence[Moment]) -> list[float]:
    """From each append to the first call of its handler. An event that was never handled has an infinite delay."""
    first = {(stream, number): at for stream, number, at in reversed(handled)}
    return [first.get((stream, number), math.inf) - at for stream, number, at in sent]


def http_requests(operations: Counter[str]) -> int:
    """The metrics count each item of a bulk request as a read too. A worker reads only in that way."""
    return operations.total() - (operations["read"] if operations["bulk"] else 0)


class Jobs:
    def __init__(self, options: Namespace, server: WeirEvents | NatsEvents, home: Path) -> None:
        self._options = options
        self._server = server
        self._home = home
        self._streams = math.ceil(STREAMS * options.scale)
        self._rate = math.ceil(APPENDS_PER_S * options.scale)
        self._names = (f"run{number}" for number in itertools.count())
        self._text = home / "text"
        self._text.write_text("".join(page.read_text() for page in sorted((peers.ROOT / "src/docs").glob("*.md"))))

    def fill(self) -> None:
        self._write(prefix="backlog", streams=self._streams, events=EVENTS)

    def rebuild(self, side: Side) -> Figures:
        total = self._streams * EVENTS
        earlier = self._requests()
        with self._consumers(side, prefix="backlog", total=total) as [consumer]:
            report = consumer.result()
            requests = report.nats_messages or http_requests(self._requests() - earlier)
        check_order(report.handled)
        if len(report.handled) != total:
            raise Failure(f"{len(report.handled)} of {total} events were handled")
        return {"rebuild_s": report.handled[-1].at - report.began, "requests": requests}

    def delay(self, side: Side) -> Figures:
        alone = self._delays(side, failing_stream=None)
        beside = self._delays(side, failing_stream=FAILING_STREAM)
        return {
            f"{name}_p{percent}": percentile_ms(seconds, percent)
            for name, seconds in {"alone": alone, "beside": beside}.items()
            for percent in (50, 99)
        }

    def processes(self, side: Side) -> Figures:
        return {"one": self._events_per_second(side, 1), "four": self._events_per_second(side, MAX_PROCESSES)}

    def _delays(self, side: Side, failing_stream: int | None) -> list[float]:
        warm_up = self._options.warm_up
        prefix = next(self._names)
        streams = {"prefix": prefix, "streams": self._rate * APPEND_INTERVAL_S, "events": 1}
        sent_file = self._home / f"{prefix}.json"
        self._write(**streams)
        with self._consumers(side, prefix=prefix, failing_stream=failing_stream) as consumers:
            wait_until(consumers[0].has_begun, "the first event")
            self._write(**streams, rate=self._rate, seconds=warm_up + self._options.seconds, report=str(sent_file))
            time.sleep(GRACE_S)
            [report] = stop(consumers)
        if failing_stream is not None and not report.failures:
            raise Failure("the failing stream was never tried")
        sent = [Moment(*each) for each in json.loads(sent_file.read_bytes())][warm_up * self._rate :]
        return delays([each for each in sent if each.stream != FAILING_STREAM], report.handled)

    def _events_per_second(self, side: Side, processes: int) -> float:
        with self._consumers(side, processes, prefix="backlog", wait_ms=HANDLER_WAIT_MS) as consumers:
            wait_until(lambda: all(each.has_begun() for each in consumers), "each process to begin", TIMEOUT_S)
            time.sleep(self._options.warm_up)
            begin = time.monotonic()
            time.sleep(self._options.seconds)
            end = time.monotonic()
            handled = [moment for report in stop(consumers) for moment in report.handled]
        if len(handled) > (self._streams - processes * CONCURRENCY) * EVENTS:
            raise Failure("the backlog has run out: raise --scale, or lower --seconds")
        # One consumer of NATS hands out a subject's messages without waiting for the earlier ones.
        if side.kind != "consumer":
            check_order(handled)
        return len({(stream, number) for stream, number, at in handled if begin <= at < end}) / (end - begin)

    def _requests(self) -> Counter[str]:
        return self._server.requests() if isinstance(self._server, WeirEvents) else Counter()

    def _start(self, language: str, script: str, name: str, plan: dict[str, object]) -> Process:
        server = "weir" if isinstance(self._server, WeirEvents) else "nats"
        shared = {"server": server, "urls": self._server.urls, "concurrency": CONCURRENCY}
        return Process([*command(language, script, CLIENT), json.dumps(shared | plan)], self._home / name).start()

    def _write(self, **plan: object) -> None:
        plan |= {"text": str(self._text), "max_processes": MAX_PROCESSES}
        writer = self._start("node", "events", "log-events", plan)
        try:
            wait_for_success(writer)
        finally:
            writer.kill()

    @contextmanager
    def _consumers(self, side: Side, processes: int = 1, **job: object) -> Iterator[list[Consumer]]:
        """Starts processes that share a new subscription, or new consumers of NATS."""
        wait_until_idle(self._server)
        name = next(self._names)
        defaults = {"total": None, "failing_stream": None, "wait_ms": 0}
        shared = {**defaults, **job, "kind": side.kind, "name": name, "processes": processes}
        consumers = []
        with ExitStack() as started:
            for number in range(processes):
                ready, report = (self._home / f"{name}-{number}.{suffix}" for suffix in ("ready", "json"))
                plan = shared | {"process": number, "ready": str(ready), "report": str(report)}
                process = self._start(side.language, "consumer", f"log-{name}-{number}", plan)
                started.callback(process.kill)
                consumers.append(Consumer(process, ready, report))
            yield consumers
        if side.kind != "reads":
            self._server.forget(name)
