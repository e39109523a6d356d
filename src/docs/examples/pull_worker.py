"""A pull-wake worker for the streams that match orders/*. The arguments are the URLs of the nodes."""

import contextlib
import itertools
import json
import os
import socket
import ssl
import sys
import time
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import httpx

SUBSCRIPTION = "__ds/subscriptions/billing"
WAKES = "wakes/billing"
WORKER = f"{socket.gethostname()}-{os.getpid()}"


def handle(name: str, message: object) -> None:
    """Your work goes here. Make it idempotent: after a failure, a message can arrive again."""
    print(name, json.dumps(message), flush=True)


def subscribe(weir: httpx.Client) -> None:
    """Creates the wake stream and the subscription, or confirms that they exist."""
    weir.put(WAKES, json=[]).raise_for_status()
    settings = {"type": "pull-wake", "pattern": "orders/*", "wake_stream": WAKES, "pending_only": True}
    weir.put(SUBSCRIPTION, json=settings).raise_for_status()


def wait_for_wake(weir: httpx.Client, offset: str) -> None:
    """Heartbeats keep a quiet stream within the client's timeout, so only a dead connection exceeds it."""
    with weir.stream("GET", WAKES, params={"offset": offset, "live": "sse", "heartbeat": 2}) as response:
        if response.is_error:
            response.read()
        for line in response.raise_for_status().iter_lines():
            if line == "event: data":
                return


def claim(weir: httpx.Client) -> dict[str, Any]:
    """Waits until this worker holds a wake."""
    while True:
        # Taken before the claim, so that the live read misses no wake in between.
        tail = weir.head(WAKES).raise_for_status().headers["Stream-Next-Offset"]
        response = weir.post(f"{SUBSCRIPTION}/claim", json={"worker": WORKER})
        if response.status_code != httpx.codes.CONFLICT:
            return dict(response.raise_for_status().json())
        # Nothing is pending, or another worker holds the lease.
        wait_for_wake(weir, tail)


def work(weir: httpx.Client, wake: dict[str, Any]) -> None:
    """Each ack renews the lease. If this fails, the lease expires and Weir announces another wake."""

    def report(**progress: object) -> None:
        body = {"wake_id": wake["wake_id"], "generation": wake["generation"], **progress}
        headers = {"Authorization": f"Bearer {wake['token']}"}
        weir.post(f"{SUBSCRIPTION}/ack", json=body, headers=headers).raise_for_status()

    # One response per stream is enough: whatever is left causes the next wake.
    for link in wake["streams"]:
        try:
            response = weir.get(link["path"], params={"offset": link["acked_offset"]}).raise_for_status()
            for message in response.json():
                handle(unquote(link["path"]), message)
        except (httpx.HTTPStatusError, ValueError) as error:
            print(f"{link['path']}: {error}", file=sys.stderr)
            continue
        report(acks=[{"stream": link["path"], "offset": response.headers["Stream-Next-Offset"]}])
    report(done=True)


def main() -> None:
    token_file = os.environ.get("WEIR_TOKEN_FILE")
    headers = {"Authorization": f"Bearer {Path(token_file).read_text('utf-8-sig').strip()}"} if token_file else {}
    tls = ssl.create_default_context(cafile=os.environ.get("WEIR_CA"))
    for node in itertools.cycle(sys.argv[1:] or ["http://127.0.0.1:4437"]):
        root = httpx.URL(node).join("/v1/stream/")
        try:
            # A new client has new connections, for which a Kubernetes Service chooses a pod again.
            with httpx.Client(base_url=root, headers=headers, verify=tls, timeout=httpx.Timeout(5, connect=1)) as weir:
                subscribe(weir)
                print(f"Waiting for orders on {node}", flush=True)
                while True:
                    work(weir, claim(weir))
        except httpx.HTTPStatusError as error:
            print(f"{error.request.url}: {error.response.status_code} {error.response.text}", file=sys.stderr)
        except httpx.TransportError as error:
            print(f"{node}: {error!r}", file=sys.stderr)
        time.sleep(1)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main()
