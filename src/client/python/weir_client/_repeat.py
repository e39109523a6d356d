"""Decides which requests may be sent again, and when."""

import contextlib
import math
import random
import time
from collections.abc import Mapping
from email.utils import parsedate_to_datetime

import httpx

READS = ("GET", "HEAD", "OPTIONS")
# RFC 9110 has a client treat a 5xx that it does not know like 500. CDNs send those for an origin that is down.
GATEWAY_ERRORS = set(range(502, 600)) - {505, 507}
MAX_BACKOFF_SECONDS = 1
# After a 429 the sender pauses between requests. Each further 429 doubles the pause, and time halves it.
MIN_SLOWDOWN_SECONDS = 0.05
MAX_SLOWDOWN_SECONDS = 0.4
SLOWDOWN_HALF_LIFE_SECONDS = 5


def is_repeatable(method: str, headers: Mapping[str, str], has_body: bool) -> bool:
    """Whether a request does no harm if it takes effect twice."""
    if method == "PUT":
        # Its repetition would be refused because of the first attempt.
        return "if-none-match" not in headers
    if method == "DELETE":
        # Another stream may have the name by then.
        return "stream-incarnation" in headers
    if method != "POST":
        return method in READS
    return is_idempotent_post(headers, has_body) and not needs_incarnation(method, headers, has_body)


def needs_incarnation(method: str, headers: Mapping[str, str], has_body: bool) -> bool:
    """Whether a POST could be repeated, except that another stream may have the name by then."""
    if method != "POST" or "stream-incarnation" in headers:
        return False
    # A new stream refuses a producer's later appends, as a gap.
    return is_idempotent_post(headers, has_body) and headers.get("producer-seq", "0") == "0"


def is_idempotent_post(headers: Mapping[str, str], has_body: bool) -> bool:
    if "producer-id" in headers:
        return True
    if "weir-trim-before" in headers:
        return headers["weir-trim-before"] != "now"
    return not has_body and ("stream-closed" in headers or "weir-keep-alive" in headers)


def is_worth_repeating(status: int, type: str) -> bool:
    if status == 500:
        return type != "data-damaged"
    return status in (408, 429) or status in GATEWAY_ERRORS


def leaves_outcome_unknown(status: int, type: str | None) -> bool:
    """Whether a write may have taken effect in spite of this response. A proxy's has no type."""
    return status >= 500 and type not in ("unavailable", "storage-full")


def retry_after(headers: httpx.Headers) -> float:
    """`Retry-After` in seconds, or 0. A proxy may send a date."""
    value: str = headers.get("retry-after", "0")
    with contextlib.suppress(ValueError):
        return int(value) if value.isdigit() else max(parsedate_to_datetime(value).timestamp() - time.time(), 0)
    return 0


def backoff(failures: int) -> float:
    """The pause after so many failures in a row. Its random part keeps clients from returning together."""
    return min(0.025 * 2.0 ** min(failures, 10), MAX_BACKOFF_SECONDS) * random.uniform(0.5, 1)


class Slowdown:
    """Each item counts against the client's rate limit. Fewer, larger batches leave room for creates and keep-alives."""

    def __init__(self) -> None:
        self._peak = 0.0
        self._raised_at = time.monotonic()

    def increase(self) -> None:
        self._peak = min(max(2 * self.seconds(), MIN_SLOWDOWN_SECONDS), MAX_SLOWDOWN_SECONDS)
        self._raised_at = time.monotonic()

    def seconds(self) -> float:
        return self._peak * math.exp2((self._raised_at - time.monotonic()) / SLOWDOWN_HALF_LIFE_SECONDS)
