"""What the ports answer: routes, headers, types of problem, fields of the admin API, metrics."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from weir_kit import Failure, Node, claimed, wait_until

import offsets
import tokens
from commands import Item, fields
from exchanges import ROOTED, SUBSCRIPTIONS, TOKENS
from nodes import Request, send
from story import BYTES, JSON, ROOT, TEXT
from subscriptions import ask, receiving, say
from version8 import IMPORTS

PRODUCER = {**TEXT, "Producer-Id": "p"}
START = f"{0:016}_{0:016}"
BEYOND = f"{0:016}_{9999:016}"

# Requests: method, stream, headers, body. The order matters, because each depends on the effects of earlier ones.
REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("PUT", "text", TEXT, b"one "),
    ("PUT", "text", TEXT, b""),
    ("POST", "text", {**TEXT, "Stream-Seq": "m"}, b"two "),
    ("POST", "text", {**PRODUCER, "Producer-Epoch": "1", "Producer-Seq": "0"}, b"three "),
    ("POST", "text", {**PRODUCER, "Producer-Epoch": "1", "Producer-Seq": "0"}, b"again"),
    ("HEAD", "text", {}, b""),
    ("GET", "text?offset=-1", {}, b""),
    ("GET", "text?offset=now", {}, b""),
    ("GET", f"text?offset={START}", {"Weir-Consistency": "eventual"}, b""),
    ("GET", "text?offset=-1&consistency=eventual", {}, b""),
    ("GET", "text?offset=-1&live=long-poll", {}, b""),
    ("GET", "text?offset=now&live=long-poll", {}, b""),
    ("GET", "text?offset=-1&live=sse", {}, b""),
    ("GET", "text?offset=-1", {"If-None-Match": "*"}, b""),
    ("PUT", "json", JSON, b"[1,2]"),
    ("PUT", "empty", TEXT, b""),
    ("PUT", "bytes", BYTES, b"\0"),
    ("GET", "bytes?offset=-1&live=sse", {}, b""),
    ("PUT", "ttl", {**TEXT, "Stream-TTL": "3600"}, b""),
    ("HEAD", "ttl", {}, b""),
    ("PUT", "expires", {**TEXT, "Stream-Expires-At": "9999-12-31T23:59:59Z"}, b""),
    ("HEAD", "expires", {}, b""),
    ("PUT", "closed", {**TEXT, "Stream-Closed": "true"}, b"all"),
    ("GET", "closed?offset=-1", {}, b""),
    ("GET", "closed?offset=-1&live=sse", {}, b""),
    ("PUT", "source", TEXT, b"kept"),
    ("PUT", "fork", {"Stream-Forked-From": "/v1/stream/source", "Stream-Fork-Offset": START}, b""),
    ("PUT", "sub", {"Stream-Forked-From": "json", "Stream-Fork-Offset": START, "Stream-Fork-Sub-Offset": "1"}, b""),
    ("DELETE", "source", {}, b""),
    ("OPTIONS", "text", {}, b""),
    # The requests from here on have no effect.
    ("PUT", "", TEXT, b""),
    ("PUT", "a//b", TEXT, b""),
    ("HEAD", "missing", {}, b""),
    ("PUT", "n" * 1025, TEXT, b""),
    ("GET", "text?" + "q" * 8200, {}, b""),
    ("PATCH", "text", TEXT, b"x"),
    ("GET", "text?offset=-1&offset=-1", {}, b""),
    ("GET", "text?offset=x", {}, b""),
    ("GET", "text?live=sse", {}, b""),
    ("GET", f"text?offset={BEYOND}", {}, b""),
    ("PUT", "new", {"Content-Type": "none"}, b""),
    ("POST", "text", {}, b"x"),
    ("POST", "text", {**TEXT, "Content-Encoding": "gzip"}, b"x"),
    ("POST", "text", TEXT, b""),
    ("POST", "json", JSON, b"{"),
    ("POST", "json", JSON, b"[]"),
    ("POST", "text", TEXT, b"x" * 70_000),
    ("PUT", "new", {**TEXT, "Stream-TTL": "-1"}, b""),
    ("PUT", "new", {**TEXT, "Stream-Fork-Offset": START}, b""),
    ("PUT", "new", {"Stream-Forked-From": "text", "Stream-Fork-Offset": BEYOND}, b""),
    ("PUT", "new", {"Stream-Forked-From": "json", "Stream-Fork-Offset": f"{0:016}_{1:016}"}, b""),
    ("PUT", "new", {"Stream-Forked-From": "json", "Stream-Fork-Offset": START, "Stream-Fork-Sub-Offset": "9"}, b""),
    ("PUT", "new", {"Stream-Forked-From": "absent"}, b""),
    ("PUT", "new", {"Stream-Forked-From": "source"}, b""),
    ("PUT", "new", {**TEXT, "Stream-Forked-From": "json"}, b""),
    ("PUT", "text", JSON, b""),
    ("PUT", "source", TEXT, b""),
    ("GET", "absent?offset=-1", {}, b""),
    ("GET", "source?offset=-1", {}, b""),
    ("POST", "closed", TEXT, b"x"),
    ("POST", "text", JSON, b"1"),
    ("POST", "text", {**TEXT, "Stream-Seq": "n" * 257}, b"x"),
    ("POST", "text", {**TEXT, "Stream-Seq": "a"}, b"x"),
    ("POST", "text", PRODUCER, b"x"),
    ("POST", "text", {**PRODUCER, "Producer-Epoch": "0", "Producer-Seq": "1"}, b"x"),
    ("POST", "text", {**PRODUCER, "Producer-Epoch": "1", "Producer-Seq": "9"}, b"x"),
    ("POST", "text", {**PRODUCER, "Producer-Epoch": "2", "Producer-Seq": "1"}, b"x"),
)
# Flags of the server for `REQUESTS`: a small limit for bodies, and a short long-poll.
SETTINGS = ("--max-body-bytes", "65536", "--long-poll-timeout", "50ms", "--sse-max-duration", "50ms")

# Requests to the admin API. The last ones are invalid: a page of another origin, wrong bodies, unknown paths.
ADMIN_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("GET", "/livez", {}, b""),
    ("GET", "/readyz", {}, b""),
    ("GET", "/metrics", {}, b""),
    ("GET", "/v1/cluster", {}, b""),
    ("GET", "/v1/cluster/nodes", {}, b""),
    ("GET", "/v1/cluster/groups", {}, b""),
    ("GET", "/v1/cluster/groups/0/hash", {}, b""),
    ("POST", "/v1/cluster/groups/1/transfer", JSON, b'{"node":1}'),
    ("POST", "/v1/cluster/groups/1/move", JSON, b'{"from_node":1,"to_node":9}'),
    ("POST", "/v1/cluster/groups/1/move", JSON, b'{"from_replica":1,"to_node":9}'),
    ("POST", "/v1/cluster/nodes/1/decommission", JSON, b""),
    ("GET", "/v1/cluster/nodes", {}, b""),
    ("POST", "/v1/cluster/nodes/1/remove", JSON, b"{}"),
    ("POST", "/v1/cluster/nodes/1/activate", JSON, b"{}"),
    ("POST", "/v1/cluster/nodes/1/replace", JSON, b'{"with":9}'),
    ("POST", "/v1/cluster/nodes/1/activate", {**JSON, "Origin": "http://a.example"}, b"{}"),
    ("POST", "/v1/cluster/nodes/1/activate", TEXT, b"{}"),
    ("POST", "/v1/cluster/nodes/1/activate", JSON, b"nothing"),
    ("DELETE", "/v1/cluster/nodes/1", {}, b""),
    ("GET", "/nothing", {}, b""),
)


# Requests for subscriptions: method, path, body. Each depends on the effects of earlier ones. The last ones are refused.
CONTROL_REQUESTS: tuple[tuple[str, str, object], ...] = (
    ("PUT", "pull", {"type": "pull-wake", "wake_stream": "json", "streams": ["text"], "pattern": "news/*"}),
    ("PUT", "pull", {"type": "pull-wake", "wake_stream": "json", "streams": ["text"], "pattern": "news/*"}),
    ("GET", "pull", None),
    ("GET", "?prefix=p&limit=1", None),
    ("POST", "pull/streams", {"streams": ["bytes", "later"]}),
    ("POST", "pull/claim", {"worker": "me"}),
    ("PUT", "pull", {"type": "pull-wake", "wake_stream": "json", "streams": ["bytes"]}),
    ("PUT", "other", {"type": "pull-wake"}),
    ("GET", "other", None),
    ("PATCH", "pull", None),
    ("POST", "pull/ack", {"wake_id": "w", "generation": 1}),
    ("POST", "pull/nothing", None),
)


# Requests that need cluster version 5, in the form of `REQUESTS`.
SECOND = f"{0:016}_{4:016}"
EXTENDED_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("PUT", "kept/a", {**TEXT, "Weir-Retain-Bytes": "1000", "Weir-Retain-Seconds": "3600"}, b"one "),
    ("POST", "kept/a", {**TEXT, "Stream-Expected-Offset": SECOND}, b"two "),
    ("POST", "kept/a", {"Weir-Trim-Before": SECOND}, b""),
    ("HEAD", "kept/a", {}, b""),
    ("GET", "kept/a?offset=-1&tail=1", {}, b""),
    ("GET", "kept/a?offset=-1&live=false", {}, b""),
    ("PUT", "kept/b/fork", {"Stream-Forked-From": "kept/a"}, b""),
    ("POST", "kept/b/fork", {"Weir-Trim-Before": "now"}, b""),
    # The requests from here on have no effect.
    ("GET", f"kept/a?offset={START}", {}, b""),
    ("GET", "kept/a?offset=-1&tail=0", {}, b""),
    ("GET", "kept/a?offset=-1", {"Stream-Incarnation": "other"}, b""),
    ("POST", "kept/a", {**TEXT, "Stream-Incarnation": "other"}, b"x"),
    ("POST", "kept/a", {**TEXT, "Stream-Expected-Offset": "-1"}, b"x"),
    ("DELETE", "kept/a", {"Stream-Expected-Offset": "-1"}, b""),
    ("POST", "kept/a", {"Weir-Trim-Before": BEYOND}, b""),
    ("PUT", "kept/a", {**TEXT, "Weir-Retain-Bytes": "1"}, b""),
    ("PUT", "new", {**TEXT, "Weir-Retain-Seconds": "0"}, b""),
    ("PUT", "new", {"Stream-Forked-From": "kept/a", "Stream-Fork-Offset": START}, b""),
)
POLICY = b'{"prefix":"kept","retain_bytes":1000,"retain_seconds":3600,"max_bytes":1000,"max_streams":1'
EXTENDED_ADMIN_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("POST", "/v1/policies", JSON, POLICY + b',"dry_run":true}'),
    ("POST", "/v1/policies", JSON, POLICY + b"}"),
    ("POST", "/v1/policies", JSON, b'{"prefix":"other","retain_all":true}'),
    ("POST", "/v1/policies/delete", JSON, b'{"prefix":"other"}'),
    ("POST", "/v1/cluster/backup/complete", JSON, b"{}"),
    ("GET", "/v1/cluster", {}, b""),
    ("POST", "/v1/cluster/scrub", JSON, b"{}"),
    ("GET", "/v1/cluster/scrub", {}, b""),
    ("GET", "/v1/whoami", {}, b""),
    ("GET", "/v1/subscriptions", {}, b""),
)

# The same for cluster version 6. The server has the root `teams/red`.
VERSION_6_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("PUT", "teams/red/chat", JSON, b"[1,2,3]"),
    ("POST", "teams/red/chat", {**JSON, "Weir-Snapshot": "true"}, b"4"),
    ("HEAD", "teams/red/chat", {}, b""),
    ("GET", "teams/red/chat?offset=snapshot", {}, b""),
    ("GET", f"teams/red/chat?offset=-1&tail=1&before={SECOND}", {}, b""),
    ("GET", "teams/red/chat?offset=now&live=sse&heartbeat=1", {}, b""),
    ("PUT", "teams/red/wakes", JSON, b""),
    ("PUT", "teams/red/fork", {"Stream-Forked-From": "chat"}, b""),
    # The requests from here on have no effect.
    ("PUT", "new", {**JSON, "Weir-Snapshot": "true"}, b"1"),
    ("PUT", "new", {"Stream-Forked-From": "/v1/stream/teams/red/chat"}, b""),
    ("GET", "teams/red/chat?offset=snapshot&tail=1", {}, b""),
)
CHILD_POLICY = b'{"prefix":"teams/*","retain_seconds":3600,"delete_when_empty":true,"max_bytes":9000,"max_streams":9}'
VERSION_6_ADMIN_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("POST", "/v1/policies", JSON, CHILD_POLICY),
    ("GET", "/v1/policies", {}, b""),
    ("GET", "/v1/node", {}, b""),
    ("GET", "/v1/cluster/history?after=9999999999", {}, b""),
    ("POST", "/v1/cluster/groups/1/tier/check", JSON, b"{}"),
    ("POST", "/v1/cluster/groups/1/tier/sweep", JSON, b"{}"),
    ("GET", "/v1/cluster/groups/1/tier/lost", {}, b""),
    ("GET", "/v1/cluster/groups/1/tier/blocks", {}, b""),
    ("POST", "/v1/cluster/groups/1/tier/prune", JSON, b"{}"),
    ("POST", "/v1/cluster/tier/relocate", JSON, b"{}"),
    ("POST", "/v1/cluster/split/cancel", JSON, b"{}"),
    ("POST", "/v1/cluster/groups/1/split", JSON, b"{}"),
    ("POST", "/v1/cluster/split", JSON, b'{"groups":3}'),
    ("POST", "/v1/cluster/erase", JSON, b"{}"),
)

# The same for cluster version 7. The server needs logins on its admin port, and has the token `a`.
VERSION_7_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("PUT", "reply", {**TEXT, "Weir-Writer-Timeout": "3600", "Weir-Message-Lengths": "1,1"}, b"ab"),
    ("POST", "reply", {**TEXT, "Weir-Message-Lengths": "1,1"}, b"cd"),
    ("POST", "reply", {"Weir-Keep-Alive": "true"}, b""),
    ("HEAD", "reply", {}, b""),
    # The requests from here on have no effect.
    ("PUT", "reply", {**TEXT, "Weir-Writer-Timeout": "9"}, b""),
    ("PUT", "new", {**TEXT, "Weir-Writer-Timeout": "0"}, b""),
    ("POST", "reply", {**TEXT, "Weir-Message-Lengths": "1,9"}, b"ef"),
    ("POST", "reply", {**TEXT, "Weir-Keep-Alive": "true"}, b"x"),
)
VERSION_7_ADMIN_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("POST", f"{TOKENS}/a/limits", JSON, b'{"max_requests":9,"max_bytes":9000000,"max_live_reads":9,"max_creates":9}'),
    ("GET", TOKENS, {}, b""),
    ("POST", "/v1/policies", JSON, b'{"prefix":"teams/*","max_subscriptions":9}'),
    ("POST", "/v1/cluster/auth", JSON, b'{"required":true}'),
    ("POST", "/v1/cluster/recover", JSON, b'{"lost_nodes":[],"dry_run":true}'),
    ("GET", "/v1/cluster/recover", {}, b""),
    ("POST", "/v1/cluster/backup/survivors", JSON, b"{}"),
)

# The same for cluster version 8, with whole paths. The cluster has three nodes.
IMPORT = {**TEXT, "Weir-Import-Id": "i"}
LATER_PART = {**IMPORT, "Weir-Import-Start": SECOND, "Weir-Import-Offset": f"{0:016}_{8:016}"}
VERSION_8_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("POST", f"{IMPORTS}whole", {**IMPORT, "Weir-Import-Start": SECOND}, b"two "),
    ("PUT", f"{ROOT}whole", TEXT, b""),
    ("POST", f"{IMPORTS}whole", {**LATER_PART, "Weir-Import-Last": "true", "Stream-Closed": "true"}, b"six "),
    ("POST", f"{IMPORTS}half", IMPORT, b"one "),
    ("DELETE", f"{IMPORTS}half", {"Weir-Import-Id": "i"}, b""),
    ("PUT", f"{ROOT}open", TEXT, b""),
    # The requests from here on have no effect.
    ("POST", f"{IMPORTS}whole", IMPORT, b"x"),
    ("POST", f"{IMPORTS}half", LATER_PART, b"x"),
    ("POST", f"{IMPORTS}half", TEXT, b"x"),
    ("POST", f"{IMPORTS}half", {**IMPORT, "Stream-Closed": "true"}, b"x"),
    ("POST", f"{IMPORTS}half", {**IMPORT, "Weir-Import-Start": "x"}, b"x"),
    ("POST", "/v1/bulk", JSON, b"[]"),
)
BULK_ITEMS: tuple[dict[str, object], ...] = (
    {"stream": "open", "text": "one ", "headers": {"Producer-Id": "p", "Producer-Epoch": 0, "Producer-Seq": 0}},
    {"stream": "open", "base64": "dHdvIA==", "headers": {"Content-Type": "text/plain"}},
    {"stream": "open", "method": "HEAD"},
    {"stream": "whole", "text": "x"},
    {"stream": "absent", "json": [1]},
)
VERSION_8_ADMIN_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("POST", "/v1/cluster/nodes/3/cordon", JSON, b"{}"),
    ("POST", "/v1/cluster/nodes/9/cordon", JSON, b"{}"),
    ("POST", "/v1/cluster/nodes/3/uncordon", JSON, b"{}"),
)

# The same for cluster version 9, in the form of `REQUESTS`.
CONDITIONAL = {**PRODUCER, "Producer-Epoch": "0", "Producer-Seq": "0", "Stream-Expected-Offset": "-1"}
VERSION_9_REQUESTS: tuple[tuple[str, str, dict[str, str], bytes], ...] = (
    ("PUT", "job", {**TEXT, "Weir-Writer-Timeout": "600", "Weir-Start-Timeout": "3600"}, b""),
    ("POST", "job", CONDITIONAL, b"one "),
    # The requests from here on have no effect.
    ("POST", "job", CONDITIONAL, b"one "),
    ("PUT", "job", {**TEXT, "Weir-Writer-Timeout": "600", "Weir-Start-Timeout": "9"}, b""),
    ("PUT", "new", {**TEXT, "Weir-Start-Timeout": "3600"}, b""),
    ("POST", "job", {**TEXT, "Weir-Start-Timeout": "3600"}, b"x"),
)


# The headers of every response, and the fields of every problem document. Lists of single responses omit them.
ALWAYS = (
    "access-control-allow-origin",
    "access-control-expose-headers",
    "cache-control",
    "connection",
    "content-length",
    "cross-origin-resource-policy",
    "date",
    "x-content-type-options",
)
PROBLEM = (".type string", ".title string", ".status number", ".detail string")


def clients(node: Node) -> Iterator[Item]:
    """What each request is answered, with the names of the headers; their values belong to the data."""
    more = (Request("GET", "/v1/streams?limit=1&prefix=t&after=a"), Request("GET", "/nothing"))
    requests = [Request(method, ROOT + name, headers, body) for method, name, headers, body in REQUESTS]
    yield from _answered(node.client, [*requests, *more])
    listed = json.loads(send(node.client, Request("GET", "/v1/streams")).body)
    yield from (("GET /v1/streams", field) for field in fields(listed))
    # Pages of other origins may send and see every header of the protocol.
    preflight = send(node.client, Request("OPTIONS", f"{ROOT}text"))
    for kind in ("access-control-allow-headers", "access-control-expose-headers", "access-control-allow-methods"):
        yield from ((kind, name.strip()) for name in preflight.headers[kind].split(","))


def operators(node: Node) -> Iterator[Item]:
    """The admin API."""
    yield from _answered(node.admin, [Request(*request) for request in ADMIN_REQUESTS], with_fields=True)


def extensions(node: Node) -> Iterator[Item]:
    """Trims, limits, preconditions and policies, on both ports of a server with a cold tier."""
    requests = [Request(method, ROOT + name, headers, body) for method, name, headers, body in EXTENDED_REQUESTS]
    lists = [Request("GET", f"/v1/streams?{query}") for query in ("prefix=kept/&delimiter=/", "forked_from=kept/a")]
    yield from _single(_answered(node.client, [*requests, *lists], with_fields=True))
    # With less after compression, one of the tier's figures is null.
    send(node.client, Request("PUT", f"{ROOT}cold", BYTES, os.urandom(1 << 20)))
    wait_until(lambda: _has_uploaded(node), "the figures of an upload")
    wait_for_sizes(node)
    yield from _single(_answered(node.admin, [Request(*request) for request in EXTENDED_ADMIN_REQUESTS], True))
    beyond, policies = Request("POST", f"{ROOT}kept/a", TEXT, b"x" * 1000), Request("GET", "/v1/policies")
    wait_until(lambda: send(node.client, beyond).status == 413, "the quota to be enforced")
    yield from _single(_answered(node.client, [beyond]))
    usage = Request("GET", "/v1/usage?prefix=kept&limit=5")
    yield from _single(_answered(node.admin, [policies, usage], with_fields=True))


def version_6(node: Node) -> Iterator[Item]:
    """Snapshots, roots, usage, erasure, splits and the tier's repair, on both ports of a server with a cold tier."""
    requests = [Request(method, ROOT + name, headers, body) for method, name, headers, body in VERSION_6_REQUESTS]
    yield from _single(_answered(node.client, requests))
    config = b'{"type":"pull-wake","wake_stream":"wakes","streams":["chat"]}'
    requests = [
        Request("PUT", f"{ROOTED}subscriptions/s", {}, config),
        Request("POST", f"{ROOTED}subscriptions/s/update", {}, b'{"pending_only":true}'),
        Request("GET", f"{ROOTED}subscriptions/s/answers"),
        Request("GET", f"{ROOTED}jwks.json"),
        Request("GET", "/v1/streams?order=updated&limit=1&prefix=teams/red/w"),
        Request("GET", "/v1/usage?prefix=teams"),
    ]
    yield from _single(_answered(node.client, requests, with_fields=True))
    yield from _single(_answered(node.admin, [Request(*request) for request in VERSION_6_ADMIN_REQUESTS], True))


