"""What is written into the recorded data directories: every kind of stream that the protocol knows, in two chapters.

Between the two the servers write out what they have applied; the second is what a crash leaves in the journal alone."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field

from nodes import Request

ROOT = "/v1/stream/"
TEXT = {"Content-Type": "text/plain"}
JSON = {"Content-Type": "application/json"}
BYTES = {"Content-Type": "application/octet-stream"}

# A hundred years in seconds, and the last instant that the protocol can name: the recordings must outlive their readers.
CENTURY_S = "3153600000"
LAST_INSTANT = "9999-12-31T23:59:59Z"
# The recordings are made long before these are over, and read long after.
INSTANT = "2020-02-02T20:20:20Z"
DAY_S = "86400"

FORKS = 8


@dataclass(frozen=True)
class Write:
    """A request and the status that it must have."""

    request: Request
    status: int


@dataclass(frozen=True)
class Producer:
    """An idempotent producer, as the story leaves it."""

    stream: str
    name: str
    epoch: int
    seq: int
    headers: dict[str, str] = field(default_factory=lambda: TEXT)

    def said(self, seq: int, epoch: int | None = None) -> dict[str, str]:
        """The headers of one of its writes."""
        epoch = self.epoch if epoch is None else epoch
        return {
            **self.headers,
            "Producer-Id": self.name,
            "Producer-Epoch": str(epoch),
            "Producer-Seq": str(seq),
        }


# Written to in the first chapter alone, in both, and with an epoch that took another one's place.
PRODUCERS = (
    Producer("producers/one", "early", 0, 3),
    Producer("producers/one", "both", 0, 5),
    Producer("producers/one", "fenced", 7, 1),
    Producer("producers/json", "a name with spaces", 2, 2, JSON),
)


def put(name: str, headers: dict[str, str], body: bytes = b"", status: int = 201) -> Write:
    """Creates a stream."""
    return Write(Request("PUT", ROOT + name, headers, body), status)


def post(name: str, headers: dict[str, str], body: bytes = b"", status: int = 204) -> Write:
    """Appends."""
    return Write(Request("POST", ROOT + name, headers, body), status)


def delete(name: str) -> Write:
    """Deletes a stream."""
    return Write(Request("DELETE", ROOT + name), 204)


def offset(position: int) -> str:
    """A position as the protocol writes it."""
    return f"{0:016}_{position:016}"


def trim(name: str, before: int) -> Write:
    """Drops what lies before a position."""
    return post(name, {"Weir-Trim-Before": offset(before)})


def fork(name: str, source: str, body: bytes = b"", **more: str) -> Write:
    """Forks a stream: `offset` and `sub` are the headers of that name."""
    headers = {"Stream-Forked-From": ROOT + source}
    if "offset" in more:
        headers["Stream-Fork-Offset"] = offset(int(more["offset"]))
    if "sub" in more:
        headers["Stream-Fork-Sub-Offset"] = more["sub"]
    return put(name, headers, body)


def long_text(size: int) -> bytes:
    """A text that compresses well, because recordings must stay small, but in which no two kilobytes are equal."""
    words = b"a long line of the same few words, " * 28
    text = b"".join(b"%08d: %s\n" % (number, words) for number in range(size // len(words) + 1))
    return text[:size]


def first_chapter() -> Iterator[Write]:
    """What is in the stores."""
    yield put("text", TEXT, b"first line\n")
    for number in range(20):
        yield post("text", TEXT, b"line %d\n" % number)
    yield put("bytes", BYTES, bytes(range(256)))
    yield post("bytes", BYTES, bytes(reversed(range(256))))
    yield put("json", JSON, b'[{"n":0},{"n":1}]')
    yield post("json", JSON, '["zwölf", 12, 1.5e300, null, true, {"a": [1, {"b": []}]}]'.encode())
    yield post("json", JSON, json.dumps([{"n": number} for number in range(300)]).encode())
    # Longer than a row of the stores.
    yield put("long/text", {"Content-Type": "text/plain; charset=utf-8"}, long_text(200_000))
    yield post("long/text", {"Content-Type": "text/plain; charset=utf-8"}, long_text(150_000))
    yield put("long/json", JSON, json.dumps({"text": long_text(300_000).decode()}).encode())
    yield put("empty", TEXT)
    yield put("no-type", {}, b"of no declared type")
    yield put("names/gr%C3%B6%C3%9Fe%20%25%2B", TEXT, b"an encoded name")
    yield put("names/" + "n" * 1018, TEXT, b"the longest name")
    yield from _closed_streams()
    yield from _producers_first()
    yield put("seq", TEXT, b"0")
    yield post("seq", {**TEXT, "Stream-Seq": "2026-b"}, b"1")
    yield put("lives/century", {**TEXT, "Stream-TTL": CENTURY_S}, b"slides")
    yield put("lives/to-the-end", {**TEXT, "Stream-Expires-At": LAST_INSTANT}, b"stands")
    yield put("lives/swept", {**TEXT, "Stream-TTL": "1"}, b"over before the second chapter")
    yield put("lives/to-an-instant", {**TEXT, "Stream-Expires-At": INSTANT}, b"over when this is read")
    yield put("lives/source", {**TEXT, "Stream-Expires-At": INSTANT}, b"over, and kept for its fork")
    longer = {"Stream-Forked-From": ROOT + "lives/source", "Stream-Expires-At": LAST_INSTANT}
    yield put("lives/fork", longer, b", which lives longer")
    yield from _forks()


def _closed_streams() -> Iterator[Write]:
    yield put("closed/at-once", {**TEXT, "Stream-Closed": "true"}, b"all of it")
    yield put("closed/empty", {**TEXT, "Stream-Closed": "true"})
    yield put("closed/later", TEXT, b"open, ")
    yield post("closed/later", {**TEXT, "Stream-Closed": "true"}, b"closed")
    yield put("closed/json", JSON, b"[1,2,3]")
    yield post("closed/json", {"Stream-Closed": "true"})


def _producers_first() -> Iterator[Write]:
    early, both, fenced, in_json = PRODUCERS
    yield put("producers/one", TEXT)
    yield put("producers/json", JSON)
    for seq in range(early.seq + 1):
        yield post(early.stream, early.said(seq), b"early %d\n" % seq, 200)
    for seq in range(3):
        yield post(both.stream, both.said(seq), b"both %d\n" % seq, 200)
    yield post(fenced.stream, fenced.said(0, 0), b"fenced 0\n", 200)
    yield post(fenced.stream, fenced.said(0), b"fencing 0\n", 200)
    yield post(fenced.stream, fenced.said(1), b"fencing 1\n", 200)
    for seq in range(in_json.seq + 1):
        yield post(in_json.stream, in_json.said(seq), b'[{"seq":%d},{"of":"two"}]' % seq, 200)
    yield put("producers/closed", TEXT)
    yield post("producers/closed", {**CLOSER.said(0), "Stream-Closed": "true"}, b"the last word", 200)


# This write closed its stream. Its retry is the only write that the stream does not refuse.
CLOSER = Producer("producers/closed", "closer", 0, 0)


def _forks() -> Iterator[Write]:
    # With this many forks, some are in their source's group and some in another one.
    for number in range(FORKS):
        yield fork(f"forks/{number}", "text", b"own %d\n" % number)
    yield fork("forks/begin", "text", offset="0")
    yield fork("forks/part", "text", b"-part", offset="11", sub="3")
    yield fork("forks/json", "json", b'["own"]', offset="0", sub="3")
    yield fork("forks/of-fork", "forks/0", b"twice\n")
    yield fork("forks/of-closed", "closed/later", b" and opened again")
    yield fork("forks/of-long", "long/text", b"the end", offset="200000")
    yield post("text", TEXT, b"after the forks\n")
    yield put("deleted/alone", TEXT, b"nobody needs it")
    yield delete("deleted/alone")
    yield put("deleted/source", TEXT, b"kept for its forks")
    for number in range(4):
        yield fork(f"deleted/fork-{number}", "deleted/source", b", of which this is %d" % number)
    yield delete("deleted/source")
    yield delete("deleted/fork-3")
    yield put("deleted/and-made-again", TEXT, b"the first life")
    yield delete("deleted/and-made-again")
    yield put("deleted/and-made-again", JSON, b'["the second life"]')


def between(turn: int) -> Iterator[Write]:
    """Writes more to every group than a node with a short log keeps."""
    for number in range(FORKS):
        name = f"between/{number}"
        yield post(name, TEXT, long_text(5_000)) if turn else put(name, TEXT, long_text(5_000))


def second_chapter() -> Iterator[Write]:
    """The writes that only the journal has after a crash."""
    both = PRODUCERS[1]
    for seq in range(3, both.seq + 1):
        yield post(both.stream, both.said(seq), b"both %d\n" % seq, 200)
    yield post("text", TEXT, b"late line\n")
    yield post("long/text", {"Content-Type": "text/plain; charset=utf-8"}, long_text(140_000))
    yield post("seq", {**TEXT, "Stream-Seq": "2026-c"}, b"2")
    yield put("late/json", JSON, b'[{"late":true}]')
    yield put("late/closed", TEXT)
    yield post("late/closed", {**TEXT, "Stream-Closed": "true"}, b"closed late")
    yield put("late/deleted", TEXT, b"made and deleted late")
    yield delete("late/deleted")
    yield delete("forks/7")
    for number in range(4):
        yield fork(f"late/fork-{number}", "text", b"a late fork\n")
    # From cluster version 2 on, a TTL counts only while the cluster runs: then this one is still there.
    yield put("lives/a-day", {**TEXT, "Stream-TTL": DAY_S}, b"over when this is read")


def names() -> list[str]:
    """Every stream that was ever there, and one that was not."""
    written = {
        write.request.target.removeprefix(ROOT) for chapter in (first_chapter, second_chapter) for write in chapter()
    }
    return sorted(written | {"never/there"})
