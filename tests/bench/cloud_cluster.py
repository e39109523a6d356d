"""Nodes as in a cloud: each has a modelled disk and a memory limit, and their links have a delay."""

import errno
import json
import os
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from weir_kit import (
    GP3,
    UNLIMITED,
    Disk,
    Failure,
    Links,
    Node,
    Speed,
    cluster_of,
    free_addresses,
    running,
    settle,
    wait_until,
)

from cgroup import Cgroup
from figures import say

ADMIN_TIMEOUT_S = 10
# Under load, even a healthy follower is always a little behind.
MAX_LAG_S = 2
# Otherwise the nodes would outlive a script that is killed, and keep their disks' loop devices.
WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]


class Layout(NamedTuple):
    """What a fill and the cluster that uses it must agree on."""

    nodes: int
    flags: Sequence[str] = ()


class Fill(NamedTuple):
    """The data directories of a stopped cluster, and the names of its streams."""

    directory: Path
    layout: Layout
    names: list[str]


def kept_fill(weir: Path, directory: Path, layout: Layout, store: Callable[[list[int]], list[str]]) -> Fill:
    """Fills a cluster on the machine's own disk, unless `directory` has one. `store` gets the nodes' client ports."""
    # It is written last, so it also says that the fill is complete.
    names_file = directory / "names"
    if not names_file.exists():
        say(f"filling {directory}")
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        nodes = cluster_of(weir, directory, free_addresses(layout.nodes), layout.flags)
        for node in nodes:
            node.wrapper = WITH_PARENT
        with running(nodes):
            settle(nodes)
            names = store([node.addresses.client for node in nodes])
            # This empties the journals, so that a start has nothing to replay.
            nodes[0].require("cluster", "erase", "--wait")
            for node in nodes:
                node.child.terminate()
            for node in nodes:
                node.child.wait()
        unfinished = directory / "names.new"
        unfinished.write_text("\n".join(names))
        unfinished.replace(names_file)
    return Fill(directory, layout, names_file.read_text().split())


def is_complete(group: Any, replicas: int) -> bool:
    """Whether a group of the admin API has a leader and all its voters. A new replica is part of a move until it votes."""
    answers = [replica["answers"] for replica in group["replicas"]]
    return group["leader"] is not None and "change" not in group and answers == [True] * replicas


