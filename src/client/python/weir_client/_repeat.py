"""Decides which requests may be sent again, and when."""

import contextlib
import random
import time
from email.utils import parsedate_to_datetime

import httpx

READS = ("GET", "HEAD", "OPTIONS")


def is_repeatable(method: str, headers: httpx.Headers, has_body: bool) -> bool:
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


def needs_incarnation(method: str, headers: httpx.Headers, has_body: bool) -> bool:
    """Whether a POST could be repeated, except that another stream may have the name by then."""
    if method != "POST" or "stream-incarnation" in headers:
        return False
    # A new stream refuses a producer's later appends, as a gap.
    return is_idempotent_post(headers, has_body) and headers.get("producer-seq", "0") == "0"


def is_idempotent_post(headers: httpx.Headers, has_body: bool) -> bool:
    if "producer-id" in headers:
        return True
    if "weir-trim-before" in headers:
        return headers["weir-trim-before"] != "now"
    return not has_body and ("stream-closed" in headers or "weir-keep-alive" in headers)


def is_worth_repeating(status: int, type: str) -> bool:
    return status in (408, 429, 502, 503, 504) or (status == 500 and type != "data-damaged")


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
    return min(0.025 * 2.0 ** min(failures, 10), 1) * random.uniform(0.5, 1)
