#!/usr/bin/env python3
"""Measures what clients notice while one of three nodes is sick. README.md has the method."""

import argparse
import contextlib
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Process

import peers
from figures import say
from options import positive, program
from processes import Home
from sick_clients import PACKAGES, WRITER_TIMEOUT_S, Chats, Probe, install, longest_pause, probing
from sick_cluster import NO_RESPONSE, NODES, Cluster, SickCluster
from sick_faults import FAULTS, HEALTHY, Scene

WARM_UP_S = 5
# The victim's return must not harm a reply either.
RECOVERY_S = 15
PROMISED_PAUSE_S = 10
FULL_LOAD_CONNECTIONS = 256
COLUMNS = ["Fault", *PACKAGES, "First word", "Plain appends", "`/readyz`", "Status"]


def append_probe(scene: Scene, group: int) -> Probe[int]:
    name = scene.cluster.name_in(group)
    healthy = scene.node(HEALTHY)
    scene.cluster.request(healthy, "PUT", name)
    return Probe(lambda: scene.cluster.request(healthy, "POST", name, b"word").status)


def victim_status(scene: Scene) -> str:
    """What the healthy node reports."""
    try:
        status = scene.cluster.status(scene.node(HEALTHY))
    except Failure:
        return "no status"
    # Older releases lack this field.
    for health in status.get("node_health", []):
        if health["node"] == scene.victim_id and health["cause"]:
            return f"`{health['status']}` (`{health['cause']}`)"
    victim = next(node for node in status["nodes"] if node["id"] == scene.victim_id)
    return "healthy" if victim["answers"] else "silent"


def describe_readiness(seen: dict[int, float]) -> str:
    if 503 in seen:
        return f"503 after {seen[503]:.1f} s"
    return "no response" if NO_RESPONSE in seen else "200"


def describe_statuses(seen: dict[str, float]) -> str:
    return ", ".join(f"{status} after {at:.1f} s" for status, at in seen.items() if status != "healthy") or "healthy"


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def measure(name: str, scene: Scene) -> list[str]:
    """Prints the row of a fault, and returns what went wrong."""
    cluster = scene.cluster
    backends = [Chats(package, cluster) for package in PACKAGES]
    appends = [append_probe(scene, group["id"]) for group in cluster.groups()]
    readiness = Probe(lambda: cluster.admin(scene.victim, "/readyz").status)
    statuses = Probe(lambda: victim_status(scene))
    with contextlib.ExitStack() as clients:
        for backend in backends:
            clients.enter_context(backend.running())
        clients.enter_context(probing(*appends, readiness, statuses))
        time.sleep(WARM_UP_S)
        if not cluster.leaders()[cluster.urls[scene.victim]]:
            raise Failure("the victim lost its group before the fault")
        began = time.time()
        FAULTS[name].run(scene)
        healed = time.time()
        time.sleep(RECOVERY_S)
        ended = time.time()

    reply_pauses = [backend.longest_pause(began) for backend in backends]
    reply_pauses.append(max(backend.longest_start(began) for backend in backends))
    append_pause = max(longest_pause(sorted([began, *probe.times_of(204), ended]), began) for probe in appends)
    print_row(
        f"`{name}`",
        *(f"{pause:.1f} s" for pause in [*reply_pauses, append_pause]),
        describe_readiness(readiness.first_seen(began, healed)),
        describe_statuses(statuses.first_seen(began, healed)),
    )
    problems = [problem for backend in backends for problem in backend.problems()]
    if not all(backend.was_flowing(began - 1, began) for backend in backends):
        problems.append("replies paused even before the fault, so the times do not count: is the machine busy?")
    if max(reply_pauses) > WRITER_TIMEOUT_S:
        problems.append(f"a reply paused for over {WRITER_TIMEOUT_S} s")
    if append_pause > PROMISED_PAUSE_S:
        problems.append(f"appends through the healthy node paused for over {PROMISED_PAUSE_S} s")
    return problems


