"""The workloads, and the lines that compare sides on them. Lines with the same workload share their runs."""

from collections.abc import Callable
from typing import NamedTuple

from figures import Run, mib_per_second, p99_ms, server_us, throughput


class Workload(NamedTuple):
    title: str
    # The arguments of `weir bench`.
    load: str
    unit: str
    pick: Callable[[Run], float] = throughput
    nodes: int = 1
    at_follower: bool = False

    def heading(self) -> str:
        return f"{'Three nodes' if self.nodes > 1 else 'One node'}: {self.title}"

    def is_lower_better(self) -> bool:
        return self.pick in (p99_ms, server_us)

    def ratio(self, weir: float, other: float) -> float:
        """Above 1, Weir is faster."""
        return other / weir if self.is_lower_better() else weir / other


APPEND = Workload("256 B appends, 64 connections", "append --connections 64 --streams 100 --size 256", "appends/s")
APPEND_1 = Workload("256 B appends, 1 connection", "append --connections 1 --streams 100 --size 256", "appends/s")
APPEND_10K = Workload(
    "256 B appends to 10,000 streams", "append --connections 256 --streams 10000 --size 256", "appends/s"
)
APPEND_64K = Workload(
    "64 KiB appends, 16 connections", "append --connections 16 --streams 100 --size 65536", "MiB/s", mib_per_second
)
READ = Workload(
    "8 KiB reads, 64 connections", "catch-up --connections 64 --streams 1000 --stream-bytes 8192 --size 8192", "reads/s"
)
CATCH_UP = Workload(
    "16 readers of 16 MiB streams",
    "catch-up --connections 16 --streams 16 --stream-bytes 16777216",
    "MiB/s",
    mib_per_second,
)
SSE = Workload("SSE to 1,000 readers", "sse --connections 1000 --streams 1 --rate 20 --size 256", "ms p99", p99_ms)
SSE_FOLLOWER = SSE._replace(title="SSE to 1,000 readers at a follower, one group", nodes=3, at_follower=True)
CLUSTER_APPEND, CLUSTER_READ = APPEND._replace(nodes=3), READ._replace(nodes=3)
TOKENS = Workload("token streams", "tokens --stream-rate 20 --size 64", "streams", nodes=3)
NODE_TOKENS = TOKENS._replace(nodes=1)
# Their lines search for a number of streams.
SEARCHED = (TOKENS, NODE_TOKENS)
TOKENS_300 = Workload("300 token streams", f"{TOKENS.load} --streams 300", "µs of CPU per token", server_us, nodes=3)

SIDES = {
    "weir": "Weir",
    "before": "Weir before",
    "weir-16": "Weir with 16 groups",
    "tls": "Weir with TLS",
    "nginx": "Weir behind nginx with TLS",
    "durable-streams": "durable-streams",
    "ursula": "Ursula with fsync",
    "ursula-unsynced": "Ursula without fsync",
    "ursula-3": "Ursula with fsync and 3 groups",
    "etcd": "etcd",
}


class Line(NamedTuple):
    workload: Workload
    # The sides beside Weir. The line's ratio is that to the first.
    peers: list[str]


LINES = {
    "cluster-ursula": Line(CLUSTER_APPEND, ["ursula"]),
    "cluster-ursula-unsynced": Line(CLUSTER_APPEND, ["ursula-unsynced"]),
    "cluster-etcd": Line(CLUSTER_APPEND, ["etcd"]),
    "cluster-groups": Line(CLUSTER_APPEND, ["ursula-3", "weir-16"]),
    "cluster-read-8k": Line(CLUSTER_READ, []),
    "tokens": Line(TOKENS, ["ursula-3"]),
    "node-tokens": Line(NODE_TOKENS, ["durable-streams"]),
    "tokens-300": Line(TOKENS_300, ["durable-streams", "ursula-3"]),
    "sse-follower": Line(SSE_FOLLOWER, ["durable-streams"]),
    "append-64": Line(APPEND, ["durable-streams"]),
    "append-1": Line(APPEND_1, ["durable-streams"]),
    "append-10k": Line(APPEND_10K, ["durable-streams"]),
    "append-64k": Line(APPEND_64K, ["durable-streams"]),
    "read-8k": Line(READ, ["durable-streams"]),
    "catch-up": Line(CATCH_UP, ["durable-streams"]),
    "sse": Line(SSE, ["durable-streams"]),
    "tls-append-64": Line(APPEND, ["tls", "nginx"]),
    "tls-append-1": Line(APPEND_1, ["tls", "nginx"]),
    "tls-catch-up": Line(CATCH_UP, ["tls", "nginx"]),
}


def by_workload(names: list[str]) -> dict[Workload, list[str]]:
    groups: dict[Workload, list[str]] = {}
    for name in dict.fromkeys(names):
        groups.setdefault(LINES[name].workload, []).append(name)
    return groups
