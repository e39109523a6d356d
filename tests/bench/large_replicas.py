#!/usr/bin/env python3
"""Measures how large replicas catch up, are rebuilt and are split, on modelled cloud disks. README.md has the method."""

import argparse
import re
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import GP3, Failure, attempts

import peers
from cloud_cluster import CatchUp, CloudCluster, Fill, Layout, cloud_cluster, kept_fill
from figures import print_header, print_row, say, with_multiples
from options import positive, program
from processes import Home
from reply_data import TOKEN_BYTES, TOKENS_PER_REPLY, TTL
from running_replies import RunningReplies
from side_by_side import turns
from stored_replies import lifetimes_for, store
from usage import machine_cpu_seconds

MIB = 1 << 20
GIB = 1 << 30

# Sizes of payload. The kept fill lacks the part that a node misses, so that one fill serves two lines.
STORE_BYTES = 4 * GIB
MISSED_BYTES = GIB
SMALL_REPLIES = 400_000
SMALL_REPLY_TOKENS = 10
RUNNING_REPLIES = 300

MAX_RECEIVED_PER_MISSED = 1.5
MIN_BANDWIDTH_SHARE = 0.5
MAX_P99_RATIO = 2
MAX_SPLIT_WAIT_S = 1

# The clients and the status use the other nodes.
VICTIM = 2
POLL_S = 0.5
# A node that has installed a snapshot may fall behind again at once.
STEADY_S = 5


class Side(NamedTuple):
    name: str
    weir: Path


class Figure(NamedTuple):
    name: str
    value: str
    bar: str = ""
    is_met: bool = True
    # For a duration whose medians are compared.
    seconds: float | None = None


class Period(NamedTuple):
    """In monotonic time."""

    start: float
    end: float
    is_finished: bool = True

    @property
    def seconds(self) -> float:
        return self.end - self.start

    def __str__(self) -> str:
        return f"{self.seconds:.1f} s" if self.is_finished else f"not within {self.seconds:.0f} s"


def pause(seconds: float) -> Period:
    start = time.monotonic()
    time.sleep(seconds)
    return Period(start, time.monotonic())


def time_until(is_so: Callable[[], bool], patience_s: float) -> Period:
    """The time until a condition becomes true and stays so. Running out of patience is a result, and no error."""
    start = time.monotonic()
    since = None
    for _ in attempts(patience_s + STEADY_S, POLL_S):
        if not is_so():
            since = None
        elif since is None:
            since = time.monotonic()
        elif time.monotonic() - since >= STEADY_S:
            return Period(start, since)
    return Period(start, time.monotonic(), is_finished=False)


def milliseconds(seconds: float) -> str:
    return f"{seconds * 1000:,.0f} ms"


def mebibytes(count: float) -> str:
    return f"{count / MIB:,.0f} MiB"


class Run:
    """One line on one side."""

    def __init__(self, options: argparse.Namespace, side: Side, line: str) -> None:
        self.options = options
        self.side = side
        self.line = line
        self.store_bytes = round(STORE_BYTES * options.scale)
        self.missed_bytes = round(MISSED_BYTES * options.scale)
        # What says whether the figures can be trusted.
        self.checks: list[Figure] = []

    def ordinary_fill(self) -> Fill:
        lifetimes = lifetimes_for(self.store_bytes - self.missed_bytes)
        directory = self.options.fills / f"{self.side.name}-{len(lifetimes)}-replies"
        return kept_fill(self.side.weir, directory, Layout(3), lambda ports: store(ports, lifetimes))

    def small_fill(self) -> Fill:
        lifetimes = [TTL] * round(SMALL_REPLIES * self.options.scale)
        directory = self.options.fills / f"{self.side.name}-{len(lifetimes)}-small-replies"
        layout = Layout(3, ["--groups=1"])
        return kept_fill(self.side.weir, directory, layout, lambda ports: store(ports, lifetimes, SMALL_REPLY_TOKENS))

    @contextmanager
    def cluster(self, fill: Fill) -> Iterator[CloudCluster]:
        # Room for a second copy of each store, and for a long log.
        capacity = 4 * GIB + 4 * self.store_bytes
        with Home(self.options.directory) as home:
            try:
                with cloud_cluster(self.side.weir, home, fill, capacity, self.options.memory_mib * MIB) as cluster:
                    yield cluster
            finally:
                self._keep_logs(home)

    @contextmanager
    def loaded(self, cluster: CloudCluster, ports: list[int], fill: Fill) -> Iterator[RunningReplies]:
        """Limits the disks, and runs the load. The block begins after a warm-up."""
        cluster.slow_down()
        say("  the load begins")
        with RunningReplies(ports, RUNNING_REPLIES, fill.names) as load:
            pause(self.options.seconds / 3)
            yield load
        self.checks.append(Figure("Replies that were refused", str(len(load.refusals)), "none", not load.refusals))

    def time_event(self, cluster: CloudCluster, is_over: Callable[[], bool]) -> Period:
        """Times an event that has just begun, and notes whether the machine has kept up with the model."""
        began = time.monotonic()
        cpu_s = machine_cpu_seconds()
        before = [disk.counts() for disk in cluster.disks]
        period = time_until(is_over, self.options.patience)
        seconds = time.monotonic() - began
        cores = (machine_cpu_seconds() - cpu_s) / seconds
        counts = [disk.counts().since(earlier) for disk, earlier in zip(cluster.disks, before, strict=True)]
        operations = [each.reads + each.writes for each in counts]
        rates = [(each.read_bytes + each.written_bytes) / seconds / 1e6 for each in counts]
        late = sum(each.late_operations for each in counts) / max(1, sum(operations))
        self.checks += [
            Figure("Each disk's operations per second", ", ".join(f"{count / seconds:.0f}" for count in operations)),
            Figure("Each disk's MB per second", ", ".join(f"{rate:.0f}" for rate in rates)),
            Figure("Busy cores; late operations", f"{cores:.1f}; {late:.1%}"),
        ]
        return period

    def time_return(self, cluster: CloudCluster) -> Period:
        """Starts the victim, and times it until it has caught up."""
        catch_up = CatchUp(cluster, VICTIM)
        cluster.nodes[VICTIM].start()
        return self.time_event(cluster, lambda: catch_up.is_done(time.monotonic()))

    def _keep_logs(self, home: Path) -> None:
        if self.options.logs:
            directory = self.options.logs / f"{self.line}-{self.side.name}"
            directory.mkdir(parents=True, exist_ok=True)
            for log in home.glob("log-?"):
                shutil.copy(log, directory)