def version_7(node: Node) -> Iterator[Item]:
    """Writer timeouts, message lengths, the limits of tokens, and recoveries, on both ports."""
    requests = [Request(method, ROOT + name, headers, body) for method, name, headers, body in VERSION_7_REQUESTS]
    yield from _single(_answered(node.client, requests))
    send(node.admin, tokens.create("a", "read:reply").request)
    login = tokens.login(tokens.OPERATOR)
    requests = [Request(method, path, {**more, **login}, body) for method, path, more, body in VERSION_7_ADMIN_REQUESTS]
    yield from _single(_answered(node.admin, requests, True, (tokens.OPERATOR,)))


def version_8(node: Node) -> Iterator[Item]:
    """Imports, bulk requests and cordons, on both ports."""
    yield from _single(_answered(node.client, [Request(*request) for request in VERSION_8_REQUESTS]))
    answer = send(node.client, Request("POST", "/v1/bulk", JSON, json.dumps(BULK_ITEMS).encode()))
    yield "POST /v1/bulk", str(answer.status)
    yield "POST /v1/bulk", answer.headers["content-type"]
    for result in map(json.loads, answer.body.splitlines()):
        item = f"POST /v1/bulk, item {json.dumps(BULK_ITEMS[result['item']])}"
        yield item, str(result["status"])
        yield from ((item, field) for field in fields(result))
    yield from _single(_answered(node.admin, [Request(*request) for request in VERSION_8_ADMIN_REQUESTS], True))


