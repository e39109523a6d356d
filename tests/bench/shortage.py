#!/usr/bin/env python3
"""Tests that a node which is short of memory stays within its limit and serves a quiet tenant. See "Tenants" in README.md."""

import argparse
import contextlib
import random
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, wait_until

from greedy import SUBSCRIPTIONS
from options import program
from shortage_loads import LOAD_TIMEOUT_S, REFUSALS, Loads, status_of
from tenant import CUT, Session, Tenant, allow_many_connections, be_quiet_until
from tenant_cluster import Cluster, Peak

LIMIT_MIB = 256
PLENTY_MIB = 65_536
# What a node chooses in a container of that size (src/cli/allocator.rs). Not every machine lets a test make a cgroup.
SMALL_CACHES = "tcache_max:1024,tcache_ncached_max:128-1024:20,tcache_gc_incr_bytes:1048576,narenas:2"
ALLOCATOR = {"_RJEM_MALLOC_CONF": f"dirty_decay_ms:0,{SMALL_CACHES}"}
# However slow the machine is, no timeout may free memory in place of the node's admission.
NO_TIMEOUTS = ["--sse-max-duration=1h", "--header-timeout=1h", "--request-timeout=1h"]
GREEDY_TENANTS = 2
QUIET_PAUSE_S = 0.2
MIN_READERS = 1000


class Case(NamedTuple):
    name: str
    load: Callable[[Loads], None]
    # The status which shows that the load has run. Only refusals may come beside it.
    proof: int
    # With these, it gets a token of its own.
    token_flags: tuple[str, ...] = ()


STALLED_UPLOADS = Case("stalled large uploads", Loads.stall_large_uploads, 429)
HTTP2_READERS = Case("HTTP/2 readers woken at once", Loads.wake_http2_readers, 200)
MIX = [
    STALLED_UPLOADS,
    Case("many late uploads", Loads.stall_many_uploads, 429),
    Case("stalled heads", Loads.stall_heads, CUT),
    Case("idle connections", Loads.idle_after_large_heads, 200),
    Case("HTTP/2 bursts", Loads.burst_http2, 429),
    Case("HTTP/2 bursts of a delayed producer", Loads.burst_http2, 429, ("--max-requests", "20")),
    Case("large writes", Loads.write_large_at_once, 204),
    Case("tiny JSON messages", Loads.write_tiny_messages, 204),
    Case("readers of large messages", lambda loads: loads.read_large_at_once(32), 200),
    Case("trims inside a large message", lambda loads: loads.trim_inside_large_at_once(16), 204),
    # Each search ends beyond the last message.
    Case("far forks", Loads.fork_far_at_once, 400),
    Case("readers of a chain of forks", Loads.read_chain_at_once, 200),
    Case("a pattern over many streams", Loads.subscribe_to_pattern, 200),
    Case("links with long names", Loads.link_long_names, 201),
    Case("a receiver's endless headers", Loads.stall_webhooks_in_headers, CUT),
    Case("a receiver's early response", Loads.answer_large_webhook_early, CUT),
]


class OverLimit(Failure):
    """A container would have ended the node."""


class Node(Cluster):
    def __init__(self, weir: Path, home: Path, budget_mib: int) -> None:
        home.mkdir()
        # A chain of forks takes memory only where it changes groups.
        args = [f"--memory-bytes={budget_mib}MiB", "--groups=3", "--webhook-networks=loopback", *NO_TIMEOUTS]
        super().__init__(weir, home, 1, args)
        self.environment = ALLOCATOR
        self.peak = Peak(self, LIMIT_MIB)

    def greedy_tenant(self, name: str, *flags: str) -> Tenant:
        """A client of its own. All share their streams, which take long to write."""
        return replace(self.tenant(name, *flags), name="greedy")

    def log(self) -> str:
        return (self.home / "log-0").read_text()

    def report(self, text: str) -> None:
        print(f"{text} (so far {self.peak.mib} MiB at most)", flush=True)


@contextlib.contextmanager
def running(weir: Path, home: Path, budget_mib: int) -> Iterator[Node]:
    """A node that is killed when it passes the limit, whatever it takes for its budget."""
    node = Node(weir, home, budget_mib)
    node.peak.start()
    try:
        yield node.start()
        node.check()
    finally:
        node.peak.done.set()
        node.peak.join()
        node.kill()
        print(node.log(), file=sys.stderr)
        if node.peak.mib > LIMIT_MIB:
            raise OverLimit(f"the node took {node.peak.mib} MiB of {LIMIT_MIB}")


@contextlib.contextmanager
def beside_quiet_tenant(node: Node) -> Iterator[None]:
    done = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        quiet = pool.submit(be_quiet_until, node.tenant("quiet"), done, QUIET_PAUSE_S)
        try:
            yield
        finally:
            done.set()
    run = quiet.result()
    if run.errors:
        raise Failure(f"the quiet tenant got {dict(run.errors)}")
    node.report(f"the quiet tenant: {len(run.append_seconds)} rounds, longest append {max(run.append_seconds):.1f} s")


