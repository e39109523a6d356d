#!/usr/bin/env python3
"""Replaces the program of a cluster's three nodes one by one under load: forth, back, and forth again.
It follows the changelog's steps, for an open cluster and for one with authentication.

Nothing that was acknowledged may be lost, doubled or reordered, requests must be served in every step, and the replicas must
be equal at the end; then the cluster version is raised, where the new program has one, and all is compared again.
Applications on the older commit's client packages run throughout, and must see no error."""

from __future__ import annotations

import argparse
import json
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Node, claimed, cluster_of, free_addresses, run, running, settle, wait_until
from weir_kit.bucket import Bucket, serving

import tier
from applications import Application, Command, install, running_applications
from belongings import Belongings
from directories import scratch
from kinds import KINDS, Kind, check_joins
from load import Load, during
from nodes import compare_replicas, upgrade
from subscriptions import receiving

ROOT = Path(__file__).parents[2]
NODES = 3
EXIT_SERVER_FAILED = 7
# Live answers end soon enough for their readers to be told to stop.
FLAGS = ("--long-poll-timeout", "2s", "--sse-max-duration", "2s")


def build(commit: str | None) -> Path:
    """Builds the program of a commit in a work tree of its own, or that of this one. Both use this one's build directory, so
    that what they have in common is built once."""
    target = ROOT / "target"
    kept = target / "upgrade"
    kept.mkdir(parents=True, exist_ok=True)
    if commit is None:
        _cargo(ROOT, target)
        return Path(shutil.copy2(target / "debug" / "weir", kept / "weir-new"))
    tree = ROOT.parent / f"{ROOT.name}-{commit}"
    subprocess.run(["git", "-C", ROOT, "worktree", "add", "--detach", tree, commit], check=True)
    try:
        _cargo(tree, target)
        return Path(shutil.copy2(target / "debug" / "weir", kept / f"weir-{commit}"))
    finally:
        subprocess.run(["git", "-C", ROOT, "worktree", "remove", "--force", tree], check=True)


def _cargo(tree: Path, target: Path) -> None:
    command = ["cargo", "build", "--locked", "--package", "weir", "--target-dir", str(target)]
    subprocess.run(command, cwd=tree, check=True)


def replace(node: Node, program: Path, is_killed: bool) -> None:
    """Ends a node's process, and goes on with another program; returns when the next node may be replaced."""
    if is_killed:
        node.kill()
    else:
        node.stop()
    node.program = program
    node.start()
    node.wait_until_serving()
    node.wait_until_ready()


def keep_serving(load: Load, applications: Sequence[Application], pause_s: float) -> None:
    """Lets the load run. Requests that were served before a replacement say nothing about the new mix of programs."""
    time.sleep(pause_s)
    load.wait_for_progress()
    for application in applications:
        application.wait_for_progress()


def roll(nodes: Sequence[Node], load: Load, program: Path, name: str, serve: Callable[[], None]) -> None:
    """Replaces one node after the other; the one in the middle is not asked to end, but killed."""
    for number, node in enumerate(nodes, 1):
        is_killed = number == 2
        how = "killed" if is_killed else "ended"

        def step(node: Node = node, is_killed: bool = is_killed) -> None:
            settle(nodes)
            replace(node, program, is_killed)
            serve()

        during(step, load, f"{name}, node {number} {how} and replaced", is_killed)


def wait_for_upload(bucket: Bucket) -> None:
    """Waits for a new object, as a rehearsal proves nothing about a tier that has stopped."""
    before = bucket.sizes().keys()
    wait_until(lambda: any(tier.is_object(key) for key in bucket.sizes().keys() - before), "a new object")


def finish(nodes: Sequence[Node], load: Load, when: str) -> None:
    """Ends the load, and compares all that there is to compare."""
    count = load.finish()
    settle(nodes)
    compare_replicas(nodes[0])
    print(f"{when}: {count} messages are there, once and in order; all replicas are equal", flush=True)


def refuse_early_upgrade(nodes: Sequence[Node], new: Path) -> None:
    """While the programs support different cluster versions, an upgrade must fail at whichever node it arrives."""
    newest: dict[int, int] = {}

    def all_have_reported() -> bool:
        # A status leaves out the versions of a node that responds late.
        reports = json.loads(nodes[0].require("cluster", "status", "--json"))["nodes"]
        newest.update(
            {node["id"]: node["cluster_versions"]["newest"] for node in reports if "cluster_versions" in node}
        )
        return len(newest) == len(nodes)

    wait_until(all_have_reported, "a report of its versions from every node")
    if len(set(newest.values())) == 1:
        return
    for node in nodes:
        done = run(new, ["cluster", "upgrade", "--admin-url", node.admin_url], env=node.variables)
        if done.returncode != EXIT_SERVER_FAILED:
            raise Failure(f"an early upgrade ended with {done.returncode}: {done.stdout}{done.stderr}")
    print("every node refuses an early upgrade", flush=True)


