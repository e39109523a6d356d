"""The recorded data directories: which there are, how they are kept, and their servers."""

from __future__ import annotations

import shutil
import socket
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from weir_kit import Addresses, Failure, Node, claimed
from weir_kit.bucket import Bucket, serving

import tokens
import version6
import version10
from volumes import mounted

DATA = Path(__file__).parent / "data"

# A cluster's nodes know each other by fixed peer ports. These are outside the other tests' range, and below the system's
# ephemeral range. The first one serves as a lock for all of them. It is also where a cluster's webhooks go; single nodes have
# ports of their own for that, as several are read at a time.
PORTS = range(31_400, 31_404)
WEBHOOKS = range(31_404, 31_428)
# The same as `PORTS`, for clusters that need not wait until all earlier ones were read.
VERSION_8_PORTS = range(31_430, 31_434)
VERSION_9_PORTS = range(31_434, 31_438)
VERSION_10_PORTS = range(31_438, 31_442)
VERSION_10_WEBHOOKS = range(31_442, 31_445)
NODES = 3
# Of a cluster, before any split.
GROUPS = 2


@dataclass(frozen=True)
class Recording:
    """How a data directory came to be."""

    storage: str
    nodes: int
    # How each node ended: as a crash ends it, or gracefully.
    is_killed: bool
    # The cluster version that was in force.
    version: int = 1
    # Held while the recording is made or read. A cluster's peer ports follow it.
    port: int | None = None
    # A recording with which it begins: its cluster version is raised.
    older: str | None = None
    # Whether it is a backup of the running node instead of its data directory.
    is_backup: bool = False

    @property
    def has_logins(self) -> bool:
        """Whether it also has tokens and subscriptions."""
        return self.version >= 3

    @property
    def has_retention(self) -> bool:
        """Whether it also has trims, limits, policies and conditional writes."""
        return self.version >= 5

    @property
    def has_tier(self) -> bool:
        """Whether it also has a cold tier, and the objects of its bucket."""
        return self.version >= 5 and self.storage == "redb"

    @property
    def has_snapshots(self) -> bool:
        """Whether it also has snapshots, and the rest of version6.py."""
        return self.version >= 6

    @property
    def is_split(self) -> bool:
        """Whether it was erased, and all its groups were split, between the chapters."""
        return self.version >= 6 and self.storage == "redb"

    @property
    def is_series(self) -> bool:
        """Whether it is a series of backups."""
        return self.version >= 6 and self.is_backup

    @property
    def has_writers(self) -> bool:
        """Whether it also has writer timeouts, and the rest of version7.py."""
        return self.version >= 7

    @property
    def has_points(self) -> bool:
        """Whether it has a series of backup points, beside its data directory or instead of it."""
        return self.version >= 7 and self.storage == "redb" and self.nodes == 1

    @property
    def is_recovered(self) -> bool:
        """Whether it went through `weir cluster recover` between the chapters."""
        return self.version >= 7 and self.nodes > 1

    @property
    def has_imports(self) -> bool:
        """Whether it also has finished and unfinished imports."""
        return self.version >= 8

    @property
    def awaits_repack(self) -> bool:
        """Whether its check waits a minute for a repack. Later versions have the objects of version 7, so one of theirs is enough."""
        return self.version < 8 or self == RECORDINGS["8/redb-killed"]

    @property
    def has_cordon(self) -> bool:
        """Whether one of its nodes is cordoned, and a group's leader is pinned."""
        return self.version >= 8 and self.nodes > 1

    @property
    def has_survivors(self) -> bool:
        """Whether it has a backup that its last node made without a majority."""
        return self.version >= 8 and self.nodes > 1

    @property
    def has_start_timeouts(self) -> bool:
        """Whether it also has start timeouts, and the rest of version9.py."""
        return self.version >= 9

    @property
    def has_pulled_copy(self) -> bool:
        """Whether its lagging node fetched copies, instead of getting snapshots from the leaders."""
        return self.version >= 10 and self.nodes > 1

    @property
    def has_long_journal(self) -> bool:
        """Whether its journal has summaries, and a volume of its own."""
        return self.version >= 10 and self.storage == "file"


