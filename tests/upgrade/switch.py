#!/usr/bin/env python3
"""Recordings of cluster versions that no node serves, under faults during their automatic switch.

Each case ends with a cluster that gives every recorded response, takes writes, and has equal replicas."""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import random
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Addresses, Failure, Node, running, settle, wait_until

import tier
import tokens
import volumes
from directories import RECORDINGS, Recording, bucket_of, held, scratch, servers, unpack
from exchanges import Recorded, is_read
from nodes import Request, compare_replicas, send
from recordings import Comparer, read_and_write
from story import ROOT, TEXT

SERVED_VERSION = 10
DISK_BYTES = 1 << 30
# What a node logs before the meta group's switch, after it, and after another group's.
BEFORE = "the data has an older cluster version"
RAISED = "raised the cluster version"
GROUP_SWITCHED = "the group switched to the cluster's version"
# A kill follows its moment within the time of a few synced writes, and the second one within that of a start.
MAX_DELAY_S = 0.01
MAX_RESTART_S = 1.0


@dataclass(frozen=True)
class Trial:
    """An unpacked recording, whose nodes do not run yet."""

    recording: Recording
    home: Path
    nodes: Sequence[Node]
    comparer: Comparer
    # Compares the responses of these nodes, has them write on, and compares again.
    read_and_write: Callable[[Sequence[Node]], None]
    chance: random.Random

    def require_whole(self) -> None:
        """The end of a case, with all nodes running."""
        settle(self.nodes)
        self.comparer.ask("stored still", self.nodes)
        if self.recording.nodes > 1:
            compare_replicas(self.nodes[0])
        require_switched(self.nodes[0])


def status(node: Node) -> Recorded:
    """The cluster's status, which a node gives even if it is unready."""
    done = node.operate("cluster", "status", "--json")
    if not done.stdout:
        raise Failure(f"weir cluster status ended with {done.returncode}: {done.stderr}")
    found: Recorded = json.loads(done.stdout)
    return found


def require_switched(node: Node) -> None:
    """Checks the cluster's version."""
    version = status(node)["cluster_version"]
    if version < SERVED_VERSION:
        raise Failure(f"the cluster serves in version {version}")


def require_status(address: str, request: Request, wanted: int) -> None:
    """Sends a request, and checks its response's status."""
    answer = send(address, request)
    if answer.status != wanted:
        raise Failure(f"{request.method} {request.target} got {answer.status} instead of {wanted}: {answer.body!r}")


def dead_node(index: int, trial: Trial) -> None:
    """Two nodes switch and serve without the third, which returns afterwards."""
    dead = trial.nodes[index]
    others = [node for node in trial.nodes if node is not dead]
    with running(others):
        require_switched(others[0])
        trial.read_and_write(others)
        with running([dead]):
            trial.require_whole()


def lost_majority(trial: Trial) -> None:
    """One node serves nothing until a recovery, and then new nodes copy its data."""
    *lost, survivor = trial.nodes
    with ExitStack() as stack:
        stack.callback(survivor.start().kill)
        survivor.wait_until_serving()
        require_status(survivor.admin, Request("GET", "/readyz"), 503)
        require_status(survivor.client, Request("GET", f"{ROOT}text?offset=-1&consistency=eventual"), 503)
        require_status(survivor.client, Request("POST", f"{ROOT}text", TEXT, b"refused"), 503)
        if (version := status(survivor)["cluster_version"]) >= SERVED_VERSION:
            raise Failure(f"one node has switched to version {version} without a majority")

        survivor.require("cluster", "recover", "--yes")
        survivor.wait_until_ready()
        require_switched(survivor)
        trial.comparer.expect_recovery()
        trial.comparer.ask("stored", [survivor])

        joined = [successor(node, survivor) for node in lost]
        stack.enter_context(running(joined))
        nodes = [survivor, *joined]
        settle(nodes)
        trial.comparer.ask("stored", nodes)
        require_status(survivor.client, Request("POST", f"{ROOT}text", TEXT, b"written on"), 204)
        compare_replicas(survivor)