def version_9(node: Node) -> Iterator[Item]:
    """Start timeouts, and the end of a repeated conditional append."""
    requests = [Request(method, ROOT + name, headers, body) for method, name, headers, body in VERSION_9_REQUESTS]
    yield from _single(_answered(node.client, requests))


def splits(node: Node) -> Iterator[Item]:
    """The state of a cluster after a split."""
    wait_for_sizes(node)
    requests = [Request("GET", "/v1/cluster/split"), Request("GET", "/v1/cluster/groups")]
    yield from _single(_answered(node.admin, requests, with_fields=True))


def routes(node: Node) -> Iterator[Item]:
    """The routes that each port describes, with the names that generated clients give them."""
    for port, address in (("client", node.client), ("admin", node.admin)):
        paths = json.loads(send(address, Request("GET", "/openapi.json")).body)["paths"]
        for path, operations in paths.items():
            for method in operations.keys() - {"parameters"}:
                yield f"{port} port {path}", f"{method.upper()} as {operations[method]['operationId']}"


def recall(node: Node) -> Iterator[Item]:
    """The routes that empty the cold tier, and fill it again."""
    requests = [Request("POST", f"/v1/cluster/tier/{action}", JSON, b"{}") for action in ("recall", "resume")]
    yield from _single(_answered(node.admin, requests, with_fields=True))


