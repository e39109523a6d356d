"""The format of the bulk request, which carries the items of many streams."""

import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NotRequired, TypedDict, TypeVar

import httpx

from ._connection import Call
from ._errors import PROBLEM_TYPE
from ._items import Item
from ._messages import JSON_TYPE
from ._pool import Response

T = TypeVar("T")

RESULTS_TYPE = "application/x-ndjson"
MAX_ITEMS = 1000
# Half of what Weir accepts, and nginx by default.
MAX_BYTES = 512 * 1024


class Result(TypedDict):
    item: int
    status: int
    headers: dict[str, str]
    problem: NotRequired[object]


def in_requests(values: Iterable[T], size_of: Callable[[T], int]) -> Iterator[list[T]]:
    """Divides values into as few requests as the limits allow."""
    request: list[T] = []
    total = 0
    for value in values:
        size = size_of(value)
        if request and (len(request) == MAX_ITEMS or total + size > MAX_BYTES):
            yield request
            request, total = [], 0
        request.append(value)
        total += size
    if request:
        yield request


def pack(items: Iterable[Item]) -> Iterator[tuple[list[Item], Call]]:
    encoded = ((item, item.outbox.producer.as_json(item)) for item in items)
    for request in in_requests(encoded, lambda pair: len(pair[1])):
        packed = [item for item, _ in request]
        yield packed, call_of(packed, [text for _, text in request])


def call_of(items: list[Item], texts: list[bytes]) -> Call:
    # A proxy that compresses the response would hold its lines back.
    headers = {"content-type": JSON_TYPE, "accept-encoding": "identity"}
    timeout = min(item.outbox.producer.timeout for item in items)
    body = b"[%b]" % b",".join(texts)
    return Call("POST", "/v1/bulk", headers=headers, body=body, is_streamed=True, is_bulk=True, timeout=timeout)


def has_results(response: Response) -> bool:
    content_type: str = response.headers.get("content-type", "")
    return content_type.startswith(RESULTS_TYPE)


def parse_results(lines: bytes) -> list[Result]:
    """Parses complete lines, all in one call of the parser."""
    try:
        results: list[Any] = json.loads(b"[%b]" % b",".join(filter(None, lines.splitlines())))
    except ValueError as cause:
        raise httpx.DecodingError("a line of the response is not JSON") from cause
    if not all(map(is_result, results)):
        raise httpx.DecodingError("a line of the response is not an item's result")
    return results


def is_result(value: object) -> bool:
    return (
        isinstance(value, dict)
        and isinstance(value.get("item"), int)
        and isinstance(value.get("status"), int)
        and isinstance(value.setdefault("headers", {}), dict)
    )


def error_response(result: Result) -> httpx.Response:
    """What the single request would have got."""
    headers = {**result["headers"], "content-type": PROBLEM_TYPE}
    return httpx.Response(result["status"], headers=headers, json=result.get("problem"))
