"""A TCP proxy for each link between nodes, which can be broken or narrowed. Nodes are numbered from 0."""

import contextlib
import itertools
import socket
import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from weir_kit import free_base_port

CHUNK_BYTES = 4096
# Loopback's own buffers would hold many seconds of a narrow link.
BUFFER_BYTES = 64 << 10
POLL_S = 0.05


class Link(NamedTuple):
    """The connections that one node opens to another."""

    caller: int
    target: int


class Links:
    """The peer ports must be at least as far apart as there are nodes."""

    def __init__(self, peer_ports: Sequence[int]) -> None:
        self.peer_ports = peer_ports
        # These are silent, and deliver what they have held back once they are mended, as TCP does after packet loss.
        self.broken: set[Link] = set()
        # The bandwidth of a node in each direction, which its connections share.
        self.bytes_per_s: dict[int, int] = {}
        self.port_offsets = [0] * len(peer_ports)
        self._busy_until: dict[tuple[int, str], float] = defaultdict(float)
        self._lock = threading.Lock()
        self._listeners: list[socket.socket] = []

    def start(self) -> None:
        """Starts the proxies, and sets what each node must add to a peer port to reach them."""
        nodes = range(len(self.peer_ports))
        base = free_base_port(range(self.peer_ports[-1] - self.peer_ports[0] + len(nodes)))
        self.port_offsets = [base - self.peer_ports[0] + node for node in nodes]
        for caller, target in itertools.product(nodes, nodes):
            listener = socket.create_server(("127.0.0.1", self.peer_ports[target] + self.port_offsets[caller]))
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
            self._listeners.append(listener)
            threading.Thread(target=self._accept, args=(listener, Link(caller, target)), daemon=True).start()

    def close(self) -> None:
        self.broken.clear()
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)

    def _accept(self, listener: socket.socket, link: Link) -> None:
        with contextlib.suppress(OSError), listener:
            while True:
                near, _ = listener.accept()
                threading.Thread(target=self._serve, args=(near, link), daemon=True).start()

    def _serve(self, near: socket.socket, link: Link) -> None:
        self._wait_until_mended(link)
        address = ("127.0.0.1", self.peer_ports[link.target])
        with contextlib.suppress(OSError), near, socket.create_connection(address) as far:
            back = threading.Thread(target=self._carry, args=(far, near, link, link.target, link.caller), daemon=True)
            back.start()
            self._carry(near, far, link, link.caller, link.target)
            back.join()

    def _carry(self, source: socket.socket, sink: socket.socket, link: Link, sender: int, receiver: int) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(CHUNK_BYTES):
                self._throttle(sender, "out", len(chunk))
                self._throttle(receiver, "in", len(chunk))
                self._wait_until_mended(link)
                sink.sendall(chunk)
        self._wait_until_mended(link)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def _wait_until_mended(self, link: Link) -> None:
        while link in self.broken:
            time.sleep(POLL_S)

    def _throttle(self, node: int, direction: str, length: int) -> None:
        if rate := self.bytes_per_s.get(node):
            with self._lock:
                now = time.monotonic()
                due = max(now, self._busy_until[node, direction]) + length / rate
                self._busy_until[node, direction] = due
            time.sleep(due - now)