def wait_for_sizes(node: Node) -> None:
    """Waits for the first count of the groups. Responses lack its fields while it takes long."""
    wait_until(lambda: json.loads(send(node.admin, Request("GET", "/v1/cluster")).body)["group_sizes"], "a count")


def _has_uploaded(node: Node) -> bool:
    figures = json.loads(send(node.admin, Request("GET", "/v1/cluster")).body).get("tier", {})
    return bool(figures.get("tiered_bytes") and figures.get("requests_per_gib"))


def subscribers(node: Node) -> Iterator[Item]:
    """The protocol's control paths, for creators of subscriptions and their workers, and what the server posts."""
    with claimed(0) as port, receiving(port) as take:
        url = f"http://127.0.0.1:{port.getsockname()[1]}/"
        hook = {"type": "webhook", "webhook": {"url": url}, "streams": ["text"]}
        requests = [ask(method, path, body) for method, path, body in CONTROL_REQUESTS]
        requests += [ask("PUT", "hook", hook), Request("GET", f"{SUBSCRIPTIONS}jwks.json")]
        yield from _single(_answered(node.client, requests, True, (url,)))
        send(node.client, Request("POST", f"{ROOT}text", TEXT, b"news"))
        yield from (("POST by the server", field) for field in fields(take()["body"]))
        yield "POST by the server", "webhook-signature"
        wait_until(lambda: b'"idle"' in send(node.client, ask("GET", "hook")).body, "the webhook to be done")
    claim = json.loads(send(node.client, ask("POST", "pull/claim", {"worker": "me"})).body)
    requests = [
        ask("POST", "pull/claim", {"worker": "another"}),
        say("pull", "ack", claim),
        say("pull", "release", claim),
        say("pull", "ack", claim),
        say("hook", "callback", claim),
        ask("DELETE", "pull/streams/text"),
        ask("DELETE", "pull"),
        ask("DELETE", "hook"),
    ]
    yield from _single(_answered(node.client, requests, True, (claim["token"], claim["wake_id"])))


