"""Copies each change of a session's state to one stream, which a page can follow."""

from agent import Event
from settings import LEASE_SECONDS, weir
from weir_client import Delivery


def announce(delivery: Delivery, **change: str) -> None:
    weir.append("sidebar", [{"session": delivery.stream, **change}], fence=delivery.fence)


def index(event: Event, delivery: Delivery) -> None:
    match event["type"]:
        case "question":
            announce(delivery, state="waiting", title=event["text"][:80])
        case "start":
            announce(delivery, state="answering")
        case "end":
            announce(delivery, state="done")


def on_delete(delivery: Delivery) -> None:
    announce(delivery, state="deleted")


weir.create("sidebar", retain_bytes=1_000_000)
weir.work("sidebar", "sessions/*", index, on_delete=on_delete, lease_seconds=LEASE_SECONDS)
