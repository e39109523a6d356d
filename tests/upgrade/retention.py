"""Trims, limits, policies, quotas and conditional writes: those that are recorded, and what follows from them."""

from __future__ import annotations

import json
from collections.abc import Iterator

from weir_kit import Node

from exchanges import LIST, POLICIES, USAGE, Probe, record
from nodes import Request, send
from story import CENTURY_S, DAY_S, JSON, ROOT, TEXT, Producer, Write, delete, fork, long_text, offset, post, put, trim
from tokens import OPERATOR, login

PRODUCER = Producer("trims/producer", "trimmed", 0, 2)
# Its last write had an expected offset.
CONDITIONAL = Producer("conditions/account", "conditional", 0, 0)
LINES = b"".join(b"line %04d\n" % number for number in range(30))
# Each takes 8 positions.
MESSAGES = b"[%s]" % b",".join(b'{"n":%d}' % number for number in range(10))
# With this many forks, some are in their source's group and some in another one.
FORKS = 4


def policy(prefix: str, path: str = "", **fields: int) -> Write:
    """Sets a policy, or with the path `/delete` deletes it."""
    body = json.dumps({"prefix": prefix, **fields}).encode()
    return Write(Request("POST", POLICIES + path, {**JSON, **login(OPERATOR)}, body), 200)


def expecting(position: int) -> dict[str, str]:
    """The headers of a text that is appended only at this position."""
    return {**TEXT, "Stream-Expected-Offset": offset(position)}


def first_chapter() -> Iterator[Write]:
    """What is in the stores."""
    for name in ("text", "late", "all", "source", "deleted"):
        yield put(f"trims/{name}", TEXT, LINES)
    yield trim("trims/text", 100)
    yield trim("trims/all", len(LINES))
    yield put("trims/json", JSON, MESSAGES)
    yield trim("trims/json", 24)
    yield put("trims/long", TEXT, long_text(300_000))
    yield trim("trims/long", 170_001)
    yield put("trims/closed", {**TEXT, "Stream-Closed": "true"}, LINES)
    yield trim("trims/closed", 290)
    yield put(PRODUCER.stream, TEXT)
    for seq in range(PRODUCER.seq + 1):
        yield post(PRODUCER.stream, PRODUCER.said(seq), b"write %03d\n" % seq, 200)
    yield trim(PRODUCER.stream, 30)
    yield from _forks()
    yield from _limits()
    yield put(CONDITIONAL.stream, TEXT)
    yield post(CONDITIONAL.stream, expecting(0), b"deposit 1\n")
    yield post(CONDITIONAL.stream, expecting(0), b"refused\n", 409)


def _forks() -> Iterator[Write]:
    for number in range(FORKS):
        yield fork(f"trims/before-{number}", "trims/source", b"forked before the trim\n", offset="150")
    yield trim("trims/source", 200)
    for number in range(FORKS):
        yield fork(f"trims/after-{number}", "trims/source", b"forked after the trim\n")
    yield trim("trims/before-0", 50)
    yield trim("trims/after-0", 307)
    yield trim("trims/deleted", 40)
    yield fork("trims/of-deleted", "trims/deleted")
    yield delete("trims/deleted")


def _limits() -> Iterator[Write]:
    yield policy("policies/size", retain_bytes=100)
    yield policy("policies/size/all", retain_all=True)
    yield policy("policies/age", retain_seconds=int(DAY_S))
    yield policy("policies/deleted", retain_bytes=1_000)
    yield policy("quotas/bytes", max_bytes=100)
    for name, limits in (
        ("limits/size", {"Weir-Retain-Bytes": "100"}),
        ("limits/second", {"Weir-Retain-Seconds": "1"}),
        # Age counts only while the cluster runs, so these messages are still there years later.
        ("limits/day", {"Weir-Retain-Seconds": DAY_S}),
        ("limits/both", {"Weir-Retain-Bytes": "1000000", "Weir-Retain-Seconds": CENTURY_S}),
        ("policies/size/own", {"Weir-Retain-Bytes": "5000"}),
        *((f"policies/{name}/stream", {}) for name in ("size", "size/all", "age", "deleted")),
    ):
        yield put(name, {**TEXT, **limits}, LINES)
        yield post(name, TEXT, LINES[:100])
    yield put("quotas/bytes/full", TEXT, LINES)
    for number in range(2):
        yield put(f"quotas/streams/{number}", TEXT)


