"""The cold tier of the recordings: how its objects come about, and what a later program must be able to do with them."""

from __future__ import annotations

import json
import re
import struct
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from typing import Any

from weir_kit import Failure, Node, wait_until
from weir_kit.bucket import TIER_URL, Bucket

from exchanges import USAGE, Probe, Recorded
from nodes import Request, send
from retention import FORKS, MESSAGES, read
from story import BYTES, JSON, ROOT, TEXT, Write, delete, fork, long_text, post, put, trim
from tokens import OPERATOR, login

# Values of `tier_after`: all data moves at once, or none does.
AT_ONCE, NEVER = "1s", "24h"
# An object below this size before compression is merged into its group's next one.
SMALL_BYTES = 2 << 20
LARGE_BYTES = SMALL_BYTES + 200_000
# With this many streams, each group has some.
SHARED = 8
DEAD, SURVIVOR = b"the part of an object that is repacked away", b"the part of an object that survives its repack"
# How an object of cluster version 6 begins, and the payload's size in each entry of its index.
INDEXED = b"weirtier\x02"
ENTRY = struct.Struct("<16xI12x")

Writer = Callable[[Iterable[Write]], None]


def connect(nodes: Sequence[Node], bucket: Bucket, after: str) -> None:
    """Gives the nodes a cold tier from their next start."""
    for node in nodes:
        node.variables |= {**bucket.variables, "WEIR_TIER_URL": TIER_URL, "WEIR_TIER_AFTER": after}


def is_object(key: str) -> bool:
    """Whether a key is a group's object, and not one with which a node checks its bucket."""
    return re.search(r"/\d+/[0-9a-f]{32}$", key) is not None


def usage(node: Node) -> Any:
    """The bytes of all streams, or an error. It pauses first, as the node reads every stream's metadata for this."""
    time.sleep(0.2)
    return json.loads(send(node.admin, Request("GET", USAGE, login(OPERATOR))).body)


def wait_for_uploads(node: Node) -> None:
    """Waits until no data is local."""

    def is_uploaded() -> bool:
        found = usage(node)
        return "bytes" in found and found["tiered_bytes"] == found["bytes"]

    wait_until(is_uploaded, "all data to be in the bucket")


def fill(node: Node, bucket: Bucket, write: Writer) -> None:
    """Moves all data to the bucket: into a large object, and small ones that many streams share. One of those is repacked."""

    def objects_with(text: bytes) -> list[str]:
        return [key for key in bucket.sizes() if text in bucket.read(key)]

    for chapter in (_large, _shared):
        write(chapter())
        wait_for_uploads(node)
    write([trim("cold/repacked", len(_dead()))])
    # Compressed objects cannot be searched. The erasure that follows repacks them.
    if any(size < _payload_bytes(bucket.read(key)) for key, size in bucket.sizes().items()):
        return
    wait_until(lambda: not objects_with(DEAD), "the object that is mostly dead to be repacked and deleted")
    if not objects_with(SURVIVOR) or max(bucket.sizes().values()) < LARGE_BYTES:
        raise Failure(f"the bucket lacks the repacked object or the large one: {bucket.sizes()}")


def _payload_bytes(data: bytes) -> int:
    """About the size of an object before compression."""
    if not data.startswith(INDEXED):
        return len(data)
    (count,) = struct.unpack_from("<I", data, len(INDEXED))
    entries = data[len(INDEXED) + 4 :][: count * ENTRY.size]
    return sum(payload for (payload,) in ENTRY.iter_unpack(entries))


def _dead() -> bytes:
    """More than half of any object."""
    return DEAD + long_text(LARGE_BYTES)


def _large() -> Iterator[Write]:
    yield put("cold/large", BYTES, long_text(LARGE_BYTES))


