"""A journal that has a volume of its own, and is long enough to have summaries. Clients see neither."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from weir_kit import Failure, Node, wait_until

from nodes import Request, send
from story import BYTES, Write, delete, post, put
from tokens import OPERATOR, login

JOURNAL = Path("node-1", "journal")
VOLUME_BYTES = 8 << 30
# With this, a sole node keeps as long a journal as a cluster does for an absent node.
LONG_LOG = ("--keep-log-bytes", "2GiB")
SUMMARIES = 3
# Zeros are holes in the archive.
BALLAST = bytes(2 << 20)
BALLAST_APPENDS = 16


def ballast(home: Path) -> Iterator[Write]:
    """Lengthens the journal until its first segments have summaries, and leaves nothing in the stores."""
    while len(list((home / JOURNAL).glob("*.summary"))) < SUMMARIES:
        yield put("ballast", BYTES)
        yield from [post("ballast", BYTES, BALLAST)] * BALLAST_APPENDS
        yield delete("ballast")


def require_files(home: Path) -> None:
    """Checks that a recording has what it was made for."""
    if not (home / JOURNAL).with_name("JOURNAL_VOLUME").exists() or not any((home / JOURNAL).glob("*.summary")):
        raise Failure("the data directory lacks the record of the journal's volume, or summaries")


def check_volume(node: Node) -> None:
    """Checks that the node reports its journal's volume."""
    metrics = Request("GET", "/metrics", login(OPERATOR))
    wait_until(lambda: b"\nweir_journal_free_bytes " in send(node.admin, metrics).body, "the volume's metric")