@contextlib.contextmanager
def settled(cluster: Cluster, logs: Path | None) -> Iterator[None]:
    try:
        cluster.start()
        cluster.settle()
        cluster.check()
        yield
        cluster.check()
    finally:
        cluster.kill()
        if logs:
            logs.mkdir(parents=True, exist_ok=True)
            for file in [*cluster.home.glob("log-*"), *cluster.home.glob("*.json")]:
                shutil.copy(file, logs)


def run_fault(options: argparse.Namespace, name: str) -> list[str]:
    fault = FAULTS[name]
    with Home(options.directory) as home:
        cluster = SickCluster(options.weir, home, fault.has_proxies)
        for node in range(NODES):
            cluster.delay_syncs(node, fault.usual_sync_ms)
        try:
            with settled(cluster, options.logs and options.logs / name):
                scene = Scene(cluster)
                say(f"{name}: the victim is node {scene.victim_id}, with log-{scene.victim}")
                return measure(name, scene)
        except Failure as failure:
            return [str(failure)]


def run_faults(options: argparse.Namespace) -> list[str]:
    for package in PACKAGES:
        install(package)
    print_row(*COLUMNS)
    print_row(*("---" for _ in COLUMNS))
    return [f"{name}: {problem}" for name in options.faults or FAULTS for problem in run_fault(options, name)]


def terms(cluster: Cluster) -> set[str]:
    """The lines of all nodes' metrics that have a term, including the meta group's."""
    lines = (line for node in range(NODES) for line in cluster.page(node, "/metrics").splitlines())
    found = {line for line in lines if line.startswith("weir_group_term{")}
    if not found:
        raise Failure("the metrics have no terms")
    return found


def saturate(cluster: Cluster, seconds: int) -> None:
    command = [cluster.weir, "bench", "append", f"--duration={seconds}s", f"--connections={FULL_LOAD_CONNECTIONS}"]
    load = Process([*command, *(f"--url={url}" for url in cluster.urls)], cluster.home / "log-load").start()
    try:
        if load.child.wait() != 0:
            raise Failure(f"the load failed: {load.output_end()}")
        print(load.output_end())
    finally:
        load.kill()


def run_full_load(options: argparse.Namespace) -> list[str]:
    with Home(options.directory) as home:
        cluster = Cluster(options.weir, home)
        with settled(cluster, options.logs and options.logs / "full-load"):
            time.sleep(WARM_UP_S)
            before = terms(cluster)
            readiness = Probe(lambda: [cluster.admin(node, "/readyz") for node in range(NODES)])
            with probing(readiness):
                saturate(cluster, options.full_load)
            new_terms = sorted(terms(cluster) - before)
    responses = [response for _, sample in readiness.samples for response in sample]
    unready = [response for response in responses if response.status != 200]
    print(f"{len(new_terms)} terms changed, and {len(unready)} of {len(responses)} readiness probes failed.")
    problems = [f"a term changed: {line}" for line in new_terms]
    return problems + [f"a node was not ready: {response}" for response in dict.fromkeys(unready)]


def parse_options() -> argparse.Namespace:
    faults = "\n".join(f"  {name:15}{fault.description}" for name, fault in FAULTS.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"faults of a node:\n{faults}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("faults", nargs="*", metavar="FAULT", help="default: all")
    add("--full-load", type=positive, metavar="SECONDS", help="cause no fault, and check that overload moves no leader")
    add("--weir", type=program, help="the program (default: a release build)")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    add("--logs", type=Path, help="a directory in which to keep the logs, and the times of all words")
    options = parser.parse_args()
    if unknown := [name for name in options.faults if name not in FAULTS]:
        parser.error(f"there is no fault {', '.join(unknown)}; --help lists them")
    if options.full_load and options.faults:
        parser.error("--full-load takes no faults")
    for needed in [] if options.full_load else ["node", "npm", "cc"]:
        if not shutil.which(needed):
            parser.error(f"{needed} is not on the PATH")
    options.weir = options.weir or peers.weir()
    return options


def main() -> None:
    options = parse_options()
    problems = run_full_load(options) if options.full_load else run_faults(options)
    if problems:
        raise Failure("\n".join(problems))


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"FAILED: {error}")
