"""Starts the sides of a comparison, and lets them take turns."""

from argparse import Namespace
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import peers
from figures import Run, show_run
from lines import Workload
from processes import Home
from servers import DurableStreams, Etcd, Remote, Server, Ursula
from side_by_side import turns
from usage import measure
from weir_serve import AtFollower, BehindNginx, Encrypted, WeirServe


def weir(options: Namespace, program: Path, workload: Workload, home: Path) -> WeirServe:
    """A build of Weir, set up for a workload."""
    if workload.at_follower:
        return AtFollower(program, home, 3, ["--groups", "1"])
    return WeirServe(
        program, home, workload.nodes, ["--groups", str(options.weir_groups)] if options.weir_groups else []
    )


def sides_of(options: Namespace, peers: Iterable[str]) -> list[str]:
    """The sides of a comparison. With `--url`, only those that run elsewhere."""
    builds = ["weir", "before"] if options.before else ["weir"]
    return [side for side in dict.fromkeys([*builds, *peers]) if not options.urls or side in options.urls]


def make(options: Namespace, side: str, workload: Workload, home: Path) -> Server:
    """A side's server, not started yet. Builds its program if the cache lacks it."""
    if options.urls:
        return Remote(side, options.urls[side])
    makers: dict[str, Callable[[], Server]] = {
        "weir": lambda: weir(options, options.weir, workload, home),
        "before": lambda: weir(options, options.before, workload, home),
        "weir-16": lambda: WeirServe(options.weir, home, workload.nodes, ["--groups", "16"]),
        "tls": lambda: Encrypted(options.weir, home, args=weir(options, options.weir, workload, home).args),
        "nginx": lambda: BehindNginx(options.weir, home, args=weir(options, options.weir, workload, home).args),
        "durable-streams": lambda: DurableStreams(peers.crate("durable-streams"), home),
        "ursula": lambda: Ursula(peers.crate("ursula"), home, "always", options.ursula_groups),
        "ursula-unsynced": lambda: Ursula(peers.crate("ursula"), home, None, options.ursula_groups),
        "ursula-3": lambda: Ursula(peers.crate("ursula"), home, "always", 3),
        "etcd": lambda: Etcd(peers.etcd(), peers.weir("weir-bench-etcd"), home),
    }
    return makers[side]()


@contextmanager
def running(options: Namespace, workload: Workload, sides: Sequence[str]) -> Iterator[dict[str, Server]]:
    """Starts sides at the same time. Their data is discarded, so they are killed instead of drained."""

    def start(server: Server) -> None:
        server.start()
        if workload.nodes > 1:
            server.settle()

    with ExitStack() as stack:
        servers = {}
        for side in sides:
            servers[side] = make(options, side, workload, stack.enter_context(Home(options.directory)))
            stack.callback(servers[side].kill)
        with ThreadPoolExecutor() as pool:
            list(pool.map(start, servers.values()))
        yield servers


def take_turns(options: Namespace, workload: Workload, sides: Sequence[str]) -> dict[str, list[Run]]:
    """Measures all rounds. A side starts afresh for each run, as an idle cluster would take CPU time from the others."""
    runs: dict[str, list[Run]] = {side: [] for side in sides}
    for side in turns(sides, options.runs):
        with running(options, workload, [side]) as servers:
            runs[side].append(measure(options, servers[side], workload.load))
            servers[side].check()
        show_run(side, runs[side][-1])
    return runs
