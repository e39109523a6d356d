#!/usr/bin/env python3
"""Measures running replies on nodes that hold far more than their memory, on modelled cloud disks. README.md has the method."""

import argparse
import signal
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import GP3, Failure

from cloud_cluster import CloudCluster, Fill, Layout, cloud_cluster, kept_fill
from figures import number, print_header, print_row, say, with_multiples
from large_replicas import GIB, MIB, Side, parse_with_sides
from options import positive
from processes import Home, cpu_seconds
from reply_data import TOKEN_BYTES, TOKENS_PER_REPLY, TTL
from running_replies import BATCHES_PER_REPLY, TICK_S, TOKENS_PER_BATCH, RunningReplies
from side_by_side import turns
from stored_replies import store
from usage import machine_cpu_seconds

WARM_UP_S = 20
REPLY_S = BATCHES_PER_REPLY * TICK_S
# A low estimate of how many replies a node stores per second while its disk has no limits.
STORED_PER_S = 800

Figures = dict[str, float]


def store_expiring(cluster: CloudCluster, replies: int, seconds: int) -> None:
    """Stores replies that expire as fast as a load of this many begins new ones. Returns when the first is due."""
    rate = replies / REPLY_S
    count = round(rate * seconds)
    first = time.time() + 5 + count * len(cluster.nodes) / STORED_PER_S
    deadlines = (time.gmtime(first + place / rate) for place in range(count))
    store(cluster.ports, [{"Stream-Expires-At": time.strftime("%Y-%m-%dT%H:%M:%SZ", at)} for at in deadlines])
    if time.time() > first:
        raise Failure("storing the replies that expire took too long")
    time.sleep(first - time.time())


def time_start(cluster: CloudCluster) -> float:
    """How long the last node takes to become ready after a kill, with cold caches."""
    node = cluster.nodes[-1]
    node.kill()
    cluster.disks[-1].drop_caches()
    began = time.monotonic()
    node.start()
    node.wait_until_ready()
    return time.monotonic() - began


def measure(cluster: CloudCluster, fill: Fill, replies: int, seconds: int, iops: int) -> Figures:
    # A reply takes about one operation per second, so no more than that can have run the day before.
    store_expiring(cluster, min(replies, iops), WARM_UP_S + seconds)
    cluster.slow_down(replace(GP3, operations_per_s=iops))
    with RunningReplies(cluster.ports, replies, fill.names) as load:
        time.sleep(WARM_UP_S)
        start = time.monotonic()
        cpu_s = machine_cpu_seconds()
        nodes_cpu_s = [cpu_seconds(node.pid) for node in cluster.nodes]
        before = [disk.counts() for disk in cluster.disks]
        time.sleep(seconds)
        end = time.monotonic()
        cpu_s = machine_cpu_seconds() - cpu_s
        node_cpu_s = max(cpu_seconds(node.pid) - was for node, was in zip(cluster.nodes, nodes_cpu_s, strict=True))
        counts = [disk.counts().since(earlier) for disk, earlier in zip(cluster.disks, before, strict=True)]
    busiest = max(counts, key=lambda each: each.reads + each.writes)
    tokens = load.appends.count(start, end) * TOKENS_PER_BATCH
    refused = load.refused_creates.count(start, end)
    return {
        "Tokens stored per second": tokens / seconds,
        "A batch's p50, ms": load.appends.percentile(50, start, end) * 1000,
        "A batch's p99, ms": load.appends.percentile(99, start, end) * 1000,
        "A create's p99, ms": load.creates.percentile(99, start, end) * 1000,
        "A reload's p99, ms": load.reloads.percentile(99, start, end) * 1000,
        "Creates that were refused, per second": refused / seconds,
        "A refusal's p99, ms": load.refused_creates.percentile(99, start, end) * 1000 if refused else 0,
        "Replies that were cut off": len(load.refusals),
        "Disk operations per second": (busiest.reads + busiest.writes) / seconds,
        "Of those, reads": busiest.reads / seconds,
        "Bytes written per byte": busiest.written_bytes / (tokens * TOKEN_BYTES),
        "The node's CPU time, cores": node_cpu_s / seconds,
        "Busy cores": cpu_s / seconds,
        "A start after a kill, s": time_start(cluster),
    }


def run(options: argparse.Namespace, side: Side, replies: int) -> Figures:
    directory = options.fills / f"{side.name}-{options.stored}-replies-on-{options.nodes}"
    fill = kept_fill(side.weir, directory, Layout(options.nodes), lambda ports: store(ports, [TTL] * options.stored))
    capacity = 8 * GIB + 3 * options.stored * TOKENS_PER_REPLY * TOKEN_BYTES
    with (
        Home(options.directory) as home,
        cloud_cluster(side.weir, home, fill, capacity, options.memory_mib * MIB) as cluster,
    ):
        return measure(cluster, fill, replies, options.seconds, options.iops)


def compare(options: argparse.Namespace, replies: int) -> None:
    """Prints the rows of a load, with the median of each side's runs."""
    sides = {side.name: side for side in options.weir}
    rows: dict[str, dict[str, list[float]]] = defaultdict(lambda: {name: [] for name in sides})
    for name in turns(list(sides), options.runs):
        say(f"{replies} replies: {name}")
        for title, value in run(options, sides[name], replies).items():
            say(f"  {title}: {number(value)}")
            rows[title][name].append(value)
    for title, row in rows.items():
        medians = [statistics.median(values) for values in row.values()]
        print_row(str(replies), title, *with_multiples(medians))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("loads", nargs="+", type=positive, metavar="REPLIES", help="how many replies run at once")
    add("--nodes", type=int, choices=(1, 3), default=1, help="the size of the cluster (default: %(default)s)")
    add("--stored", type=positive, default=150_000, help="replies that the nodes hold (default: %(default)s)")
    add("--runs", type=positive, default=3, help="runs per side (default: %(default)s)")
    add("--seconds", type=positive, default=64, help="the length of a run (default: %(default)s)")
    add("--iops", type=positive, default=GP3.operations_per_s, help="of each disk (default: %(default)s)")
    add("--memory-mib", type=positive, default=512, help="each node's limit (default: %(default)s)")
    add("--fills", type=Path, help="a directory that keeps filled clusters for later runs, by the sides' names")
    add("--directory", type=Path, help="where the disks' data is kept (default: the system's)")
    return parse_with_sides(parser)


def main() -> None:
    options = parse_options()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda code, _: sys.exit(128 + code))
    print_header("Replies", "Figure", *(side.name for side in options.weir))
    with Home(options.directory) as scratch:
        options.fills = options.fills or scratch
        for replies in options.loads:
            compare(options, replies)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"FAILED: {failure}")