def wait_for_limits(node: Node) -> None:
    """Waits until the first chapter's limits have trimmed their streams."""
    record(node, [(read(name, 0), 410) for name in ("limits/size", "limits/second", "policies/size/stream")])
    record(node, [(read("limits/second", 399), 410)])


def second_chapter() -> Iterator[Write]:
    """What only the journal has after a crash."""
    yield trim("trims/late", 120)
    yield fork("trims/late-fork", "trims/late", b"a late fork\n")
    yield post(CONDITIONAL.stream, {**CONDITIONAL.said(0), **expecting(10)}, b"deposit 2\n", 200)
    yield post(CONDITIONAL.stream, expecting(10), b"refused\n", 409)
    yield policy("policies/deleted", "/delete")
    yield policy("quotas/streams", max_streams=2)


def incarnation(node: Node) -> str:
    """What a client has stored with its offset."""
    return send(node.client, Request("HEAD", ROOT + CONDITIONAL.stream)).headers["stream-incarnation"]


def read(name: str, position: int) -> Request:
    """Reads from a position."""
    return Request("GET", f"{ROOT}{name}?offset={offset(position)}")


def stored() -> Iterator[Probe]:
    """Policies, usage, and all streams."""
    yield Request("GET", POLICIES, login(OPERATOR)), 200
    for prefix in ("trims", "policies"):
        yield Request("GET", f"{USAGE}?prefix={prefix}&limit=100", login(OPERATOR)), 200
    yield Request("GET", f"{LIST}?prefix=trims/"), None
    yield from _streams()


def _streams() -> Iterator[Probe]:
    targets = {write.request.target for chapter in (first_chapter, second_chapter) for write in chapter()}
    for target in sorted(target for target in targets if target.startswith(ROOT)):
        # A node learns of a policy a moment after it has started.
        yield Request("HEAD", target), 200 if "/policies/" in target else None
        yield Request("GET", f"{target}?offset=-1"), None
    for name, position in (("text", 99), ("text", 100), ("long", 250_000), ("before-1", 0), ("after-1", 199)):
        yield read(f"trims/{name}", position), None
    yield Request("GET", f"{ROOT}trims/json?offset=-1&tail=100"), None


def writes(known_incarnation: str) -> Iterator[Probe]:
    """Writes that continue the stored data, or contradict it."""
    for write in _writes(known_incarnation):
        yield write.request, None
    # The recorded limits go on trimming.
    for name in ("limits/size", "policies/size/stream"):
        yield read(name, 699), 410


def _writes(known_incarnation: str) -> Iterator[Write]:
    yield trim("trims/text", 50)
    yield trim("trims/text", 150)
    yield trim("trims/json", 25)
    yield trim("trims/before-1", 160)
    yield delete("trims/before-2")
    yield post("trims/all", TEXT, b"written on\n")
    yield post("trims/closed", TEXT, b"too late")
    yield fork("new/of-trimmed", "trims/long", b"new", offset="299900")
    yield fork("new/too-early", "trims/long", offset="170000")
    yield put("limits/size", {**TEXT, "Weir-Retain-Bytes": "100"})
    yield put("limits/size", {**TEXT, "Weir-Retain-Bytes": "101"})
    for name in ("limits/size", "policies/size/stream", "policies/size/all/stream", "policies/size/own"):
        yield post(name, TEXT, LINES)
        yield post(name, TEXT, LINES[:100])
    yield post(CONDITIONAL.stream, expecting(10), b"refused\n")
    yield post(CONDITIONAL.stream, expecting(20), b"deposit 3\n")
    # After a restore, this one is refused.
    yield post(CONDITIONAL.stream, {**TEXT, "Stream-Incarnation": known_incarnation}, b"deposit 4\n")


def stored_still() -> Iterator[Probe]:
    """The same after writes. Retries are still duplicates, and quotas still refuse."""
    yield from (probe for probe in _streams() if "/quotas/bytes/" not in probe[0].target)
    yield Request("GET", f"{ROOT}new/of-trimmed?offset=-1"), None
    yield post(PRODUCER.stream, PRODUCER.said(1), b"again").request, None
    yield post(CONDITIONAL.stream, {**CONDITIONAL.said(0), **expecting(10)}, b"again").request, None
    # A node refuses once it has added up the totals. Until then these appends succeed: one for each node of a cluster.
    yield from [(post("quotas/bytes/full", TEXT, b"too much").request, 413)] * 3
    yield put("quotas/streams/too-many", TEXT).request, None
