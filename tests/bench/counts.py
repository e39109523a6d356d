#!/usr/bin/env python3
"""Counts instructions, system calls and allocations per operation, and how they grow with the cluster. Needs valgrind."""

import argparse
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Process

import peers
from figures import say
from lines import APPEND, READ
from options import positive, program
from processes import Home
from side_by_side import bench
from weir_serve import WeirServe

CALLGRIND = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", "--collect-systime=yes"]
ALLOCATORS = re.compile(r"__rust_(alloc|alloc_zeroed|realloc)$")

# Per node of a cluster that grows. A node under callgrind keeps up with this, so it batches as the others do.
RATE = 50
SECONDS = 20

# Five streams of 20 tokens per second.
TOKEN_RATE = 100


class Line(NamedTuple):
    title: str
    nodes: int
    load: str
    operations: int
    # How many of the line's units one operation of the load is.
    units: int = 1


LINES = {
    "append": Line("An append of 256 B, one node", 1, APPEND.load, 20_000),
    "cluster-append": Line("The same, three nodes together", 3, APPEND.load, 10_000),
    # Each run first writes 8 MiB, and a checkpoint of them may fall into either. Many reads keep that error small.
    "read": Line("A read of 8 KiB, one node", 1, READ.load, 100_000),
    "token": Line("A token from append to SSE, three nodes together", 3, "tokens --streams 5 --size 64", 2_000),
    "catch-up": Line(
        "A MiB of catch-up, one node", 1, "catch-up --connections 4 --streams 4 --stream-bytes 4194304", 256, 4
    ),
}


def totals(dump: Path) -> Counter[str]:
    """Adds up a file of callgrind. It names each function once, and then refers to it by number."""
    counts: Counter[str] = Counter()
    names: dict[str, str] = {}
    events: list[str] = []
    called = ""
    for line in dump.read_text(errors="replace").splitlines():
        key, _, value = line.partition("=")
        if key in ("fn", "cfn"):
            number, _, name = value.partition(" ")
            called = names.setdefault(number, name)
        elif key == "calls" and ALLOCATORS.search(called):
            counts["allocations"] += int(value.split()[0])
        elif key == "calls" and called.startswith("clock_gettime"):
            # Only valgrind makes it a system call.
            counts["sysCount"] -= int(value.split()[0])
        elif line.startswith("events:"):
            events = line.split()[1:]
        elif line.startswith("totals:"):
            counts.update(dict(zip(events, map(int, line.split()[1:]), strict=False)))
    return counts


class Counted(WeirServe):
    """The last nodes run under callgrind."""

    def __init__(self, options: argparse.Namespace, home: Path, nodes: int, counted: int) -> None:
        super().__init__(options.weir, home, nodes, ["--groups", str(options.groups)] if options.groups else [])
        self.first_counted = nodes - counted

    def launch(self, process: Process) -> Process:
        if len(self.processes) >= self.first_counted:
            process.wrapper = [*CALLGRIND, f"--callgrind-out-file={self.home}/callgrind.%p"]
        return super().launch(process)

    def control(self, *args: str) -> None:
        pids = map(str, self.pids()[self.first_counted :])
        subprocess.run(["callgrind_control", *args, *pids], check=True, capture_output=True)

    def traffic(self) -> Counter[str]:
        """What the nodes have sent each other on the connections that are open."""
        ports = " or ".join(f"{end} = :{port - 1}" for port in self.ports for end in ("sport", "dport"))
        text = subprocess.run(["ss", "-tinH", ports], check=True, capture_output=True, text=True).stdout
        counts: Counter[str] = Counter()
        for name, count in re.findall(r"\b(data_segs_out|bytes_sent):(\d+)", text):
            counts[name] += int(count)
        return counts

    def count(self, work: Callable[[], object], keep: Path | None) -> Counter[str]:
        self.control("--zero")
        before = self.traffic()
        work()
        counts = self.traffic() - before
        self.control("--dump")
        self.check()
        for dump in self.home.glob("callgrind.*.*"):
            counts += totals(dump)
            if keep:
                keep.mkdir(parents=True, exist_ok=True)
                (keep / dump.name).write_bytes(dump.read_bytes())
            dump.unlink()
        return counts


def load(options: argparse.Namespace, server: Counted, arguments: str, count: int) -> None:
    work, *args = arguments.split()
    # Tokens are only measured by time.
    end = ["--duration", f"{count // TOKEN_RATE}s", "--warm-up", "0s"] if work == "tokens" else ["--count", count]
    run = bench(options, work, server, *args, *end, "--timeout", "120s")
    if run["errors"]:
        raise Failure(f"{arguments}: {run['errors']}")


def row(title: object, *figures: float) -> None:
    cells = (f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}" for figure in figures)
    print(f"| {title} | {' | '.join(cells)} |", flush=True)


def measure(options: argparse.Namespace, line: Line) -> None:
    with Home(options.directory) as home, Counted(options, home, line.nodes, line.nodes) as server:
        server.start().settle()
        server.control("--instr=on")
        few = line.operations // 5
        load(options, server, line.load, few)
        # The difference of two runs leaves out the creation of streams and connections.
        counts = server.count(lambda: load(options, server, line.load, few + line.operations), options.keep)
        counts -= server.count(lambda: load(options, server, line.load, few), None)
        row(line.title, *(counts[name] / line.operations / line.units for name in ("Ir", "sysCount", "allocations")))


def grow(options: argparse.Namespace, nodes: int) -> None:
    """Load and groups are spread evenly, so one node's instructions stand for those of each."""
    with Home(options.directory) as home, Counted(options, home, nodes, 1) as server:
        server.start().settle()
        server.control("--instr=on")
        appends = f"append --connections {4 * nodes} --streams {30 * nodes} --size 256 --rate {RATE * nodes}"
        load(options, server, appends, RATE * nodes * 3)
        busy = server.count(lambda: load(options, server, appends, RATE * nodes * SECONDS), None)
        time.sleep(10)
        idle = server.count(lambda: time.sleep(SECONDS), None)

    def per_node(counts: Counter[str], divisor: int) -> list[float]:
        return [counts["Ir"] / divisor, *(counts[name] / nodes / divisor for name in ("data_segs_out", "bytes_sent"))]

    row(nodes, *per_node(busy - idle, RATE * SECONDS), *per_node(idle, SECONDS))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("lines", nargs="*", metavar="LINE", help=f"{', '.join(LINES)} or growth; all when absent")
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--groups", type=positive, help="how many groups it has (default: that of weir serve)")
    add("--nodes", type=positive, nargs="+", default=[3, 6, 12], help="the sizes of growth (default: 3 6 12)")
    add("--keep", type=Path, metavar="DIR", help="keep callgrind's files there, for callgrind_annotate")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    names = options.lines or [*LINES, "growth"]
    if unknown := set(names) - {*LINES, "growth"}:
        parser.error(f"there is no line {', '.join(sorted(unknown))}")
    options.weir = options.weir or peers.weir()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    if lines := [LINES[name] for name in names if name in LINES]:
        print("| Operation | Instructions | System calls | Allocations |\n|---|---|---|---|")
        for line in lines:
            measure(options, line)
    if "growth" in names:
        print(
            "\n| Nodes | Per append: instructions | packets | bytes | Per idle node and second: instructions ", end=""
        )
        print("| packets | bytes |\n|---|---|---|---|---|---|---|")
        for nodes in options.nodes:
            grow(options, nodes)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        say(f"FAILED: {failure}")
        sys.exit(1)
