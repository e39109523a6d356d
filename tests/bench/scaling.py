"""The lines of clusters of Weir alone: how steady the latency is, and what more nodes add."""

import statistics
from argparse import Namespace
from contextlib import ExitStack

from weir_kit import Failure

import sides
from cgroup import CpuCgroup
from figures import Figure, Run, errors, median, p99_ms, show_run, throughput
from lines import CLUSTER_APPEND
from processes import Home
from side_by_side import bench, turns
from usage import measure
from weir_serve import WeirServe

WINDOWS = 14
WINDOW_SECONDS = 4

SIZES = [3, 6, 12]
# Twelve nodes and the load generator fit into two cores.
CORES_PER_NODE = 0.12
CONNECTIONS_PER_NODE = 64


def require_no_errors(runs: list[Run]) -> None:
    if errors(runs):
        raise Failure(f"appends have failed: {errors(runs)}")


def windows(options: Namespace) -> Figure:
    """Three new nodes, 256 B appends: the worst p99 of 14 windows of 4 s, beside their median"""
    work, *args = CLUSTER_APPEND.load.split()
    args += ["--prefix", "windows", "--duration", f"{WINDOW_SECONDS}s", "--warm-up", "0s"]
    clusters: list[list[float]] = []
    for _ in range(options.runs):
        with sides.running(options, CLUSTER_APPEND, ["weir"]) as servers:
            runs = [bench(options, work, servers["weir"], *args) for _ in range(WINDOWS)]
        for run in runs:
            show_run("weir", run)
        require_no_errors(runs)
        clusters.append([p99_ms(run) for run in runs])
    ratio = statistics.median(max(p99s) / statistics.median(p99s) for p99s in clusters)
    return Figure("windows", "times the median p99", ratio, "1.3", met=ratio <= 1.3, more={"p99_ms": clusters})


def with_quotas(options: Namespace, nodes: int) -> Run:
    with ExitStack() as stack:
        server = WeirServe(options.weir, stack.enter_context(Home(options.directory)), nodes)
        cgroups = []
        for _ in range(nodes):
            cgroups.append(CpuCgroup(CORES_PER_NODE))
            stack.callback(cgroups[-1].remove)
        stack.callback(server.kill)
        server.start(cgroups).settle()
        load = f"append --connections {CONNECTIONS_PER_NODE * nodes} --streams {100 * nodes} --size 256"
        run = measure(options, server, load)
        server.check()
    show_run(f"{nodes} nodes", run)
    return run


def nodes(options: Namespace) -> Figure:
    """3, 6 and 12 nodes with 0.12 of a core each, 256 B appends: appends per node with 12, beside 3"""
    runs: dict[str, list[Run]] = {str(size): [] for size in SIZES}
    for size in turns(list(runs), options.runs):
        runs[size].append(with_quotas(options, int(size)))
        require_no_errors(runs[size])
    per_node = [median(runs[str(size)], throughput) / size for size in SIZES]
    ratio = per_node[-1] / per_node[0]
    return Figure("nodes", "of the appends per node with 3", ratio, "0.85", met=ratio >= 0.85, more={"runs": runs})
