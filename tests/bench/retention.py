#!/usr/bin/env python3
"""Measures whether disk space returns: on an empty node, after deletes, and under writes to streams with a retention."""

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import peers
from figures import say
from load import ROOT, Connection
from processes import Home, resident_bytes
from servers import WeirCluster, WeirDev, data_bytes

MB = 1_000_000
STREAMS = 100
WRITERS = 6
NODES = range(1, WeirCluster.COUNT + 1)
# The default of `weir serve`; `weir dev` has fewer.
GROUPS = ("--groups", 16)
BINARY = "application/octet-stream"


@dataclass
class Figure:
    """A result, and the most that it may be."""

    name: str
    value: float
    limit: float
    unit: str


@dataclass
class Phase:
    """Measurements during a phase of writes. Disk and memory are those of the largest node, averaged over time."""

    disk_mb: float
    memory_mb: float
    p99_ms: float


def disk_mb(cluster: WeirCluster, folder: str = "") -> float:
    """The disk space that the largest node takes."""
    return max(data_bytes(cluster.home / "data" / f"node-{node}" / folder) for node in NODES) / MB


@contextmanager
def cluster_with_streams(options: argparse.Namespace, headers: dict[str, int]) -> Iterator[WeirCluster]:
    """Three nodes with empty streams, which are created with these headers."""
    with Home(options.directory) as home, WeirCluster(options.weir, home, GROUPS, options.port) as cluster:
        connection = Connection(cluster.start().client_port(1))
        for stream in range(STREAMS):
            connection.ask("PUT", f"{ROOT}/s{stream}", content_type=BINARY, headers=headers)
        yield cluster


def write(cluster: WeirCluster, options: argparse.Namespace, total_mb: float) -> Phase:
    """Appends to all streams in turn, through all nodes."""
    size = options.append_bytes
    count = max(STREAMS, int(total_mb * MB / size))
    begun = time.monotonic()

    def writer(first: int) -> list[float]:
        connection = Connection(cluster.client_port(NODES[first % len(NODES)]))
        latencies = []
        for number in range(first, count, WRITERS):
            # The limits assume that the data takes its full size on disk.
            body = os.urandom(size)
            time.sleep(max(0, begun + number * size / (options.rate * MB) - time.monotonic()))
            sent = time.monotonic()
            connection.ask("POST", f"{ROOT}/s{number % STREAMS}", body, BINARY)
            latencies.append(time.monotonic() - sent)
        return latencies

    disk, memory = [], []
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(writer, first) for first in range(WRITERS)]
        while True:
            disk.append(disk_mb(cluster))
            memory.append(max(resident_bytes(cluster.process.node_pid(node)) for node in NODES) / MB)
            if not wait(writers, timeout=0.5).not_done:
                break
    latencies = [latency for each in writers for latency in each.result()]
    phase = Phase(statistics.mean(disk), statistics.mean(memory), statistics.quantiles(latencies, n=100)[-1] * 1000)
    say(
        f"{total_mb:,.0f} MB in {time.monotonic() - begun:.0f} s: disk {phase.disk_mb:,.0f} MB "
        f"(journal {disk_mb(cluster, 'journal'):,.0f}), memory {phase.memory_mb:,.0f} MB, p99 {phase.p99_ms:.1f} ms"
    )
    return phase


def empty(options: argparse.Namespace) -> list[Figure]:
    """The disk space of an empty `weir dev`"""
    with Home(options.directory) as home, WeirDev(options.weir, home, port=options.port) as server:
        server.start()
        # The journal prepares its segments in the background.
        time.sleep(3)
        return [Figure("An empty `weir dev`", data_bytes(home / "data") / MB, 50, "MB")]


def delete(options: argparse.Namespace) -> list[Figure]:
    """The disk space of a node, five minutes after deleting 90 % of 3 GB"""
    with cluster_with_streams(options, {}) as cluster:
        write(cluster, options, 3000 * options.scale)
        connection = Connection(cluster.client_port(1))
        for stream in range(STREAMS // 10, STREAMS):
            connection.ask("DELETE", f"{ROOT}/s{stream}")
        for tenth in range(10):
            journal_mb = disk_mb(cluster, "journal")
            say(f"after {options.wait * tenth / 10:.0f} s: disk {disk_mb(cluster):,.0f} MB (journal {journal_mb:,.0f})")
            time.sleep(options.wait / 10)
        return [Figure(f"A node, {options.wait:.0f} s after the deletes", disk_mb(cluster), 1000, "MB")]


def steady(options: argparse.Namespace) -> list[Figure]:
    """The last tenth against the third, of 10 GB written through streams that retain 200 MB in all"""
    retained_bytes = int(200 * MB * options.scale / STREAMS)
    with cluster_with_streams(options, {"Weir-Retain-Bytes": retained_bytes}) as cluster:
        tenths = [write(cluster, options, 1000 * options.scale) for _ in range(10)]
    third, last = tenths[2], tenths[-1]
    return [
        Figure("Disk in the last tenth", last.disk_mb, 1.2 * third.disk_mb, "MB"),
        Figure("Memory in the last tenth", last.memory_mb, 1.2 * third.memory_mb, "MB"),
        Figure("p99 in the last tenth", last.p99_ms, 1.2 * third.p99_ms, "ms"),
    ]


LINES: dict[str, Callable[[argparse.Namespace], list[Figure]]] = {"empty": empty, "delete": delete, "steady": steady}


def parse_options() -> argparse.Namespace:
    lines = "\n".join(f"  {name:<8} {work.__doc__}" for name, work in LINES.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"lines:\n{lines}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("lines", nargs="*", metavar="LINE", help="what to measure; everything when absent")
    parser.add_argument("--scale", type=float, default=1, help="factor for the data; the limits are meant for 1")
    parser.add_argument("--rate", type=float, default=25, help="most MB written per second (default: 25)")
    parser.add_argument("--append-bytes", type=int, default=100_000, help="size of an append (default: 100000)")
    parser.add_argument("--wait", type=float, default=300, help="seconds to wait after the deletes (default: 300)")
    parser.add_argument("--port", type=int, help="the first node's client port (default: a free one)")
    parser.add_argument("--weir", type=Path, help="the program; built from this checkout when absent")
    parser.add_argument("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    if unknown := [line for line in options.lines if line not in LINES]:
        parser.error(f"there is no line {', '.join(unknown)}")
    if min(options.scale, options.rate, options.append_bytes, options.wait) <= 0:
        parser.error("--scale, --rate, --append-bytes and --wait must be positive")
    options.weir = (options.weir or peers.weir()).resolve()
    return options


def main() -> int:
    options = parse_options()
    failed = False
    print("| Figure | Measured | Limit |\n|---|---|---|", flush=True)
    for name in options.lines or LINES:
        try:
            figures = LINES[name](options)
        except (Failure, OSError) as failure:
            say(f"{name}: FAILED: {failure}")
            failed = True
            continue
        for figure in figures:
            print(
                f"| {figure.name} | {figure.value:,.0f} {figure.unit} | {figure.limit:,.0f} {figure.unit} |", flush=True
            )
            if figure.value > figure.limit:
                say(f"{name}: FAILED: the figure is over its limit")
                failed = True
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