def logins(node: Node) -> Iterator[Item]:
    """Both ports of a server that needs logins."""
    orders = [tokens.create("a", "read+append:text", expires_at=tokens.AT_THE_END).request]
    orders += [Request("GET", TOKENS, tokens.login(tokens.OPERATOR)), Request("GET", TOKENS)]
    orders += [Request("GET", "/v1/cluster", tokens.login(tokens.token("a"))), Request("GET", "/livez")]
    yield from _single(_answered(node.admin, orders, with_fields=True))
    mine, operators = tokens.login(tokens.token("a")), tokens.login(tokens.OPERATOR)
    text, link = f"{ROOT}text?offset=-1", tokens.link("a", "text")
    send(node.client, Request("PUT", f"{ROOT}text", {**TEXT, **operators}))
    wait_until(lambda: send(node.client, Request("GET", text, mine)).status == 200, "the token to be known")
    requests = [
        Request("GET", text, mine),
        Request("GET", f"{text}&link={link}"),
        Request("GET", text),
        Request("DELETE", f"{ROOT}text", mine),
        Request("GET", f"{SUBSCRIPTIONS}subscriptions/s"),
        Request("GET", f"{SUBSCRIPTIONS}subscriptions/s", mine),
    ]
    yield from _single(_answered(node.client, requests))
    orders = [tokens.order("/a/revoke", {})] * 2
    yield from _single(_answered(node.admin, orders, with_fields=True))


