"""Puts the three servers of a run of replies.py into the kit's model of a cloud."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from weir_kit import Disk, Links

CAPACITY_BYTES = 16 << 30


@contextmanager
def modelled_cloud(home: Path, peer_ports: Sequence[int]) -> Iterator[Links]:
    """Mounts a gp3 volume on each server's data directory. The servers must reach each other through the links."""
    with ExitStack() as stack:
        for node in range(len(peer_ports)):
            stack.enter_context(Disk(home / f"node-{node}", capacity_bytes=CAPACITY_BYTES))
        yield stack.enter_context(Links(peer_ports))