def absence(run: Run) -> list[Figure]:
    fill = run.ordinary_fill()
    with run.cluster(fill) as cluster:
        survivors = cluster.ports[:VICTIM]
        cluster.kill(VICTIM)
        say("  storing what the node misses")
        store(survivors, lifetimes_for(run.missed_bytes))
        with run.loaded(cluster, survivors, fill) as load:
            before = cluster.links.received_bytes(VICTIM)
            catching_up = run.time_return(cluster)
            received = cluster.links.received_bytes(VICTIM) - before
    most = MAX_RECEIVED_PER_MISSED * run.missed_bytes
    is_met = catching_up.is_finished and received <= most
    return [
        Figure("Received", mebibytes(received), f"at most {mebibytes(most)}", is_met),
        Figure("Caught up after", str(catching_up)),
        Figure("Appends' p99 meanwhile", milliseconds(load.appends.percentile(99, catching_up.start, catching_up.end))),
    ]


def rebuild(run: Run) -> list[Figure]:
    fill = run.ordinary_fill()
    with run.cluster(fill) as cluster:
        say("  storing the rest")
        store(cluster.ports, lifetimes_for(run.missed_bytes))
        with run.loaded(cluster, cluster.ports[:VICTIM], fill) as load:
            healthy = pause(run.options.seconds)
            cluster.kill(VICTIM)
            lost = cluster.store_bytes(VICTIM)
            cluster.empty_disk(VICTIM)
            # The appends that the election has held up must not count.
            pause(STEADY_S)
            down = pause(run.options.seconds / 2)
            before = cluster.links.received_bytes(VICTIM)
            copy = run.time_return(cluster)
            received = cluster.links.received_bytes(VICTIM) - before
            rebuilt = cluster.store_bytes(VICTIM)
    # What was written twice does not count, and neither does space that only one of the two sets of stores takes.
    share = min(rebuilt, lost) / copy.seconds / GP3.bytes_per_s
    share_text = f"{share:.0%}" if copy.is_finished else "unfinished"
    is_fast = copy.is_finished and share >= MIN_BANDWIDTH_SHARE
    healthy_s, down_s, copy_s = (load.appends.percentile(99, each.start, each.end) for each in (healthy, down, copy))
    ratio = copy_s / healthy_s
    return [
        Figure("Share of the disk's bandwidth", share_text, f"at least {MIN_BANDWIDTH_SHARE:.0%}", is_fast),
        Figure("Appends' p99, as a multiple", f"{ratio:.2f}", f"at most {MAX_P99_RATIO}", ratio <= MAX_P99_RATIO),
        Figure("Rebuilt after", str(copy), seconds=copy.seconds if copy.is_finished else None),
        Figure("Payload; received", "; ".join(map(mebibytes, (run.store_bytes, received)))),
        Figure("Lost stores; rebuilt stores", "; ".join(map(mebibytes, (lost, rebuilt)))),
        Figure("p99 when healthy; node down; rebuilding", "; ".join(map(milliseconds, (healthy_s, down_s, copy_s)))),
    ]


