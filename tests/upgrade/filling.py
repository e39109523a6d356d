"""How a data directory is filled: in two chapters, between which the stores are written out."""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from weir_kit import Failure, Node, running, settle
from weir_kit.bucket import Bucket

import points
import retention
import series
import story
import subscriptions
import tier
import tokens
import version6
import version7
import version8
import version9
import version10
from directories import GROUPS, Recording, servers, unpack
from exchanges import address
from nodes import send, split, upgrade

# Longer than the interval of checkpoints and of the removal of expired streams.
UPKEEP_S = 8
# Longer than it takes until all groups have told subscriptions what is new.
QUIET_S = 2

# The minimum, so that a node that misses a few writes needs a snapshot.
SHORT_LOG = ("--keep-log-bytes", "4096", "--log-filter", "info,openraft=info")
CHECKPOINTS = 4


def write(nodes: Sequence[Node], writes: Iterable[story.Write]) -> None:
    """Has it written, by one node after the other."""
    for turn, each in enumerate(writes):
        request = each.request
        answer = send(address(nodes[turn % len(nodes)], request.target), request)
        if answer.status != each.status:
            raise Failure(f"{request.method} {request.target[:80]}: {answer.status} {answer.body.decode()}")


def first_chapter(recording: Recording) -> Iterator[story.Write]:
    """What is in the stores."""
    if recording.older is None:
        yield from story.first_chapter()
    if recording.has_logins:
        yield from tokens.first_chapter()
        yield from subscriptions.first_chapter(recording.port or 0)
    if recording.has_retention:
        yield from retention.first_chapter()
    if recording.has_snapshots:
        yield from version6.first_chapter()
    if recording.has_writers:
        yield from version7.first_chapter()
    if recording.has_imports:
        yield from version8.first_chapter()
    if recording.has_start_timeouts:
        yield from version9.first_chapter()


def second_chapter(recording: Recording) -> Iterator[story.Write]:
    """What only the journal has after a crash."""
    if recording.older is None:
        yield from story.second_chapter()
    if recording.has_logins:
        yield from tokens.second_chapter()
        yield from subscriptions.second_chapter()
    if recording.has_retention:
        yield from retention.second_chapter()
    if recording.has_snapshots:
        yield from version6.second_chapter()
    if recording.has_writers:
        yield from version7.second_chapter()
    if recording.has_imports:
        yield from version8.second_chapter()
    if recording.has_start_timeouts:
        yield from version9.second_chapter()


def settle_first_chapter(recording: Recording, nodes: Sequence[Node], bucket: Bucket | None) -> None:
    """Adds the writes that depend on responses, and waits until the nodes have enforced limits and filled the bucket."""
    if recording.has_imports:
        write(nodes, version8.into_existing(nodes[0]))
    if recording.has_start_timeouts:
        write(nodes, version9.into_existing(nodes[0]))
    if recording.has_retention:
        retention.wait_for_limits(nodes[0])
    if recording.has_snapshots:
        version6.wait_for_limits(nodes[0])
    if bucket:
        tier.fill(nodes[0], bucket, lambda writes: write(nodes, writes))
    if recording.has_snapshots:
        write(nodes, version6.dropped())
    if recording.has_writers:
        version7.wait_for_timeout(nodes[0], "writers/abandoned")
        version7.wait_for_records(nodes[0], bucket)


def recover(nodes: Sequence[Node]) -> None:
    """Begins a new history with all nodes. The earlier one's objects could not be erased without the prune."""
    nodes[0].require("cluster", "recover", "--yes")
    settle(nodes)
    nodes[0].require("cluster", "tier", "prune", "--yes")


def erase_and_split(recording: Recording, nodes: Sequence[Node]) -> None:
    """Splits each group. That parts forks from their sources, subscriptions from their streams, and streams that share objects."""
    if recording.is_split:
        nodes[0].require("cluster", "erase", "--wait")
        split(nodes, 1 if recording.nodes == 1 else GROUPS)


def last_chapter(nodes: Sequence[Node], bucket: Bucket | None) -> None:
    """Waits for the second chapter's uploads, and writes what stays local."""
    if bucket:
        tier.wait_for_uploads(nodes[0])
        write(nodes, tier.last_chapter())


def begin(recording: Recording, node: Node) -> None:
    """Raises the cluster version, and checks that it is the recording's."""
    if recording.version == 1:
        return
    version = upgrade(node)
    if version != recording.version:
        raise Failure(f"this program's cluster version is {version}, the recording's {recording.version}")