def _single(items: Iterable[Item]) -> Iterator[Item]:
    """Without what all answers have, for requests that are not all of their port."""
    return (item for item in items if not item[0].startswith("every "))


def _answered(
    address: str, requests: Iterable[Request], with_fields: bool = False, hidden: Sequence[str] = ()
) -> Iterator[Item]:
    """What each request gets, with the offsets that it needs today. Texts that are `hidden` are different each time."""
    headers: list[set[str]] = []
    problems: list[set[str]] = []
    for request in requests:
        answer = send(address, offsets.updated(address, request))
        line = _line(request, hidden)
        yield line, str(answer.status)
        headers.append(set(answer.headers))
        yield from ((line, name) for name in answer.headers if name not in ALWAYS)
        kind = answer.headers.get("content-type", "")
        if kind == "application/problem+json" and answer.body:
            document = json.loads(answer.body)
            yield line, document["type"]
            problems.append(set(fields(document)))
            yield from ((line, field) for field in fields(document) if field not in PROBLEM)
        elif kind == "application/json" and with_fields:
            document = json.loads(answer.body)
            yield from ((line, field) for field in fields(document))
            if "error" in document:
                yield line, document["error"]["code"]
    yield from (("every answer", name) for name in set.intersection(*headers))
    yield from (("every problem", field) for field in set.intersection(*problems or [set()]))


