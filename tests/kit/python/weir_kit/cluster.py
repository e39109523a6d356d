"""Several nodes together."""

import contextlib
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from .node import Node
from .ports import HOST, Addresses
from .process import Process, kill_pid
from .waiting import Failure, wait_until


def cluster_of(program: Path, home: Path, addresses: Sequence[Addresses], flags: Sequence[object] = ()) -> list[Node]:
    """The `weir serve` nodes of a cluster, not yet started. Their data directories in `home` begin with `node-0`."""
    if len(addresses) > 1:
        flags = [*flags, "--nodes", ",".join(f"{HOST}:{each.peer}" for each in addresses)]
    nodes = []
    for index, own in enumerate(addresses):
        data = home / f"node-{index}"
        nodes.append(Node(program, ["serve", "--data-dir", data, *flags], home / f"log-{index}", addresses=own))
    return nodes


@contextlib.contextmanager
def running(nodes: Sequence[Node], forward_logs: bool = False) -> Iterator[None]:
    """Starts nodes together, and waits until they are ready. Kills those that still run at the end of the block."""
    with contextlib.ExitStack() as logs, contextlib.ExitStack() as processes:
        for node in nodes:
            processes.callback(node.start().kill)
            if forward_logs:
                logs.callback(node.forward_log)
        for node in nodes:
            node.wait_until_serving()
        for node in nodes:
            node.wait_until_ready()
        yield


def settle(nodes: Sequence[Node]) -> None:
    """Waits until the nodes have joined, and the cluster is settled."""
    nodes[0].require("cluster", "status", "--wait", "--nodes", str(len(nodes)))


class DevCluster(Process):
    """`weir dev --nodes`, which starts a process for each node. As in its output, nodes are numbered from 1."""

    def __init__(self, program: Path, home: Path, addresses: Sequence[Addresses], flags: Sequence[object] = ()) -> None:
        self.addresses = dict(enumerate(addresses, 1))
        self._data = home / "data"
        self._restarted: list[Process] = []
        layout = ["--nodes", len(addresses), "--base-port", addresses[0].client]
        super().__init__([program, "dev", *layout, "--data-dir", self._data, *flags], home / "log")

    def wait_for_nodes(self) -> None:
        for addresses in self.addresses.values():
            self.wait_for_port(addresses.client)

    def node_pid(self, node: int) -> int | None:
        """The process that has locked the node's data directory."""
        lock = self._data / f"node-{node}" / "LOCK"
        text = lock.read_text().strip() if lock.exists() else ""
        return int(text) if text else None

    def kill_node(self, node: int) -> None:
        pid = self.node_pid(node)
        if pid is None:
            raise Failure(f"node {node} has not started")
        kill_pid(pid)

    def restart_node(self, node: int) -> None:
        """Starts a node that was killed, with the command that `weir dev` prints for this purpose."""

        def printed_command() -> str | None:
            _, marker, rest = self.log.read_text(errors="replace").rpartition(f"weir: node {node} ended")
            commands = (line for line in rest.splitlines() if line.strip().startswith("weir serve "))
            return next(commands, None) if marker else None

        _, *arguments = shlex.split(wait_until(printed_command, f"node {node}'s command"))
        process = Process([self.program, *arguments], self.log.with_name(f"log-{node}"), self.variables).start()
        self._restarted.append(process)
        process.wait_for_port(self.addresses[node].client)

    def kill(self) -> None:
        for process in self._restarted:
            process.kill()
        super().kill()

    def end(self) -> int:
        pids = [self.node_pid(node) for node in self.addresses]
        for process in reversed(self._restarted):
            process.end()
        code = super().end()
        # The nodes end with their parent process. This handles any that does not.
        for pid in filter(None, pids):
            kill_pid(pid)
        return code
