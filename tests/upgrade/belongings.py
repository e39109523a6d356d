"""What users have from before the upgrade, and leave alone during it: offsets, a webhook, and streams with limits of their own."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import cycle

from weir_kit import Failure, Node, wait_until

from exchanges import Recorded, record
from load import Client
from nodes import Request
from retention import FORKS, LINES, policy
from story import CENTURY_S, ROOT, TEXT, delete, post, put
from subscriptions import subscribe

SOURCE, DELETED, REMADE, HOOKED = "saved/source", "saved/deleted", "saved/remade", "saved/hooked"
# By the names of streams, and of the stricter policies above them.
OWN_LIMITS = {"size": {"Weir-Retain-Bytes": "1000000"}, "age": {"Weir-Retain-Seconds": CENTURY_S}}


class Belongings:
    """Is made with the older program. `check` may then be called at any time, and `check_switched` once after the switch."""

    def __init__(self, node: Node, clients: Sequence[Client], webhook_port: int) -> None:
        self._node = node
        self._clients = clients
        self._client = clients[0]
        # By stream: its bytes, and the offsets that it has returned, each with the number of bytes before it.
        self._contents: dict[str, bytes] = {}
        self._offsets: dict[str, dict[str, int]] = defaultdict(dict)
        for name in (SOURCE, DELETED, REMADE):
            self._create(name, TEXT)
        for number in range(FORKS):
            self._fork(f"saved/fork-{number}", SOURCE)
            self._fork(f"saved/orphan-{number}", DELETED)
            self._append(SOURCE)
            self._append(DELETED)
        self._fork("saved/of-fork", "saved/fork-0")
        self._delete(DELETED)
        strict = (policy("size", retain_bytes=100), policy("age", retain_seconds=1, delete_when_empty=True))
        record(node, [(write.request, 200) for write in strict])
        for prefix, limits in OWN_LIMITS.items():
            self._create(f"{prefix}/own", {**TEXT, **limits})
        self._wait_for_policies()
        webhook = {"url": f"http://127.0.0.1:{webhook_port}/"}
        self._client.insist(subscribe("hook", type="webhook", webhook=webhook, pattern=f"{HOOKED}/*").request, 201, 200)
        self._client.insist(put(f"{HOOKED}/old", TEXT).request, 201, 200)

    def _create(self, name: str, headers: dict[str, str]) -> None:
        self._contents[name] = b""
        self._save(name, put(name, headers).request)
        for _ in range(2):
            self._append(name)

    def _fork(self, name: str, source: str) -> None:
        """The fork is made at an offset that its source has returned, and must accept all of those up to there."""
        self._contents[name], self._offsets[name] = self._contents[source], dict(self._offsets[source])
        headers = {"Stream-Forked-From": ROOT + source, "Stream-Fork-Offset": self._tail(source)}
        self._save(name, put(name, headers).request)
        self._append(name)

    def _append(self, name: str) -> None:
        data = name.encode() + LINES
        producer = {"Producer-Id": name, "Producer-Epoch": str(len(self._contents[name])), "Producer-Seq": "0"}
        self._contents[name] += data
        self._save(name, post(name, {**TEXT, **producer, "Stream-Expected-Offset": self._tail(name)}, data).request)

    def _save(self, name: str, write: Request) -> None:
        offset = self._client.insist(write, 200, 201, 204).headers["stream-next-offset"]
        self._offsets[name][offset] = len(self._contents[name])

    def _tail(self, name: str) -> str:
        return next(reversed(self._offsets[name]))

    def _delete(self, name: str) -> None:
        self._client.insist(delete(name).request, 204, 404, 410)
        del self._contents[name], self._offsets[name]

    def _wait_for_policies(self) -> None:
        """Waits until they have trimmed or deleted streams without limits of their own, as they would the others."""
        for prefix in OWN_LIMITS:
            name = f"{prefix}/plain"
            self._client.insist(delete(name).request, 204, 404)
            self._client.insist(put(name, TEXT, LINES).request, 201, 200)
            self._client.insist(post(name, TEXT, LINES[:100]).request, 204, 404)

            def has_lost_messages(name: str = name) -> bool:
                answer = self._client.insist(Request("HEAD", ROOT + name), 200, 404)
                return answer.status == 404 or "stream-earliest-offset" in answer.headers

            wait_until(has_lost_messages, f"the policy to trim {name}")

    def check(self) -> None:
        """Writes on at each saved tail. Each offset must then give the bytes that followed it."""
        for name in self._contents:
            self._append(name)
        self._wait_for_policies()
        for name, offsets in self._offsets.items():
            if list(offsets) != sorted(offsets):
                raise Failure(f"the offsets of {name} do not sort: {list(offsets)}")
            for client, (offset, position) in zip(cycle(self._clients), offsets.items()):
                if b"".join(client.bodies(name, offset)) != self._contents[name][position:]:
                    raise Failure(f"{name} on {client.addresses[0]} has other bytes after {offset}")

    def check_switched(self, take_webhook: Callable[[], Recorded]) -> None:
        """The same with new forks, and after a change of another policy. Only a stream that is made again refuses old offsets."""
        self._fork("saved/late", SOURCE)
        self._fork("saved/late-of-fork", "saved/orphan-0")
        record(self._node, [(policy("other", retain_bytes=100).request, 200)])
        stale = Request("GET", f"{ROOT}{REMADE}?offset={list(self._offsets[REMADE])[1]}")
        self._delete(REMADE)
        self._create(REMADE, TEXT)
        self._client.insist(stale, 410)
        self.check()
        for name in (f"{HOOKED}/old", f"{HOOKED}/new"):
            self._client.insist(put(name, TEXT).request, 201, 200)
            tail = self._client.insist(post(name, TEXT, b"news").request, 204).headers["stream-next-offset"]
            # This fails if no more webhooks come.
            while tail not in json.dumps([each for each in take_webhook()["body"]["streams"] if each["path"] == name]):
                pass
        count = sum(map(len, self._offsets.values()))
        print(f"{count} saved offsets give the same bytes, no stream has lost any, and webhooks arrive", flush=True)
