#!/usr/bin/env python3
"""Measures how much token streams shrink in the cold tier and in backups, what that costs, and what an erasure rewrites."""

import argparse
import http.client
import itertools
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, wait_until

import peers
from figures import say
from load import ROOT
from minio import BUCKET, Minio
from options import positive, program
from processes import Home
from tier import MB, Stream, connect, read, status
from weir_serve import WeirServe

MANUAL = Path(__file__).resolve().parents[2] / "src" / "docs"
REPLY_TOKENS = 500
# More than the cache of the tier is read in each run, so no run finds a block there.
LONG_STREAMS = 12

Delta = Callable[[str, str], object]
FORMATS: dict[str, Delta] = {
    "AI SDK": lambda reply, token: {"type": "text-delta", "id": reply, "delta": token},
    "Anthropic": lambda _, token: {
        "type": "content_block_delta",
        "index": 0,
        "delta": {"type": "text_delta", "text": token},
    },
    "OpenAI": lambda reply, token: {
        "id": f"chatcmpl-{reply}",
        "object": "chat.completion.chunk",
        "created": 1_700_000_000,
        "model": "model",
        "choices": [{"index": 0, "delta": {"content": token}, "finish_reason": None}],
    },
    "Bare strings": lambda _, token: token,
}


def replies(delta: Delta) -> Iterator[bytes]:
    """JSON arrays of deltas. Their text is the manual, which is longer than the text in any block."""
    text = "".join(page.read_text() for page in sorted(MANUAL.rglob("*.md")) if "node_modules" not in page.parts)
    tokens = itertools.cycle(re.findall(r" ?\w{1,8}|\W", text))
    while True:
        reply = uuid.uuid4().hex
        deltas = [delta(reply, token) for token in itertools.islice(tokens, REPLY_TOKENS)]
        yield json.dumps(deltas, separators=(",", ":"), ensure_ascii=False).encode()


class Side(WeirServe):
    """A node that uploads everything at once."""

    bucket: dict[str, str]

    def __init__(self, weir: Path, home: Path) -> None:
        home = home / uuid.uuid4().hex
        home.mkdir()
        super().__init__(weir, home, 1, ["--tier-url", f"s3://{BUCKET}/tier", "--tier-after", "5s"])
        self.environment = self.bucket
        self.streams: list[Stream] = []

    def send(self, method: str, path: str, body: bytes = b"", content_type: str = "application/json") -> None:
        connection = connect(self, 0)
        connection.request(method, path, body, {"Content-Type": content_type})
        response = connection.getresponse()
        if response.status not in (201, 204):
            raise Failure(f"{method} {path}: {response.status} {response.read()!r}")

    def fill(self, streams: int, appends: int, bodies: Iterator[bytes], content_type: str = "application/json") -> None:
        for number in range(streams):
            self.streams.append(Stream(f"{ROOT}/s{number}"))
            for turn in range(appends):
                self.send("POST" if turn else "PUT", self.streams[-1].path, next(bodies), content_type)
        wait_until(self.is_tiered, "the uploads", 300, 1)

    def is_tiered(self) -> bool:
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[0] + 1, timeout=60)
        connection.request("GET", "/v1/usage")
        usage = json.load(connection.getresponse())
        return bool(usage["tiered_bytes"] == usage["bytes"])

    def command(self, *args: str) -> str:
        admin = ["--admin-url", self.url(self.ports[0] + 1)]
        return subprocess.run([self.weir, "cluster", *args, *admin], check=True, capture_output=True, text=True).stdout

    def back_up(self) -> tuple[float, int]:
        """Seconds, and the backup's size."""
        directory, begun = self.home / "backup", time.monotonic()
        self.command("backup", str(directory))
        seconds, size = time.monotonic() - begun, 0
        for file in list(directory.iterdir()):
            size += file.stat().st_size
            file.unlink()
        return seconds, size

    def catch_up(self) -> float:
        """Seconds to read all streams on one connection."""
        connection, begun = connect(self, 0), time.monotonic()
        for stream in self.streams:
            read(connection, stream, len)
        return time.monotonic() - begun


def shrinkage(weir: Path, home: Path, delta: Delta, replies_per_stream: int) -> str:
    with Side(weir, home) as side:
        side.start().fill(400 // replies_per_stream, replies_per_stream, replies(delta))
        # This deletes the objects that were merged.
        side.command("erase", "--wait")
        backup_bytes, tier = side.back_up()[1], status(side)["tier"]
        return f"{tier['tiered_bytes'] / tier['object_bytes']:.1f} and {tier['tiered_bytes'] / backup_bytes:.1f}"


def times(options: argparse.Namespace, home: Path, body: bytes, content_type: str) -> Iterator[tuple[str, str]]:
    with Side(options.weir, home) as new, Side(options.baseline, home) as old:
        for side in (new, old):
            appends = options.total_mb * MB // LONG_STREAMS // len(body)
            side.start().fill(LONG_STREAMS, appends, itertools.repeat(body), content_type)
        works: dict[str, Callable[[Side], float]] = {
            "Cold catch-up": Side.catch_up,
            "Backup": lambda side: side.back_up()[0],
        }
        for name, work in works.items():
            ours, theirs = (statistics.median(runs) for runs in zip(*[(work(new), work(old)) for _ in range(5)]))
            yield name, f"{ours:.2f} s against {theirs:.2f} s: {ours / theirs:.2f}"


def erasure(weir: Path, home: Path, every: int) -> str:
    with Side(weir, home) as side:
        side.start().fill(4000, 1, replies(FORMATS["AI SDK"]))
        side.command("erase", "--wait")
        payload, stored = status(side)["tier"]["tiered_bytes"], side.back_up()[1]
        for stream in side.streams[::every]:
            side.send("DELETE", stream.path)
        return f"{payload // MB} MB stored as {stored / MB:.1f} MB: {side.command('erase', '--wait').strip()}"


def measure(options: argparse.Namespace) -> Iterator[tuple[str, str]]:
    with ExitStack() as stack:
        home = stack.enter_context(Home(options.directory))
        minio = stack.enter_context(Minio(options.minio, home)).start()
        Side.bucket = minio.variables()
        for name, delta in FORMATS.items():
            ratios = (shrinkage(options.weir, home, delta, count) for count in (1, 20))
            yield f"{name}: objects and backup shrink, with 1; 20 replies per stream", "; ".join(ratios)
        # Longer than a block, so that none has a reply twice.
        deltas = b"[" + b",".join(reply[1:-1] for reply in itertools.islice(replies(FORMATS["AI SDK"]), 40)) + b"]"
        for data, body, content_type in [
            ("deltas", deltas, "application/json"),
            ("random bytes", os.urandom(len(deltas)), "application/octet-stream"),
        ]:
            for name, result in times(options, home, body, content_type):
                yield f"{name} of {data}, against the baseline", result
        for every in (4000, 100):
            yield f"Erasure of {4000 // every} of 4,000 replies", erasure(options.weir, home, every)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--minio", type=program, required=True, help="the MinIO server's program")
    add("--baseline", type=program, required=True, help="a release of cluster version 5, which does not compress")
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--total-mb", type=positive, default=600, help="how much is read and backed up (default: %(default)s)")
    add("--directory", type=Path, help="where data directories and the bucket are made (default: the system's)")
    options = parser.parse_args()
    options.weir = options.weir or peers.weir()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    print("| Figure | Result |\n|---|---|")
    for name, result in measure(options):
        print(f"| {name} | {result} |", flush=True)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        say(f"FAILED: {failure}")
        sys.exit(1)