def split_while_mixed(nodes: Sequence[Node], load: Load, old: Path, new: Path, groups: int) -> None:
    """A cluster with two programs begins no split, so a node gets the new program while one is under way."""

    def split() -> None:
        nodes[0].require("cluster", "split", "--to", str(groups + 1))
        wait_until(lambda: '"child"' in nodes[0].require("cluster", "status", "--json"), "the split's beginning")
        replace(nodes[-1], new, is_killed=True)
        wait_until(lambda: json.loads(nodes[0].require("cluster", "status", "--json"))["groups"] > groups, "the split")

    during(split, load, "a node is replaced during a split", has_crash=True)
    finish(nodes, load, "after a split with both programs")
    refuse_early_upgrade(nodes, new)
    load.go_on()
    during(lambda: replace(nodes[-1], old, is_killed=False), load, "that node goes back")


def prepare(nodes: Sequence[Node], kind: Kind, new: Path, home: Path) -> None:
    """The steps before the first replacement. The settings take effect with each node's next start."""
    nodes[0].require("cluster", "backup", str(home / "backup"))
    for node in nodes:
        node.variables |= {**kind.steps, "WEIR_UPGRADE_AFTER": "0s"}
        done = run(new, ["config"], env=node.variables)
        if done.returncode != 0:
            raise Failure(f"the new program refuses the settings: {done.stderr}")


def rehearse(kind: Kind, commands: Mapping[str, Command], old: Path, new: Path, options: argparse.Namespace) -> None:
    """All of it, for one kind of cluster."""
    with scratch() as home, ExitStack() as stack:
        nodes = cluster_of(old, home, free_addresses(NODES), ["--groups", options.groups, *FLAGS])
        for node in nodes:
            node.variables["WEIR_WEBHOOK_NETWORKS"] = "loopback"
        kind.configure(nodes, home)
        bucket = stack.enter_context(serving(home / "bucket"))
        tier.connect(nodes, bucket, tier.AT_ONCE)
        port = stack.enter_context(claimed(0))
        take_webhook = stack.enter_context(receiving(port))
        with running(nodes):
            settle(nodes)
            kind.admit_clients(nodes[0])
            load = Load([node.client for node in nodes], kind.headers, options.seed)
            belongings = Belongings(nodes[0], load.client_per_node(), port.getsockname()[1])
            applications = stack.enter_context(running_applications(commands, home, nodes, kind.token))
            load.go_on()
            serve = partial(keep_serving, load, applications, options.pause)
            during(serve, load, "before")
            wait_for_upload(bucket)
            prepare(nodes, kind, new, home)
            split_while_mixed(nodes, load, old, new, options.groups)
            for program, name in ((new, "forth"), (old, "back"), (new, "forth again")):
                roll(nodes, load, program, name, serve)
                wait_for_upload(bucket)
            finish(nodes, load, "after the nodes were replaced")
            load.go_on()
            during(belongings.check, load, "before the switch")
            during(lambda: (upgrade(nodes[0]), serve()), load, "the cluster version is raised")
            during(lambda: belongings.check_switched(take_webhook), load, "after that")
            roll(nodes, load, new, "in the new version", serve)
            during(belongings.check, load, "in the new version, saved offsets are read")
            wait_for_upload(bucket)
            for application in applications:
                application.stop()
            finish(nodes, load, "after the upgrade")
            for application in applications:
                application.check(load.client_per_node())
            tier.recall(nodes[0])
            finish(nodes, load, "after the cold tier was recalled")
            check_joins(kind, nodes[0], home)


def programs(options: argparse.Namespace) -> Sequence[Path]:
    """Those that were named, or built."""
    if options.old or options.new:
        return options.old.resolve(), options.new.resolve()
    return build(options.commit), build(None)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit", nargs="?", default="6d426900", help="what to upgrade from (default: %(default)s)")
    parser.add_argument("--old", type=Path, metavar="PROGRAM", help="instead of building the commit's program")
    parser.add_argument("--new", type=Path, metavar="PROGRAM", help="instead of building this work tree")
    parser.add_argument("--kind", choices=KINDS, help="only this kind of cluster")
    parser.add_argument("--groups", type=int, default=4, help="how many groups the cluster has (default: %(default)s)")
    parser.add_argument(
        "--pause", type=float, default=3, metavar="S", help="load between two steps (default: %(default)s)"
    )
    parser.add_argument("--seed", type=int, default=random.getrandbits(32), help="of what clients choose at random")
    options = parser.parse_args()
    if bool(options.old) != bool(options.new):
        parser.error("--old and --new go together")
    old, new = programs(options)
    print(f"from {old} to {new}, seed {options.seed}", flush=True)
    started = time.monotonic()
    try:
        with tempfile.TemporaryDirectory(prefix="weir-") as home:
            commands = install(options.commit, Path(home, "applications"))
            for name in [options.kind] if options.kind else KINDS:
                print(f"the {name} cluster", flush=True)
                rehearse(KINDS[name], commands, old, new, options)
    except Failure as failure:
        print(f"FAILED: {failure}", file=sys.stderr)
        return 1
    print(f"all is well after {time.monotonic() - started:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main())
