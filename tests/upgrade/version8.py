"""Imports, cordons, lasting transfers, and backups of survivors: what is recorded of them, and what follows."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from weir_kit import Failure, Node, run, wait_until

from exchanges import Probe, Recorded, describe
from nodes import Request, send
from retention import read
from story import CENTURY_S, JSON, ROOT, TEXT, Write, delete, fork, offset, post, put
from tokens import OPERATOR, login
from version7 import LONG_TIMEOUT, SHORT_TIMEOUT

IMPORTS = "/v1/import/"
# The exit code of a command that conflicts with a cordon.
REFUSED = 5
# A write that an import holds off gets this status.
HELD_OFF = 503
BEFORE = b"before the import\n"
# A trimmed stream's import begins here.
EARLIEST = 100
# Each part has two messages, and the second part is a snapshot.
PARTS = (b"one\ntwo\n", b"six\nten\n", b"the\nend\n")


@dataclass(frozen=True)
class Import:
    """The import of `PARTS` into a stream."""

    name: str
    start: int = 0

    def part(self, number: int, more: Mapping[str, str] | None = None) -> Write:
        """Sends a part. The last one finishes the import."""
        is_last = number == len(PARTS) - 1
        headers = {
            **TEXT,
            "Weir-Import-Id": "recorded",
            "Weir-Import-Start": offset(self.start),
            "Weir-Import-Offset": offset(self.start + sum(map(len, PARTS[:number]))),
            "Weir-Import-Last": json.dumps(is_last),
            "Weir-Snapshot": json.dumps(number == 1),
            "Weir-Message-Lengths": "4,4",
            **(more or {}),
        }
        return Write(Request("POST", IMPORTS + self.name, headers, PARTS[number]), 200 if is_last else 202)

    def first_part(self, node: Node) -> Write:
        """Begins the import into an existing stream, whose incarnation it must name."""
        incarnation = send(node.client, Request("HEAD", ROOT + self.name)).headers["stream-incarnation"]
        return self.part(0, {"Stream-Incarnation": incarnation})

    def cancel(self, status: int = 204) -> Write:
        """Discards the parts."""
        return Write(Request("DELETE", IMPORTS + self.name, {"Weir-Import-Id": "recorded"}), status)


CLOSED = Import("imports/closed")
TRIMMED = Import("imports/trimmed", EARLIEST)
FINISHED_LATE = Import("imports/finished-late")
CANCELLED_LATE = Import("imports/cancelled-late")
# These are unfinished in the recordings. Their streams do not exist yet.
HIDDEN = Import("imports/hidden", EARLIEST)
HIDDEN_LATE = Import("imports/hidden-late")
UNWANTED = Import("imports/unwanted")
# The same for a stream that was empty, and for two with messages.
REFILLED = Import("imports/refilled", EARLIEST)
EXTENDED = Import("imports/extended", len(BEFORE))
# No test finishes this one, and nothing can discard it. So it must outlast restarts, upgrades, splits and recalls.
ENDLESS = Import("imports/endless", len(BEFORE))

RESUMED = (HIDDEN, HIDDEN_LATE, REFILLED, EXTENDED)
UNFINISHED = (*RESUMED, UNWANTED, ENDLESS)
ALL = (CLOSED, TRIMMED, FINISHED_LATE, CANCELLED_LATE, *UNFINISHED)
# What a new stream takes from its first part.
SETTINGS = {**LONG_TIMEOUT, "Stream-TTL": CENTURY_S, "Weir-Retain-Bytes": "1000"}


def first_chapter() -> Iterator[Write]:
    """What is in the stores. `into_existing` continues it."""
    for each in (CLOSED, FINISHED_LATE, CANCELLED_LATE, UNWANTED):
        yield each.part(0)
        yield each.part(1)
    for each in (TRIMMED, HIDDEN):
        yield each.part(0, SETTINGS)
        yield each.part(1)
    yield CLOSED.part(2, {"Stream-Closed": "true"})
    yield TRIMMED.part(2)
    yield put(REFILLED.name, TEXT)
    yield put(EXTENDED.name, TEXT, BEFORE)
    yield put(ENDLESS.name, TEXT, BEFORE)


def into_existing(node: Node) -> Iterator[Write]:
    """Begins the imports that must name their stream's incarnation."""
    for each in (REFILLED, EXTENDED, ENDLESS):
        yield each.first_part(node)
    yield REFILLED.part(1)
    yield ENDLESS.part(1)
    yield from _refused()


def second_chapter() -> Iterator[Write]:
    """What only the journal has after a crash."""
    yield FINISHED_LATE.part(2)
    yield CANCELLED_LATE.cancel()
    yield HIDDEN_LATE.part(0, SETTINGS)
    yield HIDDEN_LATE.part(1)
    yield EXTENDED.part(1)
    # From version 9 on, the refused append would end an import that has stalled.
    yield ENDLESS.part(0)
    yield from _refused()