def successor(lost: Node, survivor: Node) -> Node:
    """An empty node with the settings of a lost one."""
    folder = lost.log.with_name(f"new-{lost.log.stem}")
    arguments = ["serve", "--data-dir", folder, "--join", f"127.0.0.1:{survivor.addresses.peer}"]
    return Node(lost.program, arguments, folder.with_suffix(".log"), lost.variables, Addresses(lost.addresses.peer))


def full_disk(free_bytes: int, trial: Trial) -> None:
    """Nodes switch and serve reads while their disks are full, and take writes once there is space."""
    # The archives have holes where a node has allocated its journal's space.
    for segment in trial.home.glob("node-*/journal/*.seg"):
        with segment.open("r+b") as file:
            os.posix_fallocate(file.fileno(), 0, segment.stat().st_size)
    fillers = [folder / "filler" for folder in data_directories(trial.recording, trial.home)]
    for filler in fillers:
        volumes.fill(filler, free_bytes)
    with ExitStack() as stack:
        for node in trial.nodes:
            stack.callback(node.start().kill)
        # A node that lacks the last writes has no room to catch up. It stays unready, and forwards the reads.
        for node in trial.nodes:
            node.wait_until_serving()
            wait_until(partial(has_switched, node), f"{node.log.name} to switch")
        trial.comparer.ask("stored", trial.nodes, only=is_read)
        require_status(trial.nodes[0].client, Request("POST", f"{ROOT}text", TEXT, b"refused"), 507)
        for filler in fillers:
            filler.unlink()
        for node in trial.nodes:
            node.wait_until_ready()
            wait_until(partial(takes_writes, node), f"{node.log.name} to take writes")
        trial.read_and_write(trial.nodes)
        trial.require_whole()


def has_switched(node: Node) -> bool:
    """Whether the node knows of the meta group's switch, and so no longer refuses clients."""
    return bool(status(node)["cluster_version"] >= SERVED_VERSION)


def takes_writes(node: Node) -> bool:
    """Whether the node has noticed that there is space. A write would change the recorded responses."""
    metrics = send(node.admin, Request("GET", "/metrics", tokens.login(tokens.OPERATOR))).body
    return b"\nweir_refuses_writes 0\n" in metrics


def killed(moment: str, is_alone: bool, trial: Trial) -> None:
    """The first node that logs this moment is killed soon after, alone or with all others. Their next start is cut short too."""

    def first() -> Node | None:
        for node in trial.nodes:
            node.must_live()
        return next((node for node in trial.nodes if moment in node.log.read_text(errors="replace")), None)

    with ExitStack() as stack:
        for node in trial.nodes:
            stack.callback(node.start().kill)
        witness = wait_until(first, f"a node to log '{moment}'", poll_s=0.001)
        victims = [witness] if is_alone else trial.nodes
        for max_delay_s in (MAX_DELAY_S, MAX_RESTART_S):
            time.sleep(trial.chance.uniform(0, max_delay_s))
            for node in victims:
                node.must_live()
                node.kill()
            for node in victims:
                node.start()
        for node in trial.nodes:
            node.wait_until_ready()
        trial.read_and_write(trial.nodes)
        trial.require_whole()


def refused(trial: Trial) -> None:
    """With automatic switches turned off, nodes change no file. After one start without that setting, it is allowed."""
    before = contents(trial)
    for node in trial.nodes:
        node.variables["WEIR_UPGRADE_AFTER"] = "0s"
        node.start()
        try:
            wait_until(node.is_over, f"{node.log.name} to refuse its data")
        finally:
            node.kill()
        if node.child.returncode == 0 or "upgrade_after" not in node.log.read_text():
            raise Failure(f"{node.log.name} ended with {node.child.returncode}: {node.output_end()}")
    if changed := {path for path, _ in before.items() ^ contents(trial).items()}:
        raise Failure(f"the refused starts have changed {sorted(changed)}")

    for node in trial.nodes:
        del node.variables["WEIR_UPGRADE_AFTER"]
    with running(trial.nodes):
        trial.read_and_write(trial.nodes)
    for node in trial.nodes:
        node.variables["WEIR_UPGRADE_AFTER"] = "0s"
    with running(trial.nodes):
        trial.require_whole()


