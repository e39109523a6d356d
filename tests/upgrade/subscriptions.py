"""Subscriptions of the recorded data directories: one whose wake a worker holds, one that is idle, one that was never woken,
and one whose webhook nobody took."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from queue import Empty, Queue
from threading import Thread
from typing import Any

from weir_kit import Failure, Node, wait_until

from exchanges import SUBSCRIPTIONS, WAKES, Probe, Recorded
from nodes import Request, send
from story import JSON, TEXT, Write, post, put

HELD, IDLE, QUIET, OWED = "held", "idle", "team%2Fgr%C3%B6%C3%9Fe%20%2B", "owed"
ALL = (HELD, IDLE, QUIET, OWED)
# The longest that there is: a worker keeps its wake until the recording is read.
LEASE_MS = 600_000
# Longer than the longest pause between two attempts to post a webhook.
WEBHOOK_S = 100
# The name under which a subscription is created is in the URLs for its workers.
HOST = {"Host": "weir.example"}

# What a worker says to show that a wake is its own.
Claim = Mapping[str, Any]


def ask(method: str, path: str, body: object = None, **headers: str) -> Request:
    """A request for one of the subscriptions' paths, or for the list."""
    slash = "" if path.startswith("?") else "/"
    return Request(
        method, f"{SUBSCRIPTIONS}subscriptions{slash}{path}", headers, json.dumps(body).encode() if body else b""
    )


def subscribe(name: str, **config: object) -> Write:
    """Creates a subscription."""
    return Write(ask("PUT", name, {"lease_ttl_ms": LEASE_MS, **config}, **HOST), 201)


def held(*streams: str) -> Mapping[str, object]:
    """The configuration of the first one."""
    return {"type": "pull-wake", "wake_stream": "wakes/held", "streams": streams}


def first_chapter(port: int) -> Iterator[Write]:
    """All subscriptions, in the stores. Webhooks go to a port on which nobody listens."""
    for name in ("held", "idle", "quiet"):
        yield put(f"wakes/{name}", JSON)
    yield subscribe(HELD, **held("text", "json"))
    yield subscribe(IDLE, type="pull-wake", wake_stream="wakes/idle", pattern="forks/*", streams=["seq", "never/there"])
    yield Write(ask("POST", f"{IDLE}/streams", {"streams": ["empty", "bytes"]}), 204)
    yield Write(ask("DELETE", f"{IDLE}/streams/bytes"), 204)
    yield subscribe(QUIET, type="pull-wake", wake_stream="wakes/quiet", pattern="quiet/**", description="Größe")
    webhook = {"url": f"http://127.0.0.1:{port}/in"}
    yield subscribe(OWED, type="webhook", webhook=webhook, pattern="hooks/*", streams=["late/hook"])
    yield subscribe("deleted", type="pull-wake", wake_stream="wakes/quiet", pattern="**")
    yield Write(ask("DELETE", "deleted"), 204)


def second_chapter() -> Iterator[Write]:
    """News for three of them, which only the journal has after a crash."""
    yield put("late/hook", TEXT, b"news for the webhook")
    yield post("text", TEXT, b"news for the worker\n")
    yield post("forks/1", TEXT, b"news that is acknowledged\n")


def work(node: Node) -> Mapping[str, Claim]:
    """Claims two wakes, and ends one of them. Returns when the webhook has failed."""
    claims = {name: _claim(node, name) for name in (HELD, IDLE)}
    last = claims[IDLE]
    while _acknowledge(node, last)["next_wake"]:
        last = _claim(node, IDLE)
    wait_until(lambda: b'"condition":"failing"' in send(node.client, ask("GET", OWED)).body, "the webhook to fail")
    return claims


def _claim(node: Node, name: str) -> Claim:
    return _said(node, ask("POST", f"{name}/claim", {"worker": "recorded"}))


def _acknowledge(node: Node, claim: Claim) -> Mapping[str, Any]:
    return _said(node, say(IDLE, "ack", claim, acks=_acks(claim), done=True))


def _acks(claim: Claim) -> list[Mapping[str, str]]:
    """Everything that the claim has."""
    return [{"stream": each["path"], "offset": each["tail_offset"]} for each in claim["streams"] if each["has_pending"]]