def _line(request: Request, hidden: Sequence[str]) -> str:
    sent = "".join(f", {name}: {_short(value, hidden)}" for name, value in request.headers.items())
    sent += f", {_short(request.body.decode(), hidden)!r}" if request.body else ""
    return f"{request.method} {_short(request.target)}{sent}"


def _short(text: str, hidden: Sequence[str] = ()) -> str:
    for each in hidden:
        text = text.replace(each, "...")
    return text if len(text) <= 100 else f"{text[:20]}... of {len(text)} characters"


def metrics(node: Node) -> Iterator[Item]:
    """Names, kinds and labels. Values of labels count where they are words, not numbers or versions. The names of
    background tasks are internal, and a node's status depends on the machine."""
    text = send(node.admin, Request("GET", "/metrics")).body.decode()
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.MULTILINE))
    yield from kinds.items()
    for sample, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.MULTILINE):
        name = sample if sample in kinds else sample.rpartition("_")[0]
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            yield name, label
            if label != "task" and name != "weir_node_status" and re.fullmatch(r"[a-z][a-z-]+", value):
                yield name, f"{label}={value}"


# Says that something is not served yet.
NOT_YET = "reserved"


def documented(*pages: Path) -> Iterator[Item]:
    """Rows of the pages' tables of codes: exit codes, and types of problem by their status."""
    text = "".join(page.read_text() for page in pages)
    codes = [("exit codes", code) for code in re.findall(r"^\| (\d+) \| ", text, re.MULTILINE)]
    problems = re.findall(r"^\| `([\w:-]+)` \| (\d{3}) \| ", text, re.MULTILINE)
    codes += [(f"status {status}", problem) for problem, status in problems if problem != NOT_YET]
    if not codes:
        raise Failure(f"{pages} have no table of codes")
    yield from codes
