"""Requests with an older program's responses: recorded once, and compared with those of every later program."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import groupby
from typing import Any

from weir_kit import Failure, Node, attempts

import offsets
from nodes import Answer, Connections, Request, send

# Headers that depend on the stored data: if one of these appears or disappears, the stream has changed. All other headers
# belong to the interface, which interface.txt describes.
TOLD = (
    "content-type",
    "etag",
    "stream-next-offset",
    "stream-up-to-date",
    "stream-closed",
    "stream-ttl",
    "stream-expires-at",
    "stream-earliest-offset",
    "stream-snapshot-offset",
    "weir-retain-bytes",
    "weir-retain-seconds",
    "weir-writer-timeout",
    "weir-abandoned",
    "producer-epoch",
    "producer-seq",
    "producer-expected-seq",
    "producer-received-seq",
)
# Recorded from cluster version 5 on, for successful reads.
INCARNATION = "stream-incarnation"
# A restore changes these headers for all streams, and a new stream has other ones in each run.
IDENTITY = ("etag", INCARNATION)
LIST = "/v1/streams"
POLICIES = "/v1/policies"
USAGE = "/v1/usage"
TOKENS = "/v1/tokens"
SUBSCRIPTIONS = "/v1/stream/__ds/"
ROOTED = "/v1/stream/teams/red/__ds/"
# Streams that workers read to learn of wakes.
WAKES = "/v1/stream/wakes/"
# Their responses are compared field by field.
IN_JSON = (LIST, TOKENS, POLICIES, USAGE, SUBSCRIPTIONS, ROOTED, WAKES)
# Fields that are different each time, or say in words what others say as well.
VARYING: tuple[str, ...] = ("at", "failure", "failures", "last_failure", "message", "token", "ts", "wake_id")
VARYING += ("lease_expires_at", "next_attempt_at")
# The same for usage. How much is tiered also depends on the free disk space.
VARYING += ("busiest", "bytes_per_minute", "tiered_bytes")
# Longer bodies are recorded by their hash.
SHORT_BYTES = 300
# How long something may take that happens by itself.
PATIENCE_S = 60
READS_AT_A_TIME = 8

Recorded = dict[str, Any]
# A request, and what it must eventually get, if that takes a while: a status, or a response with these bytes.
Probe = tuple[Request, int | bytes | None]


def address(node: Node, target: str) -> str:
    """The port that serves a path."""
    return node.admin if target.startswith((TOKENS, POLICIES, USAGE)) else node.client


def describe(answer: Answer, request: Request) -> Recorded:
    """The parts of a response that are compared."""
    target = request.target
    names = (*TOLD, INCARNATION) if request.method in ("GET", "HEAD") and answer.status == 200 else TOLD
    told = {name: answer.headers[name] for name in names if name in answer.headers}
    if "/new/" in target:
        told = {name: value for name, value in told.items() if name not in IDENTITY}
    recorded: Recorded = {"status": answer.status, "headers": told}
    if answer.headers.get("content-type") == "application/problem+json":
        if answer.body:
            recorded["problem"] = json.loads(answer.body)["type"]
    elif target.startswith(IN_JSON) and answer.body:
        recorded["json"] = json.loads(answer.body)
    elif answer.body:
        recorded.update(body(answer.body))
    return recorded


def body(data: bytes) -> Recorded:
    """A body as it is recorded."""
    if len(data) <= SHORT_BYTES and data.isascii():
        return {"text": data.decode()}
    return {"bytes": len(data), "sha256": hashlib.sha256(data).hexdigest()}


def lasting(value: Any, varying: Sequence[str] = VARYING) -> Any:
    """A JSON value without what is different each time."""
    match value:
        case dict():
            # A TTL counts while the cluster runs, so the time of day at which it ends depends on when that is.
            left_out = (*varying, "expires_at") if "ttl_seconds" in value else varying
            return {key: lasting(inner, varying) for key, inner in value.items() if key not in left_out}
        case list():
            return [lasting(inner, varying) for inner in value]
    return value


def record(node: Node, probes: Iterable[Probe]) -> list[Recorded]:
    """Asks a server, and keeps what it answers. A request that says what it must get is repeated until it has that."""
    return [_record(address(node, request.target), request, wanted) for request, wanted in probes]


def _record(address: str, request: Request, wanted: int | bytes | None) -> Recorded:
    recorded: Recorded = {"ask": f"{request.method} {request.target}"}
    if request.headers:
        recorded["with"] = dict(request.headers)
    if request.body:
        recorded["send"] = request.body.decode()
    for _ in attempts(PATIENCE_S):
        answer = send(address, request)
        if _has(answer, wanted):
            break
    else:
        raise Failure(f"{recorded['ask']}: {answer.status} {answer.body!r}, not {wanted!r} after {PATIENCE_S} s")
    if wanted is not None:
        recorded["by_itself"] = True
    recorded["answer"] = describe(answer, request)
    if "json" in recorded["answer"]:
        varying = (*VARYING, "created_at") if answer.status == 201 else VARYING
        recorded["answer"]["json"] = lasting(recorded["answer"]["json"], varying)
    return recorded


def _has(answer: Answer, wanted: int | bytes | None) -> bool:
    return wanted is None or (wanted in answer.body if isinstance(wanted, bytes) else wanted == answer.status)


def compare(nodes: Sequence[Node], exchanges: Iterable[Recorded]) -> list[str]:
    """Asks the same again: a write of one node after the other, a read of all. Returns what differs."""
    differences: list[str | None] = []
    with closing(Connections()) as connections, ThreadPoolExecutor(READS_AT_A_TIME) as pool:
        # Reads that follow each other do not depend on their order, unless one waits for something.
        for is_free, group in groupby(enumerate(exchanges), lambda each: _is_free(each[1])):
            asked = [
                (node, exchange)
                for turn, exchange in group
                for node in (nodes if is_read(exchange) else [nodes[turn % len(nodes)]])
            ]
            differences += (pool.map if is_free else map)(partial(_difference, connections), asked)
    return [difference for difference in differences if difference is not None]


def _is_free(exchange: Recorded) -> bool:
    return is_read(exchange) and "by_itself" not in exchange


def is_read(exchange: Recorded) -> bool:
    """Whether a recorded request changes nothing."""
    return str(exchange["ask"]).startswith(("GET ", "HEAD "))


def request_of(exchange: Recorded) -> Request:
    """What was asked."""
    method, target = exchange["ask"].split(" ", 1)
    return Request(method, target, exchange.get("with", {}), exchange.get("send", "").encode())


def _difference(connections: Connections, asked: tuple[Node, Recorded]) -> str | None:
    node, exchange = asked
    request = request_of(exchange)
    port = address(node, request.target)
    found = _ask(
        connections, port, offsets.updated(port, request, exchange.get("sends_new_tags_after", offsets.LAST)), exchange
    )
    if is_same(found, exchange["answer"]):
        return None
    wanted = json.dumps(exchange["answer"])
    return f"{exchange['ask'][:100]} on {port}\n  was {wanted}\n  is  {json.dumps(found)}"


def _ask(connections: Connections, address: str, request: Request, exchange: Recorded) -> Recorded:
    """The answer, or the last one where it may take a while to be the right one."""
    # A node may close the connection of a write that it refuses without reading the body.
    send_request = connections.send if is_read(exchange) else send
    for _ in attempts(PATIENCE_S):
        found = describe(send_request(address, request), request)
        before_restore = exchange.get("before_restore", {})
        for name, old in before_restore.items():
            if found["headers"].get(name, old) != old:
                del found["headers"][name]
        if INCARNATION not in exchange["answer"]["headers"] | before_restore:
            found["headers"].pop(INCARNATION, None)
        if "gets_new_tags_after" in exchange:
            found = offsets.as_recorded(found, exchange["gets_new_tags_after"])
        may_change = exchange.get("by_itself") or _was_not_served(found, exchange)
        if is_same(found, exchange["answer"]) or not may_change:
            break
    return found


def _was_not_served(found: Recorded, exchange: Recorded) -> bool:
    """Whether the node asks for a retry, as it does when a busy machine has paused its peers. That says nothing of the data."""
    return found["status"] == 503 and (is_read(exchange) or found.get("problem") == "urn:weir:problem:unavailable")


def is_same(found: Recorded, wanted: Recorded) -> bool:
    """Whether a response matches the recorded one. Lists may have new fields for each stream, and refusals more details."""
    if "json" in wanted or wanted["status"] >= 400:
        return covers(found, wanted)
    return found == wanted


def covers(found: Any, wanted: Any) -> bool:
    """Whether all is there that was there; JSON objects may have more keys than before."""
    match found, wanted:
        case dict(), dict():
            return all(key in found and covers(found[key], value) for key, value in wanted.items())
        case list(), list():
            return len(found) == len(wanted) and all(map(covers, found, wanted))
    return type(found) is type(wanted) and bool(found == wanted)