def _said(node: Node, request: Request) -> Mapping[str, Any]:
    answer = send(node.client, request)
    if answer.status != 200:
        raise Failure(f"{request.target}: {answer.status} {answer.body.decode()}")
    said: Mapping[str, Any] = json.loads(answer.body)
    return said


def say(name: str, action: str, claim: Claim, **more: object) -> Request:
    """What a worker says with the token of a wake."""
    body = {"wake_id": claim["wake_id"], "generation": claim["generation"], **more}
    return ask("POST", f"{name}/{action}", body, Authorization=f"Bearer {claim['token']}")


@contextmanager
def receiving(port: socket.socket) -> Iterator[Callable[[], Recorded]]:
    """Listens for webhooks, and tells the senders that all work is done. What it gives waits for the next one."""
    posts: Queue[Recorded] = Queue()

    def take() -> Recorded:
        try:
            return posts.get(timeout=WEBHOOK_S)
        except Empty:
            raise Failure(f"no webhook came within {WEBHOOK_S} s") from None

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            _, key, _ = self.headers["Webhook-Signature"].split(",")
            posts.put({"path": self.path, "signed_with": key, "body": body})
            said = b'{"done":true}'
            self.send_response(200)
            self.send_header("Content-Length", str(len(said)))
            self.end_headers()
            self.wfile.write(said)
            # The sender closes the connection first: otherwise the system would keep the port for a minute.
            self.rfile.read(1)

        def log_message(self, format: str, *args: Any) -> None:
            del format, args

    server = HTTPServer(("127.0.0.1", 0), Receiver, bind_and_activate=False)
    server.socket.close()
    server.socket = port
    server.server_activate()
    thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
    thread.start()
    try:
        yield take
    finally:
        server.shutdown()
        thread.join()


def restored() -> Iterator[Probe]:
    """What happens by itself after a restore: the pending wake is announced again, and the webhook fails again."""
    yield Request("GET", f"{WAKES}held?offset=-1"), b"},{"
    yield ask("GET", OWED), b'"condition":"failing"'


def stored() -> Iterator[Probe]:
    """All subscriptions, the keys of their webhooks, and the events for workers."""
    yield Request("GET", f"{SUBSCRIPTIONS}subscriptions"), None
    yield Request("GET", f"{SUBSCRIPTIONS}subscriptions?prefix=i&limit=1"), None
    yield Request("GET", f"{SUBSCRIPTIONS}jwks.json"), None
    for name in (*ALL, "deleted"):
        yield ask("GET", name), None
    for name in ("held", "idle", "quiet"):
        yield Request("GET", f"{WAKES}{name}?offset=-1"), None


def writes(claims: Mapping[str, Claim]) -> Iterator[Probe]:
    """What the old workers say, and new ones."""
    yield ask("POST", f"{HELD}/claim", {"worker": "another"}), None
    yield ask("POST", f"{IDLE}/claim", {"worker": "another"}), None
    yield say(HELD, "ack", claims[HELD], acks=_acks(claims[HELD])), None
    yield say(HELD, "ack", claims[IDLE]), None
    yield say(IDLE, "ack", claims[IDLE]), None
    yield subscribe(HELD, **held("json", "text")).request, None
    yield subscribe(HELD, **held("json")).request, None
    yield subscribe("new", type="pull-wake", wake_stream="wakes/held", pattern="new/*").request, None
    yield ask("DELETE", "new"), None
    yield post("seq", TEXT, b"news after the upgrade").request, None
    yield ask("POST", f"{IDLE}/claim", {"worker": "another"}), None
    yield put("quiet/a/b", TEXT, b"the first news").request, None


def stored_still() -> Iterator[Probe]:
    """The same after writes; two things happen by themselves."""
    yield Request("GET", f"{WAKES}quiet?offset=-1"), b'"wake"'
    yield ask("GET", OWED), b'"condition":"idle"'
    yield Request("GET", f"{SUBSCRIPTIONS}jwks.json"), None
    for name in (HELD, IDLE, QUIET, "deleted", "new"):
        yield ask("GET", name), None