def contents(trial: Trial) -> dict[str, str]:
    """The hash of each file in the data directories, and an empty text for each folder. The lock only has a process id."""
    found = {}
    for path in trial.home.glob("node-*/**/*"):
        found[str(path)] = ""
        if path.is_file() and path.name != "LOCK":
            with path.open("rb") as file:
                found[str(path)] = hashlib.file_digest(file, "sha256").hexdigest()
    return found


@dataclass(frozen=True)
class Case:
    """A fault, and what it needs."""

    run: Callable[[Trial], None]
    needs_cluster: bool = False
    needs_disks: bool = False
    needs_redb: bool = False

    def fits(self, recording: Recording) -> bool:
        """Whether it can run on a recording. A restore needs no switch."""
        if recording.version >= SERVED_VERSION or recording.is_backup:
            return False
        if self.needs_redb and recording.storage != "redb":
            return False
        return recording.nodes > 1 or not self.needs_cluster


CASES: Mapping[str, Case] = {
    # The first node lacks the last writes, and the last one has had a snapshot.
    "first-dead": Case(partial(dead_node, 0), needs_cluster=True),
    "last-dead": Case(partial(dead_node, -1), needs_cluster=True),
    "lost-majority": Case(lost_majority, needs_cluster=True),
    # The file backend needs some space to open its stores.
    "full-disk": Case(partial(full_disk, 0), needs_disks=True, needs_redb=True),
    "nearly-full-disk": Case(partial(full_disk, 16 << 20), needs_disks=True),
    "killed-before": Case(partial(killed, BEFORE, False)),
    "killed-after-meta": Case(partial(killed, RAISED, False)),
    "killed-after-group": Case(partial(killed, GROUP_SWITCHED, False)),
    "one-killed": Case(partial(killed, RAISED, True), needs_cluster=True),
    "refused": Case(refused),
}


def data_directories(recording: Recording, home: Path) -> list[Path]:
    """Where the recording's nodes have their data."""
    return [home / f"node-{number}" for number in range(1, recording.nodes + 1)]


def check(case: Case, name: str, weir: Path, seed: int) -> None:
    """Runs a case on a recording."""
    recording = RECORDINGS[name]
    with scratch() as home, ExitStack() as stack:
        if case.needs_disks:
            for folder in data_directories(recording, home):
                stack.enter_context(volumes.mounted(folder, DISK_BYTES))
        unpack(name, home)
        bucket = stack.enter_context(bucket_of(recording, home))
        port = stack.enter_context(held(recording.port))
        nodes = servers(recording, weir, home)
        if bucket:
            tier.connect(nodes, bucket, tier.NEVER)
        comparer = Comparer(name)
        examine = partial(read_and_write, recording, comparer, port, stack)
        case.run(Trial(recording, home, nodes, comparer, examine, random.Random(f"{seed} {name}")))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["check"])
    parser.add_argument("names", nargs="*", metavar="NAME", help="recordings; all that fit a case when absent")
    parser.add_argument("--case", action="append", choices=CASES, help="may be repeated; all when absent")
    parser.add_argument("--seed", type=int, default=0, help="of the kills' delays (default: %(default)s)")
    parser.add_argument("--weir", type=Path, required=True, help="the program")
    options = parser.parse_intermixed_args()
    pairs = [(case, name) for name in options.names or RECORDINGS for case in options.case or CASES]
    pairs = [(case, name) for case, name in pairs if CASES[case].fits(RECORDINGS[name])]
    if not pairs:
        parser.error("no case fits these recordings")
    code = 0
    for case, name in pairs:
        started = time.monotonic()
        try:
            check(CASES[case], name, options.weir.resolve(), options.seed)
        except Failure as failure:
            print(f"{name}, {case}: FAILED: {failure}", file=sys.stderr, flush=True)
            code = 1
        else:
            print(f"{name}, {case}: took {time.monotonic() - started:.1f} s", flush=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