RECORDINGS = {
    "redb-ended": Recording("redb", 1, False),
    "redb-killed": Recording("redb", 1, True),
    "file-ended": Recording("file", 1, False),
    "file-killed": Recording("file", 1, True),
    "cluster": Recording("redb", NODES, True, port=PORTS[0]),
    "3/redb-ended": Recording("redb", 1, False, 3, WEBHOOKS[0]),
    "3/redb-killed": Recording("redb", 1, True, 3, WEBHOOKS[1]),
    "3/file-killed": Recording("file", 1, True, 3, WEBHOOKS[2]),
    "3/raised": Recording("redb", 1, False, 3, WEBHOOKS[3], "redb-killed"),
    "3/cluster": Recording("redb", NODES, True, 3, PORTS[0]),
    "4/redb-killed": Recording("redb", 1, True, 4, WEBHOOKS[4]),
    "4/file-killed": Recording("file", 1, True, 4, WEBHOOKS[5]),
    "4/redb-ended": Recording("redb", 1, False, 4, WEBHOOKS[6]),
    "4/backup": Recording("redb", 1, False, 4, WEBHOOKS[7], is_backup=True),
    "4/cluster": Recording("redb", NODES, True, 4, PORTS[0]),
    "5/redb-killed": Recording("redb", 1, True, 5, WEBHOOKS[8]),
    "5/file-killed": Recording("file", 1, True, 5, WEBHOOKS[9]),
    "5/raised": Recording("redb", 1, False, 5, WEBHOOKS[10], "redb-killed"),
    "5/backup": Recording("redb", 1, False, 5, WEBHOOKS[11], is_backup=True),
    "5/cluster": Recording("redb", NODES, True, 5, PORTS[0]),
    "6/redb-killed": Recording("redb", 1, True, 6, WEBHOOKS[12]),
    "6/file-killed": Recording("file", 1, True, 6, WEBHOOKS[13]),
    "6/backups": Recording("redb", 1, False, 6, WEBHOOKS[14], is_backup=True),
    "6/cluster": Recording("redb", NODES, True, 6, PORTS[0]),
    "7/redb-killed": Recording("redb", 1, True, 7, WEBHOOKS[15]),
    "7/file-killed": Recording("file", 1, True, 7, WEBHOOKS[16]),
    "7/points": Recording("redb", 1, False, 7, WEBHOOKS[17], is_backup=True),
    "7/cluster": Recording("redb", NODES, True, 7, PORTS[0]),
    "8/redb-killed": Recording("redb", 1, True, 8, WEBHOOKS[18]),
    "8/file-killed": Recording("file", 1, True, 8, WEBHOOKS[19]),
    "8/points": Recording("redb", 1, False, 8, WEBHOOKS[20], is_backup=True),
    "8/cluster": Recording("redb", NODES, True, 8, VERSION_8_PORTS[0]),
    "9/redb-killed": Recording("redb", 1, True, 9, WEBHOOKS[21]),
    "9/file-killed": Recording("file", 1, True, 9, WEBHOOKS[22]),
    "9/points": Recording("redb", 1, False, 9, WEBHOOKS[23], is_backup=True),
    "9/cluster": Recording("redb", NODES, True, 9, VERSION_9_PORTS[0]),
    "10/redb-killed": Recording("redb", 1, True, 10, VERSION_10_WEBHOOKS[0]),
    "10/file-killed": Recording("file", 1, True, 10, VERSION_10_WEBHOOKS[1]),
    "10/points": Recording("redb", 1, False, 10, VERSION_10_WEBHOOKS[2], is_backup=True),
    "10/cluster": Recording("redb", NODES, True, 10, VERSION_10_PORTS[0]),
}


@contextmanager
def scratch() -> Iterator[Path]:
    """A temporary folder for a recording. The logs in it outlast a failure."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        try:
            yield Path(home)
        except (Failure, OSError) as failure:
            kept = tempfile.mkdtemp(prefix="weir-logs-")
            for log in Path(home).glob("*log*"):
                shutil.copy(log, kept)
            raise Failure(f"{failure}\nthe logs are in {kept}") from failure


def held(port: int | None) -> AbstractContextManager[socket.socket | None]:
    """Holds a recording's port, if it has one."""
    return nullcontext() if port is None else claimed(port)


def bucket_of(recording: Recording, home: Path) -> AbstractContextManager[Bucket | None]:
    """Serves a recording's bucket, if it has one."""
    return serving(home / "bucket") if recording.has_tier else nullcontext()


def volume_of(recording: Recording, home: Path) -> AbstractContextManager[None]:
    """Mounts an empty volume for a recording's journal, if it has one."""
    return mounted(home / version10.JOURNAL, version10.VOLUME_BYTES) if recording.has_long_journal else nullcontext()


def servers(recording: Recording, weir: Path, home: Path, more: Sequence[str] = ()) -> list[Node]:
    """The servers of a data directory; they do not run yet."""
    nodes = list(_servers(recording, weir, home, more))
    if recording.has_logins:
        operator = home / "operator"
        operator.write_text(tokens.OPERATOR)
        for node in nodes:
            node.variables |= {
                "WEIR_AUTH": "on",
                "WEIR_AUTH_TOKEN_FILE": str(operator),
                "WEIR_AUTH_ANONYMOUS": tokens.ANONYMOUS,
                "WEIR_WEBHOOK_NETWORKS": "loopback",
            }
    if recording.has_snapshots:
        for node in nodes:
            node.variables["WEIR_STREAM_ROOTS"] = version6.STREAM_ROOTS
    return nodes


def _servers(recording: Recording, weir: Path, home: Path, more: Sequence[str]) -> Iterator[Node]:
    common = ["--storage", recording.storage, *more]
    if recording.nodes == 1:
        yield Node(weir, ["dev", *common, "--data-dir", home / "node-1"], home / "node-1.log")
        return
    assert recording.port, "a cluster has fixed ports"
    peers = [recording.port + number for number in range(1, recording.nodes + 1)]
    nodes = ["--groups", str(GROUPS), "--nodes", ",".join(f"127.0.0.1:{port}" for port in peers)]
    for number, port in enumerate(peers, 1):
        arguments = ["serve", *common, *nodes, "--data-dir", home / f"node-{number}"]
        yield Node(weir, arguments, home / f"node-{number}.log", addresses=Addresses(peer=port))


def pack(name: str, home: Path) -> None:
    """Packs data directories. Journal segments are mostly zeros, and stay sparse in the archive and when unpacked."""
    nodes = sorted(path.name for path in home.iterdir() if path.is_dir())
    (DATA / name).parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="weir-") as holes:
        # tar looks for zeros only in files that have holes.
        subprocess.run(["cp", "-a", "--sparse=always", *(home / node for node in nodes), holes], check=True)
        settings = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-I", "gzip -9n"]
        subprocess.run(["tar", "-C", holes, *settings, "-cf", DATA / f"{name}.tar.gz", *nodes], check=True)


def unpack(name: str, home: Path) -> None:
    """The data directories, as they were."""
    with tarfile.open(DATA / f"{name}.tar.gz") as archive:
        # Without this newer versions of Python warn, and older ones do not know it.
        archive.extraction_filter = getattr(tarfile, "data_filter", lambda member, path: member)
        archive.extractall(home)