def split(run: Run) -> list[Figure]:
    def is_split() -> bool:
        status = cluster.status()
        return bool(status["groups"] == 2 and status["settled"])

    fill = run.small_fill()
    with run.cluster(fill) as cluster, run.loaded(cluster, cluster.ports, fill) as load:
        before = pause(run.options.seconds / 2)
        cluster.nodes[0].require("cluster", "split", "1")
        splitting = run.time_event(cluster, is_split)
        # The old group now frees the streams that have moved.
        after = pause(run.options.seconds / 2)
    longest_s = load.appends.percentile(100, before.end, after.end)
    is_met = splitting.is_finished and longest_s <= MAX_SPLIT_WAIT_S
    return [
        Figure("Longest wait of an append", milliseconds(longest_s), f"at most {MAX_SPLIT_WAIT_S} s", is_met),
        Figure("The same, before the split", milliseconds(load.appends.percentile(100, before.start, before.end))),
        Figure("The same, once it was over", milliseconds(load.appends.percentile(100, splitting.end, after.end))),
        Figure("Split after", str(splitting)),
    ]


LINES = {"absence": absence, "rebuild": rebuild, "split": split}


def measure(options: argparse.Namespace, line: str) -> bool:
    """Prints the rows of a line, with a value for each run. Returns whether the first side has met all bars."""
    sides = {side.name: side for side in options.weir}
    rows: dict[tuple[str, str], dict[str, list[Figure]]] = {}
    for name in turns(list(sides), options.runs):
        say(f"{line}: {name}")
        run = Run(options, sides[name], line)
        for figure in [*LINES[line](run), *run.checks]:
            say(f"  {figure.name}: {figure.value}")
            rows.setdefault((figure.name, figure.bar), {side: [] for side in sides})[name].append(figure)
    for (title, bar), row in rows.items():
        cells = [
            " / ".join(each.value + ("" if each.is_met else " (missed)") for each in runs) for runs in row.values()
        ]
        print_row(f"`{line}`", title, bar, *cells)
        if all(each.seconds for runs in row.values() for each in runs):
            medians = [statistics.median(each.seconds or 0 for each in runs) for runs in row.values()]
            print_row(f"`{line}`", "The median of that, s", "", *with_multiples(medians))
    return all(figure.is_met for row in rows.values() for figure in row[options.weir[0].name])


def parse_side(text: str) -> Side:
    match = re.fullmatch(r"(?:([\w.-]+)=)?(.+)", text)
    if not match:
        raise argparse.ArgumentTypeError(f"{text} is not [NAME=]PROGRAM")
    return Side(match[1] or "weir", program(match[2]))


def parse_with_sides(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Adds the options that name builds, and parses all. The result's `weir` has the sides, with the baseline last."""
    weir_help = "a build; repeat it for more sides (default: this checkout)"
    parser.add_argument("--weir", type=parse_side, action="append", metavar="[NAME=]PROGRAM", help=weir_help)
    parser.add_argument("--baseline", type=program, metavar="PROGRAM", help="another build of Weir, as a further side")
    options = parser.parse_args()
    options.weir = options.weir or [Side("weir", peers.weir())]
    if options.baseline:
        options.weir.append(Side("baseline", options.baseline))
    if len({side.name for side in options.weir}) < len(options.weir):
        parser.error("two sides have the same name: use --weir NAME=PROGRAM")
    return options


def parse_scale(text: str) -> float:
    if not 0.001 <= float(text) <= 100:
        raise argparse.ArgumentTypeError("must be from 0.001 to 100")
    return float(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("lines", nargs="*", metavar="LINE", help=f"by default all: {', '.join(LINES)}")
    size = parser.add_mutually_exclusive_group().add_argument
    size("--scale", type=parse_scale, default=1, help="a factor for the amounts of data (default: %(default)s)")
    size("--stored", type=positive, metavar="REPLIES", help="the scale at which a rebuilt node has so many replies")
    add("--runs", type=positive, default=1, help="runs per side (default: %(default)s)")
    add("--seconds", type=positive, default=60, help="how long the usual p99 is measured (default: %(default)s)")
    add("--patience", type=positive, default=600, help="the most seconds for an event (default: %(default)s)")
    add("--memory-mib", type=positive, default=512, help="each node's limit (default: %(default)s)")
    add("--fills", type=Path, help="a directory that keeps filled clusters for later runs, by the sides' names")
    add("--directory", type=Path, help="where the disks' data is kept (default: the system's)")
    add("--logs", type=Path, help="a directory in which to keep the nodes' logs")
    options = parse_with_sides(parser)
    if unknown := [line for line in options.lines if line not in LINES]:
        parser.error(f"there is no line {', '.join(unknown)}")
    if options.stored:
        options.scale = options.stored * TOKENS_PER_REPLY * TOKEN_BYTES / STORE_BYTES
    return options


def main() -> None:
    options = parse_options()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    print_header("Line", "Figure", "Bar", *(side.name for side in options.weir))
    with Home(options.directory) as scratch:
        options.fills = options.fills or scratch
        missed = [line for line in options.lines or LINES if not measure(options, line)]
    if missed:
        raise Failure(f"{options.weir[0].name} has missed a bar of {', '.join(missed)}")


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"FAILED: {failure}")
