"""A model of the network between nodes, which delays, limits, counts and cuts their traffic."""

from collections.abc import Sequence
from typing import Self

from .model import Model, built
from .ports import free_base_port
from .process import Process


class Links:
    """Proxies between up to six nodes, which are numbered from 0 in the order of their peer ports.

    A link carries the connections that one node, the caller, opens to another, the target. It accepts a connection even
    if its target is down, and then closes it. Clients connect to the nodes directly.
    """

    def __init__(self, peer_ports: Sequence[int], round_trip_us: int = 1000) -> None:
        self._peer_ports = list(peer_ports)
        self._first_port = free_base_port(range(len(peer_ports) ** 2))
        self._model = Model(built("links", ["links.c"]), [round_trip_us, self._first_port, *peer_ports])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def pid(self) -> int:
        """The process that has the links' connections."""
        return self._model.pid

    def port(self, caller: int, target: int) -> int:
        """Where a link listens."""
        return self._first_port + caller * len(self._peer_ports) + target

    def attach(self, node: int, process: Process) -> None:
        """Makes a node use its links from its next start. Its program must be dynamically linked."""
        library = str(built("redirect.so", ["redirect.c"], ["-shared", "-fPIC"]))
        preloaded = process.variables.get("LD_PRELOAD", "").split()
        process.variables["LD_PRELOAD"] = " ".join(dict.fromkeys([*preloaded, library]))
        pairs = (f"{port}:{self.port(node, target)}" for target, port in enumerate(self._peer_ports))
        process.variables["LINK_PORTS"] = " ".join(pairs)

    def limit(self, node: int, bytes_per_s: int) -> None:
        """Sets a node's bandwidth in each direction, which its connections share. 0 means no limit."""
        self._model.ask("limit", node, bytes_per_s)

    def cut(self, caller: int, target: int) -> None:
        """Makes a link silent. The connections that `target` opens to `caller` go on."""
        self._model.ask("cut", caller, target)

    def mend(self, caller: int, target: int) -> None:
        """Lets a link deliver what it has held back, as TCP does after packet loss."""
        self._model.ask("mend", caller, target)

    def reset(self, caller: int, target: int) -> None:
        """Breaks a link's open connections. New ones succeed."""
        self._model.ask("reset", caller, target)

    def received_bytes(self, node: int) -> int:
        """What a node has received from the others, whichever side has opened the connection."""
        senders = (sender for sender in range(len(self._peer_ports)) if sender != node)
        return sum(int(self._model.ask("bytes", sender, node)) for sender in senders)

    def close(self) -> None:
        self._model.close()
