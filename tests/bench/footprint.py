#!/usr/bin/env python3
"""Measures the disk space of finished streams on one node, beside NATS with its compression on. README.md has the method."""

import argparse
import base64
import http.client
import json
import random
import signal
import socket
import sys
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Node, Process, free_addresses

import peers
from english import TOKENS
from figures import say
from options import positive, program
from processes import Home

REPLY_TOKENS = 501
STREAMS_AT_ONCE = 300
MESSAGES_PER_BATCH = 3
# For the last checkpoint and for housekeeping. Weir returns a free page once it has been unused for a minute.
SETTLE_S = 110
NATS_STREAM = {"name": "replies", "subjects": ["replies.*"], "compression": "s2"}


def tokens(rng: random.Random) -> list[str]:
    start = rng.randrange(len(TOKENS) - REPLY_TOKENS)
    return TOKENS[start : start + REPLY_TOKENS]


def new_id(rng: random.Random) -> uuid.UUID:
    return uuid.UUID(bytes=rng.randbytes(16), version=4)


def ai_sdk(rng: random.Random) -> list[object]:
    return [{"type": "text-delta", "id": "0", "delta": token} for token in tokens(rng)]


def openai(rng: random.Random) -> list[object]:
    head = {
        "id": f"chatcmpl-{new_id(rng).hex[:29]}",
        "object": "chat.completion.chunk",
        "created": rng.randrange(1_700_000_000, 1_800_000_000),
        "model": "a-model-2026-08-06",
        "system_fingerprint": f"fp_{new_id(rng).hex[:10]}",
    }
    choice = {"index": 0, "logprobs": None, "finish_reason": None}
    return [{**head, "choices": [{**choice, "delta": {"content": token}}]} for token in tokens(rng)]


def orders(rng: random.Random) -> list[object]:
    order = str(new_id(rng))
    return [
        {
            "id": str(new_id(rng)),
            "order": order,
            "type": rng.choice(["ItemAdded", "ItemRemoved", "PriceChanged"]),
            "at": 1_800_000_000 + number + rng.random(),
            "sku": f"SKU-{rng.randrange(99_999)}",
            "cents": rng.randrange(99_999),
        }
        for number in range(30)
    ]


def noise(rng: random.Random) -> list[object]:
    return [base64.b85encode(rng.randbytes(160)).decode() for _ in range(120)]


Kind = Callable[[random.Random], list[object]]
KINDS: dict[str, Kind] = {"ai-sdk": ai_sdk, "openai": openai, "orders": orders, "noise": noise}


class Batch(NamedTuple):
    stream: str
    number: int
    messages: list[str]
    is_last: bool

    def item(self) -> str:
        producer = {"Producer-Id": self.stream, "Producer-Epoch": 0, "Producer-Seq": self.number}
        headers = json.dumps(producer | ({"Stream-Closed": True} if self.is_last else {}))
        return f'{{"stream":"replies/{self.stream}","json":[{",".join(self.messages)}],"headers":{headers}}}'


Rounds = Iterable[list[Batch]]


def rounds(kind: Kind, streams: int) -> Iterator[list[Batch]]:
    """The batches that are written together. Every side gets the same."""
    rng = random.Random(1)
    for first in range(0, streams, STREAMS_AT_ONCE):
        written = {
            str(new_id(rng)): [json.dumps(message, separators=(",", ":")) for message in kind(rng)]
            for _ in range(min(STREAMS_AT_ONCE, streams - first))
        }
        length = len(next(iter(written.values())))
        for number, start in enumerate(range(0, length, MESSAGES_PER_BATCH)):
            end = start + MESSAGES_PER_BATCH
            yield [Batch(name, number, messages[start:end], end >= length) for name, messages in written.items()]


def disk_bytes(directory: Path) -> int:
    """Without Weir's journal, which does not grow with the data."""
    files = (file for file in directory.rglob("*") if "journal" not in file.relative_to(directory).parts)
    return sum(file.stat().st_blocks * 512 for file in files if file.is_file())


@contextmanager
def started(process: Process) -> Iterator[None]:
    process.start()
    try:
        yield
        time.sleep(SETTLE_S)
        process.must_live()
        process.end()
    finally:
        process.kill()


