"""Snapshots, policies for each child, subscriptions below a root, and erasure: what is recorded of them, and what follows."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import chain

from weir_kit import Node

from exchanges import LIST, ROOTED, USAGE, Probe, Recorded, record
from nodes import Request
from retention import FORKS, LINES, MESSAGES, policy, read
from story import DAY_S, JSON, ROOT, TEXT, Write, delete, fork, offset, post, put, trim
from subscriptions import HOST, LEASE_MS
from tokens import OPERATOR, login

STREAM_ROOTS = "teams/*"
SNAPSHOT = {**JSON, "Weir-Snapshot": "true"}
# With this many streams, each group has some.
LINKED = 8
EARLIEST = "stream-earliest-offset"


def _rooted(method: str, path: str, body: object = None) -> Request:
    """A request for the subscription below a root."""
    return Request(method, f"{ROOTED}subscriptions/billing{path}", HOST, json.dumps(body).encode() if body else b"")


def first_chapter() -> Iterator[Write]:
    """What is in the stores."""
    for name in ("kept", "trimmed", "late"):
        yield put(f"snapshots/{name}", JSON, MESSAGES)
        yield post(f"snapshots/{name}", SNAPSHOT, b'{"state":1}')
        yield post(f"snapshots/{name}", JSON, b'{"n":10}')
    for number in range(FORKS):
        yield fork(f"snapshots/fork-{number}", "snapshots/kept", b'["own"]')
    yield fork("snapshots/earlier", "snapshots/kept", offset="16")
    yield policy("children/*", retain_bytes=100, max_streams=2)
    yield policy("emptied", retain_seconds=int(DAY_S), delete_when_empty=True)
    for name in ("children/full/0", "children/full/1", "children/other/0", "emptied/young"):
        yield put(name, TEXT, LINES)
        yield post(name, TEXT, LINES[:100])
    yield put("teams/red/wakes", JSON)
    for number in range(LINKED):
        yield put(f"teams/red/orders/{number}", TEXT, b"before the subscription\n")
    config = {"type": "pull-wake", "wake_stream": "wakes", "pattern": "orders/*", "lease_ttl_ms": LEASE_MS}
    yield Write(_rooted("PUT", "", config), 201)
    yield put("erased/deleted", TEXT, LINES)
    yield put("erased/trimmed", TEXT, LINES)


def wait_for_limits(node: Node) -> None:
    """Waits until the policy for each child has trimmed its streams."""
    record(node, [(read(f"children/{name}", 0), 410) for name in ("full/0", "full/1", "other/0")])


def dropped() -> Iterator[Write]:
    """Drops data that is in the cold tier by now, for an erasure. The trim cuts a block."""
    yield delete("erased/deleted")
    yield trim("erased/trimmed", 150)


def second_chapter() -> Iterator[Write]:
    """What only the journal has after a crash."""
    yield post("snapshots/late", SNAPSHOT, b'{"state":2}')
    yield post("snapshots/trimmed", {"Weir-Trim-Before": "now"})


def stored() -> Iterator[Probe]:
    """All streams, the lists that version 6 adds, and the subscription."""
    yield from _streams()
    yield Request("GET", f"{LIST}?prefix=snapshots/&order=updated"), None
    yield Request("GET", f"{USAGE}?prefix=children/full", login(OPERATOR)), 200
    yield _rooted("GET", ""), None


def _streams() -> Iterator[Probe]:
    targets = {write.request.target for write in first_chapter()}
    for target in sorted(targets):
        if "/snapshots/" in target:
            yield Request("GET", f"{target}?offset=snapshot"), None
            yield Request("GET", f"{target}?offset=-1&tail=3&before={offset(16)}"), None
        elif target.startswith(ROOT) and "/teams/" not in target:
            # A node learns of a policy a moment after it has started.
            yield Request("HEAD", target), None if "/erased/" in target else 200
            yield Request("GET", f"{target}?offset=-1"), None


def correct_lost_snapshots(told: dict[str, list[Recorded]]) -> None:
    """Up to 0.1.0, a trimmed stream without a snapshot passed its rest off as the state. The right result is a refusal."""
    answers = [(exchange["ask"], exchange["answer"]) for exchange in chain(told["stored"], told["stored still"])]
    answers += (item for found in told.get("imports brought back", []) for item in found.items())
    for ask, answer in answers:
        headers = answer["headers"] if ask.endswith("?offset=snapshot") else {}
        if EARLIEST in headers and "stream-snapshot-offset" not in headers:
            answer.clear()
            answer |= {
                "status": 410,
                "headers": {EARLIEST: headers[EARLIEST]},
                "problem": "urn:weir:problem:offset-trimmed",
            }


def writes() -> Iterator[Probe]:
    """Writes that continue the stored data."""
    yield post("snapshots/fork-0", SNAPSHOT, b'{"state":3}').request, None
    yield fork("new/of-snapshot", "snapshots/fork-1").request, None
    yield Request("GET", f"{ROOT}new/of-snapshot?offset=snapshot"), None
    # The recorded policy goes on trimming.
    yield post("children/other/0", TEXT, LINES[:100]).request, None
    yield read("children/other/0", 399), 410
    # The recorded watches go on waking.
    yield post("teams/red/orders/0", TEXT, b"news\n").request, None
    yield _rooted("GET", ""), b'"condition":"awake"'
    yield _rooted("POST", "/claim", {"worker": "new"}), None


def stored_still() -> Iterator[Probe]:
    """The same after writes. The quota of a child still refuses."""
    yield from _streams()
    yield _rooted("GET", ""), None
    yield put("children/full/too-many", TEXT).request, None