def admin_page(node: Node, path: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(node.admin_url + path, timeout=ADMIN_TIMEOUT_S) as response:
        return str(response.read().decode())


class CloudCluster:
    """Nodes are numbered from 0. Their disks have no limits until `slow_down`."""

    def __init__(self, nodes: list[Node], disks: list[Disk], links: Links) -> None:
        self.nodes = nodes
        self.disks = disks
        self.links = links
        self.ports = [node.addresses.client for node in nodes]

    def slow_down(self, speed: Speed = GP3) -> None:
        """Ends the preparation. The page caches are cold afterwards."""
        for disk in self.disks:
            disk.drop_caches()
            disk.limit(speed)

    def status(self) -> Any:
        return json.loads(admin_page(self.nodes[0], "/v1/cluster"))

    def groups(self) -> list[Any]:
        return list(json.loads(admin_page(self.nodes[0], "/v1/cluster/groups"))["groups"])

    def applied_indexes(self, node: int) -> dict[int, int]:
        """Of a node's replicas, by group."""
        metrics = admin_page(self.nodes[node], "/metrics")
        indexes = re.findall(r'^weir_group_applied_index\{group="(\d+)"\} (\d+)', metrics, re.MULTILINE)
        return {int(group): int(index) for group, index in indexes}

    def kill(self, node: int) -> None:
        """Kills a node other than the first, and waits until all groups have leaders again."""
        self.nodes[node].kill()
        wait_until(lambda: not self.status()["groups_without_leader"], "new leaders", poll_s=0.5, tolerate=(OSError,))

    def data(self, node: int) -> Path:
        return self.disks[node].path / "data"

    def store_bytes(self, node: int) -> int:
        """What the replicas of a stopped node take on its disk, without the journal."""
        return sum(file.stat().st_blocks * 512 for file in (self.data(node) / "groups").rglob("*"))

    def empty_disk(self, node: int) -> None:
        """Leaves a stopped node as if it had a new disk."""
        shutil.rmtree(self.data(node))
        self.disks[node].drop_caches()
        # This returns the space to the machine.
        subprocess.run(["fstrim", self.disks[node].path], check=True)


class CatchUp:
    """Follows a node that has a replica of every group. `/readyz` would only say whether the node can serve."""

    def __init__(self, cluster: CloudCluster, node: int) -> None:
        self._cluster = cluster
        self._node = node
        # What the leaders had applied, by group, and when.
        self._history: list[tuple[float, dict[int, int]]] = []

    def is_done(self, now: float) -> bool:
        """Whether the node votes in all groups, and is not far behind their leaders. Call this regularly."""
        self._cluster.nodes[self._node].must_live()
        try:
            groups = self._cluster.groups()
            # A group without a leader reports no index.
            if all(group["leader"] is not None for group in groups):
                self._history.append((now, {group["id"]: group["applied"] for group in groups}))
            if not all(is_complete(group, len(self._cluster.nodes)) for group in groups):
                return False
            applied = self._cluster.applied_indexes(self._node)
        except OSError:
            return False
        wanted = next(indexes for moment, indexes in self._history if moment >= now - MAX_LAG_S)
        return all(applied.get(group, -1) >= index for group, index in wanted.items())


@contextmanager
def cloud_cluster(weir: Path, home: Path, fill: Fill, capacity_bytes: int, memory_bytes: int) -> Iterator[CloudCluster]:
    """Starts a copy of a fill, at the newest cluster version that `weir` has. Fails if a node ends by itself."""
    addresses = free_addresses(fill.layout.nodes)
    nodes = cluster_of(weir, home, addresses, fill.layout.flags)
    with ExitStack() as stack:
        links = stack.enter_context(Links([each.peer for each in addresses]))
        disks = [stack.enter_context(Disk(home / f"disk-{n}", UNLIMITED, capacity_bytes)) for n in range(len(nodes))]
        cluster = CloudCluster(nodes, disks, links)
        for number, node in enumerate(nodes):
            source = fill.directory / f"node-{number}"
            shutil.copytree(source, cluster.data(number), copy_function=_copy_with_holes, dirs_exist_ok=True)
            # The copy's pages would not count towards the node's memory.
            disks[number].drop_caches()
            node.arguments[node.arguments.index("--data-dir") + 1] = str(cluster.data(number))
            cgroup = Cgroup(memory_bytes)
            stack.callback(cgroup.remove)
            node.wrapper = [*WITH_PARENT, *cgroup.launcher()]
            links.attach(number, node)
        stack.enter_context(running(nodes))
        settle(nodes)
        if len(nodes) > 1 and not links.received_bytes(0):
            raise Failure(f"{weir} ignores LD_PRELOAD: use a dynamically linked build")
        nodes[0].require("cluster", "upgrade")
        yield cluster
        for node in nodes:
            node.must_live()


def _copy_with_holes(source_path: str, target_path: str) -> None:
    """Keeps a file's holes, and makes no others. `cp` would turn the unused end of each page of a store into a hole."""
    with open(source_path, "rb") as source, open(target_path, "wb") as target:
        target.truncate(os.path.getsize(source_path))
        position = 0
        while (start := _next_data(source.fileno(), position)) is not None:
            end = os.lseek(source.fileno(), start, os.SEEK_HOLE)
            os.lseek(target.fileno(), start, os.SEEK_SET)
            position = start + os.sendfile(target.fileno(), source.fileno(), start, end - start)


def _next_data(file: int, position: int) -> int | None:
    try:
        return os.lseek(file, position, os.SEEK_DATA)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return None
        raise
