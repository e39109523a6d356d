#!/usr/bin/env python3
"""The load from which deploy/package/pgo takes its profile. It takes about a minute, and needs only the program.

The compiler optimises code that never runs here for size. Most amounts of work are fixed, so that a machine's speed does
not change their weights."""

import argparse
import contextlib
import http.client
import json
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

from access import run_weir
from english import TOKENS, sample_args
from figures import say
from options import program
from processes import Home
from readers import Readers, raise_file_limit
from weir_serve import Secured, WeirServe

DELIVERY_TIMEOUT_S = 60
ATTEMPTS = 10
# The readers do not reconnect, however slow the machine is.
SETTINGS = ["--sse-max-duration", "1h"]


class Replies(NamedTuple):
    """Streams with an SSE reader each, which are written by bulk requests."""

    streams: int
    items_per_request: int
    appends_each: int
    tokens_per_append: int = 1


# Texts are arguments of `weir bench`.
PLAIN_CLUSTER: list[Replies | str] = [
    Replies(streams=2, items_per_request=1, appends_each=200),
    Replies(streams=50, items_per_request=10, appends_each=250),
    Replies(streams=500, items_per_request=100, appends_each=80),
    Replies(streams=500, items_per_request=500, appends_each=10, tokens_per_append=4),
    "append --count 10000",
    "append --count 300 --size 65536 --connections 16",
    "catch-up --count 5000 --streams 30 --stream-bytes 8192 --size 256 --connections 64",
    "tokens --streams 50 --duration 2s --warm-up 0s",
    "sse --connections 500 --duration 2s --warm-up 0s",
    "long-poll --connections 50 --duration 1s --warm-up 0s",
]
SECURED_CLUSTER: list[Replies | str] = [
    Replies(streams=50, items_per_request=10, appends_each=100),
    Replies(streams=200, items_per_request=100, appends_each=60),
    "append --count 3000 --content-type application/json",
    "catch-up --count 50 --streams 2 --stream-bytes 2097152",
]
SINGLE_NODE: list[Replies | str] = [
    "append --count 10000",
    "append --count 2000 --connections 1",
    "append --count 1000 --size 65536 --connections 16",
    "catch-up --count 50 --streams 2 --stream-bytes 16777216",
]

Item = dict[str, object]


class Backend:
    """Writes as the client packages do, on one connection."""

    def __init__(self, server: WeirServe) -> None:
        self.headers = {"Content-Type": "application/json", **server.access.headers()}
        self.incarnations: dict[str, str] = {}
        self.connection = http.client.HTTPConnection("127.0.0.1", server.ports[0])
        if server.tls:
            self.connection = http.client.HTTPSConnection("127.0.0.1", server.ports[0], context=server.tls)

    def close(self) -> None:
        self.connection.close()

    def request(self, method: str, path: str, body: str, headers: Mapping[str, str]) -> http.client.HTTPResponse:
        self.connection.request(method, path, body, {**self.headers, **headers})
        response = self.connection.getresponse()
        if response.status >= 300:
            raise Failure(f"{method} {path}: {response.status} {response.read().decode()}")
        return response

    def create(self, stream: str) -> None:
        response = self.request("PUT", f"/v1/stream/{stream}", "", {"Stream-TTL": "3600", "Weir-Writer-Timeout": "600"})
        response.read()
        self.incarnations[stream] = response.headers["Stream-Incarnation"]

    def item(self, stream: str, headers: Mapping[str, object], **fields: object) -> Item:
        return {"stream": stream, "headers": {"stream-incarnation": self.incarnations[stream], **headers}, **fields}

    def send(self, items: Sequence[Item]) -> None:
        """Repeats the items that fail, as some do when a leader changes."""
        for _ in range(ATTEMPTS):
            response = self.request("POST", "/v1/bulk", json.dumps(items, separators=(",", ":")), {})
            failed = [result for result in map(json.loads, response.read().splitlines()) if result["status"] >= 300]
            if not failed:
                return
            items = [items[result["item"]] for result in failed]
            time.sleep(0.5)
        raise Failure(f"an item keeps failing: {failed[0]}")


def rounds(backend: Backend, streams: Sequence[str], load: Replies) -> Iterator[list[Item]]:
    """Yields an item for each stream, again and again: appends, a few idle checks and keep-alives, and the close."""
    began_ms = int(time.time() * 1000)
    for seq in range(load.appends_each):
        numbers = range(seq * load.tokens_per_append, (seq + 1) * load.tokens_per_append)
        texts = (f"{TOKENS[number]}@{began_ms + number}.0" for number in numbers)
        tokens = [{"type": "text-delta", "id": "1", "delta": text} for text in texts]
        producer = {"producer-id": f"{began_ms:032x}", "producer-epoch": 0, "producer-seq": seq}
        # A header's value may be a number or a string, and clients send both.
        headers = producer if seq % 2 else {name: str(value) for name, value in producer.items()}
        yield [backend.item(stream, headers, json=tokens) for stream in streams]
        if seq % 50 == 0:
            yield [backend.item(stream, {}, method="HEAD") for stream in streams]
            yield [backend.item(stream, {"weir-keep-alive": True}) for stream in streams]
    yield [backend.item(stream, {"stream-closed": True}) for stream in streams]


def write_replies(server: WeirServe, prefix: str, load: Replies) -> None:
    streams = [f"{prefix}/{number}" for number in range(load.streams)]
    with contextlib.closing(Backend(server)) as backend, Readers() as readers:
        for stream in streams:
            backend.create(stream)
        readers.follow(streams, server.ports, server.access)
        for items in rounds(backend, streams, load):
            for first in range(0, len(items), load.items_per_request):
                backend.send(items[first : first + load.items_per_request])
                readers.read(wait_s=0)
        readers.finish(load.appends_each * load.tokens_per_append, time.monotonic() + DELIVERY_TIMEOUT_S)


def bench(server: WeirServe, load: str) -> None:
    variables = {"WEIR_TOKEN": server.access.token} if server.access.token else {}
    urls = [f"--url={url}" for url in server.urls]
    words = load.split()
    with sample_args(words[0]) as sample:
        run_weir(server.weir, "bench", *words, *sample, *urls, *server.load_args, variables=variables)


def train(weir: Path, kind: type[WeirServe], nodes: int, loads: Sequence[Replies | str]) -> None:
    with Home() as home, kind(weir, home, nodes, SETTINGS) as server:
        server.start()
        server.settle()
        for number, load in enumerate(loads):
            began = time.monotonic()
            if isinstance(load, Replies):
                write_replies(server, f"chats/{number}", load)
            else:
                bench(server, load)
            say(f"{time.monotonic() - began:5.1f} s  {load}")
        server.ask("scrub")
        server.check()
        for process in server.processes:
            # A process writes its profile when it exits, with whatever code, but not when a signal ends it.
            if process.end() < 0:
                raise Failure(f"a node did not exit by itself: {process.output_end()}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("weir", type=program, help="the instrumented program")
    weir = parser.parse_args().weir
    raise_file_limit()
    say("Three nodes")
    train(weir, WeirServe, 3, PLAIN_CLUSTER)
    say("Three nodes with TLS and authentication")
    train(weir, Secured, 3, SECURED_CLUSTER)
    say("One node")
    train(weir, WeirServe, 1, SINGLE_NODE)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"FAILED: {error}")