def _refused() -> Iterator[Write]:
    """Replicas remember the outcomes of recent writes, and these refusals have new encodings."""
    yield ENDLESS.cancel(409)
    yield post(ENDLESS.name, TEXT, b"between the parts", HELD_OFF)
    yield put("writers/open", SHORT_TIMEOUT, status=409)


def stored() -> Iterator[Probe]:
    """Where each unfinished import continues, and all streams. The repeated parts give the imports another five minutes."""
    for each in UNFINISHED:
        yield each.part(0).request, None
    yield from _streams()


def _streams() -> Iterator[Probe]:
    for each in ALL:
        yield Request("HEAD", ROOT + each.name), None
        for query in ("offset=-1", "offset=snapshot", "offset=-1&tail=3"):
            yield Request("GET", f"{ROOT}{each.name}?{query}"), None
    yield read(TRIMMED.name, 0), None


def renew(node: Node) -> None:
    """Repeats a part before `writes`. From version 9 on, a writer ends this import if it has stalled for 15 seconds."""
    send(node.client, EXTENDED.part(0).request)


def writes() -> Iterator[Probe]:
    """Writes that the imports hold off, the imports' ends, and writes after them."""
    yield put(HIDDEN.name, TEXT).request, None
    yield post(EXTENDED.name, TEXT, b"between the parts").request, None
    for each in RESUMED:
        yield each.part(2).request, None
    for each in (*RESUMED, CLOSED, TRIMMED):
        yield post(each.name, TEXT, b"written on\n").request, None
    yield CANCELLED_LATE.part(2).request, None
    yield UNWANTED.cancel().request, None
    yield put(UNWANTED.name, JSON).request, None
    yield delete(UNWANTED.name).request, None
    yield fork("new/of-importing", ENDLESS.name, b"own\n").request, None


def stored_still() -> Iterator[Probe]:
    """The same after writes. One import still has its parts, and holds off writers."""
    yield from _streams()
    yield Request("GET", f"{ROOT}new/of-importing?offset=-1"), None
    yield ENDLESS.part(0).request, None
    yield post(ENDLESS.name, TEXT, b"between the parts").request, None


def bring_back(node: Node, backup: Path, *selection: str) -> Recorded:
    """Restores the imported streams under new names, and reads them. No hidden part may appear."""
    names = ("--prefix", "imports/", "--to", "new/imports/")
    printed = json.loads(node.require("cluster", "restore-streams", str(backup), *names, *selection, "--json"))
    found: Recorded = {"data_until": {each["source"]: each["data_until"] for each in printed["streams"]}}
    for probe, _ in _streams():
        request = replace(probe, target=probe.target.replace(ROOT, f"{ROOT}new/"))
        found[f"{request.method} {request.target}"] = describe(send(node.client, request), request)
    return found


def steer(nodes: Sequence[Node]) -> None:
    """Has the meta group apply each new command. The last node stays cordoned, and a group pinned to the second."""
    second = own_id(nodes[1])
    last = own_id(nodes[-1])
    nodes[0].require("cluster", "cordon", last)
    nodes[0].require("cluster", "cordon", second)
    nodes[0].require("cluster", "uncordon", second)
    printed = nodes[0].require("cluster", "transfer", "1", "--to", second, "--json")
    if not json.loads(printed)["pinned"]:
        raise Failure(f"the transfer was not recorded: {printed}")


def check_cordon(nodes: Sequence[Node]) -> None:
    """Checks that only the last node is cordoned, and that it cannot be made a leader."""
    last = own_id(nodes[-1])

    def is_cordoned() -> bool:
        return bool(_status(nodes[0])["cordoned_nodes"] == [int(last)])

    def is_refused() -> bool:
        return nodes[0].operate("cluster", "transfer", "1", "--to", last).returncode == REFUSED

    # A node may serve before it has applied the end of the meta group's log.
    wait_until(is_cordoned, f"the recorded cordon of node {last}")
    # On a busy machine, a transfer may first fail because its target is slow.
    wait_until(is_refused, f"the refusal of a transfer to node {last}")


def _status(node: Node) -> Recorded:
    status: Recorded = json.loads(node.operate("cluster", "status", "--json").stdout)
    return status


def has_cordons(node: Node) -> bool:
    """Whether the node's program has these commands. One that makes a recording may not."""
    return run(node.program, ["cluster", "cordon", "--help"]).returncode == 0


def own_id(node: Node) -> str:
    """The node's id in its cluster."""
    return str(_status(node)["answered_by"])


def check_accepted(node: Node) -> None:
    """On data of version 7. A sole node cannot be cordoned, so it gets the opposite command. It leaves nothing behind."""
    node.require("cluster", "uncordon", own_id(node))
    headers = {**TEXT, **login(OPERATOR), "Weir-Import-Id": "id", "Weir-Import-Last": "true"}
    answer = send(node.client, Request("POST", f"{IMPORTS}version-8", headers, b"ab"))
    if answer.status != 200:
        raise Failure(f"an import got {answer.status}: {answer.body!r}")
    send(node.client, Request("DELETE", f"{ROOT}version-8", login(OPERATOR)))
