#!/usr/bin/env python3
"""Measures the pause of a split under load, and how evenly a cluster grows from 3 to 9 nodes."""

import argparse
import json
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Node, free_addresses, wait_until

import peers
from figures import say
from load import ROOT, Connection
from options import positive, program
from processes import Home
from usage import Usage
from weir_serve import WeirServe

MB = 1_000_000
PROBES = 24
PROBE_PAUSE_S = 0.02


class Cluster(WeirServe):
    def ask(self, *args: str) -> Any:
        command = [str(self.weir), "cluster", "--admin-url", self.url(self.ports[0] + 1), "--json", *args]
        return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    def bench(self, *args: object) -> list[str]:
        return [str(word) for word in (self.weir, "bench", *args, "--json", *(f"--url={url}" for url in self.urls[:3]))]

    def fill(self, streams: int, total_mb: int) -> None:
        command = self.bench("create", "--count", streams, "--size", total_mb * MB // streams)
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def join(self) -> None:
        index = len(self.processes)
        [addresses] = free_addresses(1)
        arguments = ["serve", "--data-dir", self.home / f"node-{index}", f"--join=127.0.0.1:{self.addresses[0].peer}"]
        node = Node(self.weir, arguments, self.home / f"log-{index}", addresses=addresses)
        self.launch(node).wait_for_port(addresses.admin)

    def disk_mb(self, node: int, group: str = "*") -> int:
        files = (self.home / f"node-{node}" / "groups").glob(f"{group}-*/streams.redb")
        return sum(file.stat().st_blocks * 512 for file in files) // MB

    def group_of(self, probe: "Probe") -> int:
        """The group whose log grows with a stream, in an otherwise idle cluster."""
        before = {group["id"]: group["applied"] for group in self.ask("groups")["groups"]}
        for _ in range(20):
            probe.append()
        grown = {group["id"]: group["applied"] - before[group["id"]] for group in self.ask("groups")["groups"]}
        return int(max(grown, key=grown.__getitem__))


class Probe(threading.Thread):
    """Appends to one stream, and keeps its longest wait."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        super().__init__()
        self.connection, self.path = Connection(cluster.ports[number % 3]), f"{ROOT}/probe-{number}"
        self.connection.ask("PUT", self.path)
        self.longest_s, self.done = 0.0, threading.Event()
        self.failure: Exception | None = None

    def append(self) -> None:
        self.connection.ask("POST", self.path, b"1")

    def run(self) -> None:
        try:
            while not self.done.wait(PROBE_PAUSE_S):
                begun = time.monotonic()
                self.append()
                self.longest_s = max(self.longest_s, time.monotonic() - begun)
        except (Failure, OSError) as failure:
            self.failure = failure


@contextmanager
def loaded(cluster: Cluster) -> Iterator[list[Probe]]:
    """About a thousand appends per second. Any error is a failure."""
    probes = [Probe(cluster, number) for number in range(PROBES)]
    for probe in probes:
        probe.start()
    try:
        yield probes
    finally:
        for probe in probes:
            probe.done.set()
            probe.join()
    if failure := next((probe.failure for probe in probes if probe.failure), None):
        raise Failure(f"an append failed: {failure}")


def pause(options: argparse.Namespace, streams: int) -> str:
    with Home(options.directory) as home, Cluster(options.weir, home, 3, ["--groups", "1"]) as cluster:
        cluster.start().fill(streams, options.total_mb)
        time.sleep(10)
        before_mb = cluster.disk_mb(0)
        with Usage(cluster) as usage, loaded(cluster) as probes:
            time.sleep(10)
            usual_s, begun = max(probe.longest_s for probe in probes), time.monotonic()
            for probe in probes:
                probe.longest_s = 0
            cluster.ask("split", "1", "--wait")
            split_s, longest = time.monotonic() - begun, {probe: probe.longest_s for probe in probes}
            wait_until(lambda: cluster.disk_mb(0, "1") < 0.6 * before_mb, "the parent's space", 600, 1)
            return_s = time.monotonic() - begun - split_s
        leaving = {probe for probe in probes if cluster.group_of(probe) == 2}
        left_s, stayed_s = (max(longest[probe] for probe in some) for some in (leaving, set(probes) - leaving))
        return (
            f"{left_s:.2f} s for those that leave, {stayed_s:.2f} s for the others, {usual_s:.2f} s before; "
            f"the split takes {split_s:.0f} s and at most {usage.peak_bytes >> 20} MiB per node; "
            f"{return_s:.0f} s later the parent has {cluster.disk_mb(0, '1')} of {before_mb} MB"
        )


def growth(options: argparse.Namespace) -> str:
    with Home(options.directory) as home, Cluster(options.weir, home, 3) as cluster:
        cluster.start().fill(30_000, options.total_mb // 4)
        with loaded(cluster) as probes:
            begun = time.monotonic()
            for _ in range(6):
                cluster.join()
            wait_until(lambda: len(cluster.ask("nodes")["nodes"]) == 9, "nine nodes")
            wait_until(lambda: cluster.ask("status")["settled"], "a settled cluster", 1800, 2)
            seconds = time.monotonic() - begun
        # The last parents return their space.
        time.sleep(30)
        sizes, status = [cluster.disk_mb(node) for node in range(9)], cluster.ask("status")
        return (
            f"{status['groups']} groups after {seconds:.0f} s; the fullest node has {max(sizes) * 9 / sum(sizes):.2f} "
            f"times the mean; longest append {max(probe.longest_s for probe in probes):.2f} s; "
            f"{len(status['warnings'])} warnings"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--streams", type=positive, nargs="*", default=[10_000, 100_000, 1_000_000], help="one split for each number")
    add("--total-mb", type=positive, default=2000, help="the size of the group that is split (default: %(default)s)")
    add("--no-growth", action="store_true", help="leave out the growth to nine nodes")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    options.weir = options.weir or peers.weir()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    print("| Figure | Result |\n|---|---|")
    for streams in options.streams:
        print(f"| Longest append while {streams:,} streams are split | {pause(options, streams)} |", flush=True)
    if not options.no_growth:
        print(f"| From 3 to 9 nodes | {growth(options)} |")


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        say(f"FAILED: {failure}")
        sys.exit(1)