def fill_weir(weir: Path, home: Path, load: Rounds) -> None:
    node = Node(weir, ["serve", "--data-dir", home / "data"], home / "log", addresses=free_addresses(1)[0])
    with started(node):
        node.wait_until_ready()
        connection = http.client.HTTPConnection(node.client, timeout=60)

        def call(method: str, path: str, body: str, headers: dict[str, str]) -> bytes:
            connection.request(method, path, body.encode(), {"Content-Type": "application/json", **headers})
            response = connection.getresponse()
            if response.status >= 300:
                raise Failure(f"{method} {path}: {response.status} {response.read()!r}")
            return response.read()

        for batches in load:
            for batch in (batch for batch in batches if batch.number == 0):
                call("PUT", f"/v1/stream/replies/{batch.stream}", "", {"Stream-TTL": "86400"})
            results = call("POST", "/v1/bulk", f"[{','.join(batch.item() for batch in batches)}]", {})
            if results.count(b'"status":200') != len(batches):
                raise Failure(f"a batch was refused: {results[:500]!r}")


def fill_nats(home: Path, load: Rounds) -> None:
    port = free_addresses(1)[0].client
    server = Process(["nats-server", "-js", "-sd", home / "data", "-a", "127.0.0.1", "-p", port], home / "log")
    with started(server):
        server.wait_for_port(port)
        with socket.create_connection(("127.0.0.1", port), 60) as connection, connection.makefile("rb") as lines:

            def publish(messages: list[tuple[str, str]]) -> None:
                """Waits only for the acknowledgement of the last."""
                inboxes = [*[""] * (len(messages) - 1), "inbox"]
                commands = (
                    f"PUB {subject} {inbox} {len(body)}\r\n{body}\r\n"
                    for (subject, body), inbox in zip(messages, inboxes, strict=True)
                )
                connection.sendall("".join(commands).encode("ascii"))
                for line in lines:
                    if line.startswith(b"PING"):
                        connection.sendall(b"PONG\r\n")
                    elif line.startswith(b"MSG") and b'"error"' not in next(lines):
                        return
                    elif line.startswith((b"MSG", b"-ERR")):
                        break
                raise Failure("NATS has not stored a message")

            connection.sendall(b'CONNECT {"verbose":false}\r\nSUB inbox 1\r\n')
            publish([("$JS.API.STREAM.CREATE.replies", json.dumps(NATS_STREAM))])
            for batches in load:
                publish([(f"replies.{batch.stream}", message) for batch in batches for message in batch.messages])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=f"default: {' '.join(KINDS)}")
    parser.add_argument("--weir", type=program, help="the program; built from this checkout when absent")
    parser.add_argument("--baseline", type=program, help="another build of Weir, as a further side")
    parser.add_argument("--streams", type=positive, default=6000, help="default: %(default)s")
    parser.add_argument("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    if not KINDS.keys() >= set(options.kinds):
        parser.error(f"the kinds are {', '.join(KINDS)}")
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda code, _: sys.exit(128 + code))
    weir = options.weir or peers.weir()
    sides: dict[str, Callable[[Path, Rounds], None]] = {
        "Weir": lambda home, load: fill_weir(weir, home, load),
        "NATS": fill_nats,
    }
    if options.baseline:
        sides["Baseline"] = lambda home, load: fill_weir(options.baseline, home, load)
    print(f"| Bytes per stream | Payload | {' | '.join(sides)} | Weir as a multiple of NATS |")
    print("|---" * (len(sides) + 3) + "|")
    for name in options.kinds or KINDS:
        batches = (batch for together in rounds(KINDS[name], options.streams) for batch in together)
        sizes = {"Payload": sum(len(message) + 1 for batch in batches for message in batch.messages)}
        for side, fill in sides.items():
            say(f"{name}: {side}")
            with Home(options.directory) as home:
                fill(home, rounds(KINDS[name], options.streams))
                sizes[side] = disk_bytes(home / "data")
        cells = " | ".join(f"{size // options.streams:,}" for size in sizes.values())
        print(f"| {name} | {cells} | {sizes['Weir'] / sizes['NATS']:.2f} |", flush=True)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"footprint.py: {error}")
