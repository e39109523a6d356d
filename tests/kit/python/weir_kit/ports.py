"""Finds loopback ports that no other test uses."""

import contextlib
import itertools
import random
import socket
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Self

from .waiting import Failure, wait_until

HOST = "127.0.0.1"

# Blocks of ports above those of the Rust tests, and below the fixed ones of the recorded releases.
BLOCKS = range(20_100, 31_400, 50)
# A benchmark starts hundreds of servers, one after the other, so it must give old blocks back.
MAX_CLAIMS = 50
# All recordings of clusters take turns on one port, and some need minutes on a busy machine.
CLAIM_TIMEOUT_S = 1800

_blocks = itertools.cycle(random.sample(BLOCKS, len(BLOCKS)))
_claims: deque[socket.socket] = deque()


@dataclass(frozen=True)
class Addresses:
    """The ports on which a node listens. The system chooses those that are 0."""

    peer: int = 0
    client: int = 0
    admin: int = 0

    @classmethod
    def dev(cls, base_port: int, index: int = 0) -> Self:
        """The layout of `weir dev --base-port` and of the manual. The first node has the index 0."""
        client = base_port + 10 * index
        return cls(client - 1, client, client + 2)

    def flags(self) -> list[str]:
        ports = {"listen": self.client, "admin-listen": self.admin, "peer-listen": self.peer}
        return [f"--{flag}={HOST}:{port}" for flag, port in ports.items()]


def free_addresses(count: int) -> list[Addresses]:
    """Three consecutive ports for each of `count` nodes."""
    base = free_base_port(range(3 * count))
    return [Addresses(port, port + 1, port + 2) for port in range(base, base + 3 * count, 3)]


def free_dev_addresses(count: int, base_port: int | None = None) -> list[Addresses]:
    """Ports for `count` nodes in the layout of `weir dev`. A given `base_port` is used without a check."""
    base = base_port or free_base_port(range(-1, Addresses.dev(0, count - 1).admin + 1))
    return [Addresses.dev(base, index) for index in range(count)]


def free_base_port(offsets: Iterable[int]) -> int:
    """A port whose neighbours at these offsets, from -1 to 47, are free. The kit gives them to no other process."""
    offsets = list(offsets)
    for first in itertools.islice(_blocks, len(BLOCKS)):
        with contextlib.suppress(OSError), contextlib.ExitStack() as probes:
            claim, *_ = [probes.enter_context(_bound(first + 2 + offset)) for offset in [-2, *offsets]]
            _claims.append(claim.dup())
            if len(_claims) > MAX_CLAIMS:
                _claims.popleft().close()
            return first + 2
    raise Failure("no ports are free")


@contextlib.contextmanager
def claimed(port: int) -> Iterator[socket.socket]:
    """Waits for a port that serves as a lock, and holds it. Until the socket listens, it refuses connections."""
    what = f"port {port}, which another run of these tests may hold"
    with wait_until(lambda: _bound(port), what, CLAIM_TIMEOUT_S, poll_s=0.2, tolerate=(OSError,)) as claim:
        yield claim


def is_listening(port: int, host: str = HOST) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((host, port)) == 0


def _bound(port: int) -> socket.socket:
    with socket.socket() as probe:
        probe.bind((HOST, port))
        return probe.dup()