def run_case(node: Node, tenant: Tenant, case: Case, seed: int) -> int:
    """Repeats a load for as long as all of it is refused. Returns how often its proof came."""
    if case.token_flags:
        tenant = node.greedy_tenant(f"limited{MIX.index(case)}", *case.token_flags)
    loads = Loads(tenant, seed)

    def has_run() -> bool:
        case.load(loads)
        node.report(f"{case.name}: {dict(loads.statuses)}")
        node.check()
        if unexpected := loads.statuses.keys() - REFUSALS - {case.proof}:
            raise Failure(f"{case.name} got {unexpected}")
        return case.proof in loads.statuses

    with contextlib.closing(loads.session):
        wait_until(has_run, f"{case.name} to get {case.proof}", LOAD_TIMEOUT_S, poll_s=1)
    return loads.statuses[case.proof]


def mix(node: Node, tenants: list[Tenant], seed: int) -> None:
    """Deals the cases to the tenants, which run side by side."""
    cases = random.Random(seed).sample(MIX, len(MIX))

    def run_share(number: int) -> None:
        for case in cases[number :: len(tenants)]:
            run_case(node, tenants[number], case, seed)

    with ThreadPoolExecutor(len(tenants)) as pool:
        list(pool.map(run_share, range(len(tenants))))


def add_readers_until_refused(loads: Loads, stack: contextlib.ExitStack) -> list[socket.socket]:
    read = loads.tenant.head("GET", "followed?offset=now&live=sse", {})
    readers = []
    while True:
        connections = stack.enter_context(loads.sent([read] * 50))
        statuses = {connection: status_of(connection) for connection in connections}
        readers += [connection for connection, status in statuses.items() if status == 200]
        if 429 in statuses.values():
            return readers
        if 200 not in statuses.values():
            raise Failure(f"after {len(readers)} readers, further ones got {set(statuses.values())} rather than 429")


@contextlib.contextmanager
def filled_with_readers(node: Node) -> Iterator[None]:
    """One client, such as a proxy, opens idle live reads until memory is short. It must still be able to write."""
    loads = Loads(node.tenant("proxy"), 0)
    loads.insist("PUT", "followed")
    loads.insist("PUT", "reply", headers={"Weir-Writer-Timeout": "3600"})
    with contextlib.ExitStack() as stack:
        readers = []
        for body, headers in [(b"hello", {}), (b"", {"Weir-Keep-Alive": "true"})] * 3:
            readers += add_readers_until_refused(loads, stack)
            with contextlib.closing(Session(loads.tenant, node.ports[0])) as session:
                response = session.ask("POST", "reply", body, headers)
            if response.status != 204:
                raise Failure(f"beside its own {len(readers)} readers, a client's write {headers} got {response}")
        if len(readers) < MIN_READERS:
            raise Failure(f"the node admitted only {len(readers)} readers")
        if not node.metric("weir_http_refusals_total{reason=")["memory"]:
            raise Failure("the readers were not refused for lack of memory")
        loads.wake("followed", readers, 1000)
        node.report(f"{len(readers)} idle readers, woken at once")
        yield


def restart(node: Node, tenant: Tenant) -> None:
    """After a kill, the node reads its journal, and applies the last entries of the mix again."""
    node.check()
    node.processes.pop().kill()
    node.start()
    loads = Loads(tenant, 0)
    for path in ["large/0?offset=-1", f"{SUBSCRIPTIONS}/pattern"]:
        loads.insist("GET", path)
    node.report("a restart")


def survive(weir: Path, home: Path, seed: int) -> None:
    with running(weir, home, LIMIT_MIB) as node:
        tenants = [node.greedy_tenant(f"greedy{number}") for number in range(GREEDY_TENANTS)]
        with beside_quiet_tenant(node):
            # Once memory is short, few of these would be admitted.
            if run_case(node, tenants[0], HTTP2_READERS, seed) < MIN_READERS:
                raise Failure("the node admitted too few HTTP/2 readers")
            loads = Loads(tenants[0], seed)
            loads.prepare_large()
            loads.prepare_many()
            with filled_with_readers(node):
                mix(node, tenants, seed)
        if "memory is short" not in node.log():
            raise Failure("the log does not say that memory was short")
        restart(node, tenants[0])


def control(weir: Path, home: Path, seed: int) -> None:
    """Shows that the test can fail: a node that believes it has plenty of memory admits too much."""
    try:
        with running(weir, home, PLENTY_MIB) as node:
            run_case(node, node.greedy_tenant("greedy"), STALLED_UPLOADS, seed)
    except OverLimit as failure:
        print(f"the control failed, as it must: {failure}", flush=True)
        return
    raise Failure("the control stayed within the limit, so the load proves nothing")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weir", type=program, required=True, help="the program")
    parser.add_argument("--directory", type=Path, required=True, help="an empty directory for the nodes' data")
    parser.add_argument("--seed", type=int, default=1, help="of the mix")
    options = parser.parse_args()
    allow_many_connections()
    control(options.weir, options.directory / "control", options.seed)
    survive(options.weir, options.directory / "small", options.seed)


if __name__ == "__main__":
    main()
