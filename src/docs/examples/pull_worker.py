"""A pull-wake worker for the streams that match orders/*. The arguments are the URLs of the nodes."""

import contextlib
import json
import os
import socket
import ssl
import sys
import time
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from weir_client import Weir, WeirError

SUBSCRIPTION = "/v1/stream/__ds/subscriptions/billing"
WAKES = "wakes/billing"
WORKER = f"{socket.gethostname()}-{os.getpid()}"


def handle(name: str, message: object) -> None:
    """Your work goes here. Make it idempotent: after a failure, a message can arrive again."""
    print(name, json.dumps(message), flush=True)


def claim(weir: Weir) -> dict[str, Any] | None:
    """Returns nothing if nothing is pending, or if another worker holds the lease."""
    try:
        return dict(weir.request("POST", f"{SUBSCRIPTION}/claim", json={"worker": WORKER}).json())
    except WeirError as error:
        if error.type in ("no-pending-work", "already-claimed"):
            return None
        raise


def work(weir: Weir, wake: dict[str, Any]) -> None:
    """Each ack renews the lease. If this fails, the lease expires and Weir announces another wake."""

    def report(**progress: object) -> None:
        body = {"wake_id": wake["wake_id"], "generation": wake["generation"], **progress}
        weir.request("POST", f"{SUBSCRIPTION}/ack", json=body, headers={"Authorization": f"Bearer {wake['token']}"})

    # One response per stream is enough: whatever is left causes the next wake.
    for link in wake["streams"]:
        name = unquote(link["path"])
        try:
            response = weir.request("GET", f"/v1/stream/{link['path']}?offset={link['acked_offset']}")
            for message in response.json():
                handle(name, message)
        except (WeirError, ValueError) as error:
            print(f"{name}: {error}", file=sys.stderr)
            continue
        report(acks=[{"stream": link["path"], "offset": response.headers["Stream-Next-Offset"]}])
    report(done=True)


def serve(weir: Weir) -> None:
    weir.create(WAKES)
    settings = {"type": "pull-wake", "pattern": "orders/*", "wake_stream": WAKES, "pending_only": True}
    weir.request("PUT", SUBSCRIPTION, json=settings)
    print("Waiting for orders", flush=True)
    # The first batch comes at once, so no wake is missed between a claim and the wait for the next.
    for _ in weir.follow(WAKES, offset="now"):
        while wake := claim(weir):
            work(weir, wake)


def main() -> None:
    token_file = os.environ.get("WEIR_TOKEN_FILE")
    token = Path(token_file).read_text("utf-8-sig") if token_file else None
    tls = ssl.create_default_context(cafile=os.environ.get("WEIR_CA"))
    weir = Weir(sys.argv[1:] or "http://127.0.0.1:4437", token=token, ssl_context=tls)
    while True:
        try:
            serve(weir)
        except WeirError as error:
            print(error, file=sys.stderr)
        time.sleep(1)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main()
