"""Offsets in recordings. All of those have the tag 0, but from cluster version 11 on, new messages get other tags."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import Any

from nodes import Request, send
from story import ROOT

OFFSET = re.compile(r"(?<!\d)(?P<tag>\d{16})_(?P<position>\d{16})(?!\d)")
RECORDED_TAG = "0" * 16
# No offset lies beyond this position.
LAST = 10**16 - 1
# The headers in which a request names an offset of its stream, or of its fork's source.
HEADERS = ("Stream-Expected-Offset", "Stream-Fork-Offset", "Weir-Trim-Before")


def position(offset: str) -> int:
    """The number of bytes before an offset."""
    return int(offset.partition("_")[2])


def stream_of(request: Request) -> str:
    """The path of the stream whose offsets a request names."""
    source = request.headers.get("Stream-Forked-From")
    return ROOT + source.removeprefix(ROOT) if source else request.target.partition("?")[0]


def _with_tag(text: str, tag: str, kept: int) -> str:
    return OFFSET.sub(lambda found: found[0] if int(found["position"]) <= kept else f"{tag}_{found['position']}", text)


def updated(address: str, request: Request, kept: int = 0) -> Request:
    """A recorded request after the changelog's steps: a snapshot names the tail, and offsets beyond the position `kept` have the
    tail's tag, which a stream accepts at every position."""
    if request.method == "POST" and request.target.startswith(ROOT) and "Weir-Snapshot" in request.headers:
        return replace(request, headers={**request.headers, "Stream-Expected-Offset": tail(address, request.target)})
    named = {name: request.headers[name] for name in HEADERS if name in request.headers}
    if all(int(digits) <= kept for _, digits in OFFSET.findall(f"{request.target} {named}")):
        return request
    tag = tail(address, stream_of(request)).partition("_")[0] or RECORDED_TAG
    headers = {name: _with_tag(value, tag, kept) for name, value in named.items()}
    return replace(request, target=_with_tag(request.target, tag, kept), headers={**request.headers, **headers})


def as_recorded(value: Any, kept: int) -> Any:
    """A JSON value whose offsets beyond the position `kept` have the recorded tag."""
    return json.loads(_with_tag(json.dumps(value), RECORDED_TAG, kept))


def tail(address: str, path: str) -> str:
    """Is empty if there is no such stream."""
    return send(address, Request("HEAD", path)).headers.get("stream-next-offset", "")