@dataclass(frozen=True)
class Clients:
    """What clients remember from the time of the recording."""

    claims: Mapping[str, subscriptions.Claim]
    incarnation: str = ""


def work(recording: Recording, node: Node) -> Clients:
    """Has workers take wakes, and returns what clients need to go on."""
    if not recording.has_logins:
        return Clients({})
    if recording.has_start_timeouts:
        version9.end_second_chapter(node)
    claims = subscriptions.work(node)
    time.sleep(QUIET_S)
    if recording.has_writers:
        version7.wait_for_timeout(node, "writers/abandoned-late")
    return Clients(claims, retention.incarnation(node) if recording.has_retention else "")


def in_the_past(nodes: Sequence[Node]) -> Sequence[Node]:
    """Runs servers with a clock ten years in the past, so that all short TTLs have run out when a recording is read."""
    libraries = [str(path) for path in Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")]
    if not libraries:
        raise Failure("recordings are made with libfaketimeMT.so.1 (Debian: apt-get install faketime)")
    for node in nodes:
        node.variables |= {"LD_PRELOAD": libraries[0], "FAKETIME": "-3650d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    return nodes


def fill_one(recording: Recording, weir: Path, home: Path, bucket: Bucket | None) -> Clients:
    """One node: both chapters, and its end."""
    if recording.older is not None:
        unpack(recording.older, home)
    flags = version10.LONG_LOG if recording.has_long_journal else ()
    node = in_the_past(servers(recording, weir, home, flags))[0]
    if bucket:
        tier.connect([node], bucket, tier.AT_ONCE)
    with running([node]):
        begin(recording, node)
        write([node], first_chapter(recording))
        settle_first_chapter(recording, [node], bucket)
        if recording.has_long_journal:
            write([node], version10.ballast(home))
        time.sleep(UPKEEP_S)
        if recording.has_points:
            points.add(node, home / "backup")
        elif recording.is_series:
            # The last backup removes the first of these.
            for _ in range(series.KEEP):
                series.add(node, home / "backup")
        erase_and_split(recording, [node])
        write([node], second_chapter(recording))
        clients = work(recording, node)
        if recording.has_points:
            points.add(node, home / "backup")
        last_chapter([node], bucket)
        if recording.has_points and recording.is_backup:
            points.add(node, home / "backup")
        elif recording.is_series:
            series.add(node, home / "backup")
        elif recording.is_backup:
            node.require("cluster", "backup", str(home / "backup"))
        if recording.is_killed:
            node.kill()
        else:
            node.stop()
    if recording.has_long_journal:
        version10.require_files(home)
    if recording.is_backup:
        shutil.rmtree(home / "node-1")
        if bucket:
            bucket.clear()
    return clients


def fill_three(recording: Recording, weir: Path, home: Path, bucket: Bucket | None) -> Clients:
    """Three nodes, of which the last misses the first chapter and gets a snapshot or a copy. The first ends gracefully before
    the last writes, the others are killed after them."""
    nodes = in_the_past(servers(recording, weir, home, SHORT_LOG))
    if bucket:
        tier.connect(nodes, bucket, tier.AT_ONCE)
    with running(nodes):
        settle(nodes)
        begin(recording, nodes[0])
        # The cluster records authentication only while all nodes respond.
        if recording.has_writers:
            version7.wait_for_records(nodes[0], None)
        first, second, last = nodes
        last.kill()
        write([first, second], first_chapter(recording))
        settle_first_chapter(recording, [first, second], bucket)
        # The log is purged up to an older checkpoint, so several are needed before the last node's missing entries are gone.
        for turn in range(CHECKPOINTS):
            time.sleep(UPKEEP_S)
            write([first, second], story.between(turn))
        last.start()
        last.wait_until_serving()
        settle(nodes)
        sign = "copying a replica" if recording.has_pulled_copy else "install_full_snapshot"
        if sign not in last.log.read_text():
            raise Failure("the last node got no snapshot or copy")
        if recording.is_recovered:
            recover(nodes)
        # After the recovery, which ends cordons. The erasure puts this into the meta group's snapshot.
        if recording.has_cordon:
            version8.steer(nodes)
        erase_and_split(recording, nodes)
        # The same for its log.
        if recording.has_cordon:
            version8.steer(nodes)
        write(nodes, second_chapter(recording))
        clients = work(recording, second)
        first.stop()
        last_chapter([second, last], bucket)
        write([second, last], [story.post("text", story.TEXT, b"written by two\n")] * 2)
        second.kill()
        if recording.has_survivors:
            last.require("cluster", "backup", str(home / "backup"), "--survivors")
        last.kill()
    return clients