def _shared() -> Iterator[Write]:
    yield put("cold/repacked", TEXT, _dead() + SURVIVOR)
    for number in range(SHARED):
        yield put(f"cold/shared-{number}", TEXT, b"stream %d shares its object\n" % number)
        yield post(f"cold/shared-{number}", TEXT, b"with a second append\n")
    yield put("cold/json", JSON, MESSAGES)
    yield put("cold/deleted", TEXT, b"deleted, but still in its object")
    yield put("cold/source", TEXT, b"deleted, and kept in the bucket for its fork")


def last_chapter() -> Iterator[Write]:
    """Makes objects partly dead, forks tiered streams, and appends to them. The nodes end before any of this is uploaded."""
    yield trim("cold/large", 500_001)
    yield trim("cold/json", 16)
    yield delete("cold/deleted")
    yield fork("cold/of-deleted", "cold/source", b", which goes on")
    yield delete("cold/source")
    yield fork("cold/of-json", "cold/json", b'["own"]', offset="16", sub="3")
    for number in range(FORKS):
        yield fork(f"cold/fork-{number}", "cold/large", b"own %d" % number, offset=str(500_100 + number))
        yield post(f"cold/shared-{number}", TEXT, b"and a local one\n")


def stored() -> Iterator[Probe]:
    """All streams, and reads that begin inside of objects."""
    targets = {write.request.target for chapter in (_large, _shared, last_chapter) for write in chapter()}
    for target in sorted(targets):
        yield Request("HEAD", target), None
        yield Request("GET", f"{target}?offset=-1"), None
    for name, position in (("large", 500_000), ("large", 2_000_000), ("shared-0", 30), ("json", 40)):
        yield read(f"cold/{name}", position), None
    for name in ("shared-0", "shared-7", "json"):
        yield Request("GET", f"{ROOT}cold/{name}?offset=-1&tail=2"), None


def writes() -> Iterator[Probe]:
    """Writes that must look into objects, and appends to every group."""
    for write in (
        trim("cold/json", 33),
        trim("cold/json", 32),
        trim("cold/large", 600_000),
        fork("new/of-tiered", "cold/json", b'["new"]', offset="40", sub="2"),
        delete("cold/fork-3"),
        *(post(f"cold/shared-{number}", TEXT, b"written on\n") for number in range(SHARED)),
    ):
        yield write.request, None


def correct_torn_trim(told: dict[str, list[Recorded]]) -> None:
    """Version 5 tore the only message of `cold/large` in `writes`. The right result is that this trim drops nothing."""
    target = f"{ROOT}cold/large"
    before = {exchange["ask"]: exchange["answer"] for exchange in told["stored"]}
    for trimmed in (exchange for exchange in told["writes"] if exchange["ask"] == f"POST {target}"):
        earliest = before[f"HEAD {target}"]["headers"]["stream-earliest-offset"]
        trimmed["answer"]["headers"]["stream-earliest-offset"] = earliest
        for exchange in told["stored still"]:
            if target in exchange["ask"]:
                exchange["answer"] = deepcopy(before[exchange["ask"]])


def stored_still() -> Iterator[Probe]:
    """The same after writes."""
    yield from stored()
    yield Request("GET", f"{ROOT}new/of-tiered?offset=-1"), None


def small_objects(bucket: Bucket) -> set[str]:
    """The keys of the objects that the next uploads will repack."""
    small = {key for key in bucket.sizes() if is_object(key) and _payload_bytes(bucket.read(key)) < SMALL_BYTES}
    if not small:
        raise Failure(f"no object is small enough to be repacked: {bucket.sizes()}")
    return small


def wait_for_repack(bucket: Bucket, small: set[str]) -> None:
    """Waits until these objects are merged into new ones, and deleted."""
    what = "the recorded small objects to be repacked and deleted"
    # This takes a minute even on an idle machine, and each look walks the whole bucket.
    wait_until(lambda: small.isdisjoint(bucket.sizes()), what, timeout_s=300, poll_s=0.5)


def recall(node: Node) -> None:
    """Brings all data back to the disks."""
    node.require("cluster", "tier", "recall")
    wait_until(lambda: usage(node).get("tiered_bytes") == 0, "all data to be recalled")
