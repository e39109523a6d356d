"""Writer timeouts, message lengths, the limits of tokens and subscriptions, and what a cluster records about itself."""

from __future__ import annotations

import json
from collections.abc import Iterator

from weir_kit import Node, run, wait_until
from weir_kit.bucket import Bucket

from exchanges import ROOTED, Probe, Recorded, lasting
from nodes import Request, send
from retention import policy
from story import BYTES, ROOT, TEXT, Write, delete, fork, post, put
from tokens import OPERATOR, create, login, order

LIMIT_TOKEN = ("token", "limit", "reader", "--max-requests", "0")
LIMIT_SUBSCRIPTIONS = ("policy", "set", "teams/*", "--max-subscriptions", "1")
# The first outlasts every test, and the second ends while the recording is made.
LONG_TIMEOUT = {**TEXT, "Weir-Writer-Timeout": "3600"}
SHORT_TIMEOUT = {**TEXT, "Weir-Writer-Timeout": "1"}
KEEP_ALIVE = {"Weir-Keep-Alive": "true"}
LENGTHS = {**BYTES, "Weir-Message-Lengths": "3,3,5"}
# Only the first backup point has this stream.
UNDONE = "lengths/undone"


def first_chapter() -> Iterator[Write]:
    """What is in the stores."""
    yield put("writers/open", LONG_TIMEOUT, b"begun")
    yield put("writers/closed", LONG_TIMEOUT, b"begun")
    yield post("writers/closed", {"Stream-Closed": "true"})
    yield put("writers/abandoned", SHORT_TIMEOUT, b"begun")
    yield put("lengths/early", LENGTHS, b"onetwothree")
    yield put(UNDONE, {**LONG_TIMEOUT, **LENGTHS}, b"onetwothree")
    yield create("metered", "read:text")
    yield Write(order("/metered/limits", {"max_requests": 1000, "max_live_reads": 7}), 200)
    yield policy("teams/*", max_subscriptions=1)


def second_chapter() -> Iterator[Write]:
    """What only the journal has after a crash."""
    yield post("writers/open", KEEP_ALIVE)
    yield put("writers/late", LONG_TIMEOUT, b"begun")
    yield put("writers/abandoned-late", SHORT_TIMEOUT, b"begun")
    yield fork("writers/of-abandoned", "writers/abandoned", b", and taken up")
    yield post("lengths/early", LENGTHS, b"sixtenseven")
    yield put("lengths/late", LENGTHS, b"onetwothree")
    yield delete(UNDONE)
    yield Write(order("/late/limits", {"max_bytes": 10_000_000, "max_creates": 1000}), 200)


def wait_for_timeout(node: Node, name: str) -> None:
    """Waits until a stream is abandoned."""
    wait_until(lambda: "weir-abandoned" in send(node.client, Request("HEAD", ROOT + name)).headers, f"{name} to end")


def wait_for_records(node: Node, bucket: Bucket | None) -> None:
    """Waits until the cluster has recorded that it needs authentication, and has marked its folder in the bucket."""
    wait_until(lambda: status(node)["requires_auth"], "the record of authentication")
    if bucket:
        wait_until(lambda: any(key.endswith("/0/owner") for key in bucket.sizes()), "the bucket's marker")


def status(node: Node) -> Recorded:
    """What the cluster has recorded about itself."""
    request = Request("GET", "/v1/cluster", login(OPERATOR))
    found = lasting(json.loads(send(node.admin, request).body), ("age_seconds",))
    return {field: found[field] for field in ("requires_auth", "recovery", "last_point") if field in found}


def stored() -> Iterator[Probe]:
    """All streams. The lists of tokens and policies, which other modules ask for, have the limits."""
    targets = {write.request.target for chapter in (first_chapter, second_chapter) for write in chapter()}
    for target in sorted(targets):
        if target.startswith(ROOT):
            yield Request("HEAD", target), None
            yield Request("GET", f"{target}?offset=-1"), None
            yield Request("GET", f"{target}?offset=-1&tail=2"), None


def writes() -> Iterator[Probe]:
    """Writes that continue the stored data, or contradict it."""
    for name in ("open", "late", "closed", "abandoned", "abandoned-late"):
        yield post(f"writers/{name}", KEEP_ALIVE).request, None
        yield post(f"writers/{name}", TEXT, b", and written on").request, None
    yield put("writers/open", LONG_TIMEOUT).request, None
    yield put("writers/open", SHORT_TIMEOUT).request, None
    yield post("lengths/late", LENGTHS, b"sixtenseven").request, None
    config = b'{"type":"pull-wake","wake_stream":"wakes","pattern":"orders/*"}'
    yield Request("PUT", f"{ROOTED}subscriptions/too-many", {}, config), None


def has_limits(node: Node) -> bool:
    """Whether the node's program has these commands. One that makes a recording may not."""
    return run(node.program, ["token", "limit", "--help"]).returncode == 0


def check_accepted(node: Node) -> None:
    """On data of version 6. The comparisons that follow show that the recorded token keeps its grants."""
    node.require(*LIMIT_TOKEN)
    node.require(*LIMIT_SUBSCRIPTIONS, "--dry-run")
