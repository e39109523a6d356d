#!/usr/bin/env python3
"""Measures whether time and memory grow faster than the work: each line at its size and at ten times that."""

import argparse
import http.client
import json
import sys
import threading
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, wait_until

import peers
from english import prose
from figures import say
from processes import Home, resident_bytes
from servers import WeirDev

ROOT = "/v1/stream/"
LIST = "/v1/streams"
CLIENTS = 16


class Client:
    """One connection to the server. Any response but a success raises an error."""

    def __init__(self, server):
        self.connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=120)

    def ask(self, method, name, body=None, allowed=(), **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        path = name if name.startswith("/") else ROOT + name
        self.connection.request(method, path, body, {"Content-Type": "text/plain", **headers})
        answer = self.connection.getresponse()
        page = answer.read()
        if answer.status >= 300 and answer.status not in allowed:
            raise Failure(f"{method} {name}: {answer.status} {page[:200]}")
        return answer.status, page


def each(server, count, work):
    """Does `work(client, number)` for all numbers, with several clients at once; returns the seconds."""
    failures = []

    def part(first):
        client = Client(server)
        try:
            for number in range(first, count, CLIENTS):
                work(client, number)
        except (Failure, OSError, http.client.HTTPException) as failure:
            failures.append(failure)

    threads = [threading.Thread(target=part, args=(first,)) for first in range(CLIENTS)]
    begun = time.monotonic()
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise Failure(failures[0])
    return time.monotonic() - begun


class Others:
    """A client that constantly appends to another stream; `worst` is its longest append."""

    def __init__(self, server):
        self.client, self.worst, self.over, self.failure = Client(server), 0, False, None
        self.client.ask("PUT", "others")
        self.thread = threading.Thread(target=self.run)

    def run(self):
        try:
            while not self.over:
                begun = time.monotonic()
                self.client.ask("POST", "others", b"x")
                self.worst = max(self.worst, time.monotonic() - begun)
        except (Failure, OSError, http.client.HTTPException) as failure:
            self.failure = failure

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.over = True
        self.thread.join()
        if self.failure:
            raise Failure(f"another client's append: {self.failure}")


def chain(client, depth):
    """A chain of forks, of which only the last is not deleted."""
    client.ask("PUT", "chain-0", b"0")
    for level in range(1, depth + 1):
        client.ask("PUT", f"chain-{level}", str(level).encode(), Stream_Forked_From=f"{ROOT}chain-{level - 1}")


def deletes(server, size):
    """Start after a kill, when many streams were deleted and 256 MiB appended"""
    each(server, size, lambda client, number: client.ask("PUT", f"small-{number}", b"x"))
    each(server, size, lambda client, number: client.ask("DELETE", f"small-{number}"))
    client = Client(server)
    client.ask("PUT", "large")
    for _ in range(256):
        client.ask("POST", "large", prose(1 << 20))
    server.process.kill()
    begun = time.monotonic()
    server.start()
    return time.monotonic() - begun


def listing(server, size):
    """The first page of the list of streams, right after many were deleted"""
    each(server, size, lambda client, number: client.ask("PUT", f"small-{number}", b"x"))
    client = Client(server)
    client.ask("PUT", "z")
    each(server, size, lambda client, number: client.ask("DELETE", f"small-{number}"))
    begun = time.monotonic()
    _, page = client.ask("GET", f"{LIST}?limit=1")
    taken = time.monotonic() - begun
    if [stream["name"] for stream in json.loads(page)["streams"]] != ["z"]:
        raise Failure(f"the list is {page[:200]}")
    return taken


def last_of_chain(server, size):
    """Another client's longest append, while the last stream of a chain of deleted forks goes"""
    client = Client(server)
    chain(client, size)
    for level in range(size):
        client.ask("DELETE", f"chain-{level}")
    with Others(server) as others:
        client.ask("DELETE", f"chain-{size}")
        wait_until(lambda: client.ask("PUT", "chain-0", b"0", allowed=(409,))[0] == 201, "the root's name")
    return others.worst


def name_of_root(server, size):
    """Time until the root's name is free, when the last stream of such a chain goes"""
    client = Client(server)
    chain(client, size)
    for level in range(size):
        client.ask("DELETE", f"chain-{level}")
    begun = time.monotonic()
    client.ask("DELETE", f"chain-{size}")
    wait_until(lambda: client.ask("PUT", "chain-0", b"0", allowed=(409,))[0] == 201, "the root's name")
    return time.monotonic() - begun


def read_chain(server, size):
    """A read of everything that the last stream of a chain of forks has"""
    client = Client(server)
    chain(client, size)
    begun = time.monotonic()
    _, page = client.ask("GET", f"chain-{size}?offset=-1")
    taken = time.monotonic() - begun
    if page != b"".join(str(level).encode() for level in range(size + 1)):
        raise Failure(f"the last fork has {len(page)} bytes")
    return taken


def forks(server, size):
    """Deletes of all forks of a stream that was deleted"""
    client = Client(server)
    client.ask("PUT", "source", b"x")
    each(server, size, lambda client, number: client.ask("PUT", f"f-{number}", Stream_Forked_From=f"{ROOT}source"))
    client.ask("DELETE", "source")
    return each(server, size, lambda client, number: client.ask("DELETE", f"f-{number}"))


def numbers(server, size):
    """Another client's longest append, while a JSON array of many numbers is appended"""
    client = Client(server)
    client.ask("PUT", "numbers", Content_Type="application/json")
    body = b"[" + b",".join([b"1"] * size) + b"]"
    with Others(server) as others:
        client.ask("POST", "numbers", body, Content_Type="application/json")
    return others.worst


def end(server, _):
    """Graceful shutdown of a node with many groups"""
    time.sleep(5)
    begun = time.monotonic()
    server.process.child.terminate()
    if server.process.child.wait(120) != 0:
        raise Failure(f"the node ended with {server.process.child.returncode}")
    return time.monotonic() - begun


# What is measured, its smaller size, and how many groups the node has.
LINES = {
    "deletes": (deletes, 10_000, 1),
    "list": (listing, 10_000, 1),
    "last-of-chain": (last_of_chain, 1_000, 1),
    "name-of-root": (name_of_root, 100, 2),
    "read-chain": (read_chain, 100, 2),
    "forks": (forks, 5_000, 1),
    "numbers": (numbers, 800_000, 1),
    "end": (end, 100, None),
}


def measure(weir, directory, name, size):
    """Seconds, and how much memory the server had at the end."""
    work, _, groups = LINES[name]
    with Home(directory) as home, WeirDev(weir, home, ["--groups", groups or size]) as server:
        server.start()
        memory = resident_bytes(server.process.pid)
        taken = work(server, size)
        child = server.process.child
        return taken, memory if child.poll() is not None else resident_bytes(child.pid)


def outgrows(small, large, slack):
    """Whether ten times the work took much more than ten times as much. What is within the slack is noise."""
    return large > 15 * small + slack


def main():
    lines = "\n".join(f"  {name:<14} {work.__doc__}" for name, (work, _, _) in LINES.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"lines:\n{lines}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("lines", nargs="*", metavar="LINE", help="what to measure; everything when absent")
    parser.add_argument("--quick", action="store_true", help="a hundredth of each size: to see that it works")
    parser.add_argument("--weir", type=Path, help="the program; built from this checkout when absent")
    parser.add_argument("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    unknown = [line for line in options.lines if line not in LINES]
    if unknown:
        parser.error(f"there is no line {', '.join(unknown)}")
    weir = (options.weir or peers.weir()).resolve()
    failed = False
    print("| Line | Size | Time | At ten times the size | Memory | At ten times the size |\n|---|---|---|---|---|---|")
    for name in options.lines or LINES:
        size = max(1, LINES[name][1] // (100 if options.quick else 1))
        try:
            (small, little), (large, much) = (measure(weir, options.directory, name, size * scale) for scale in (1, 10))
        except (Failure, OSError, http.client.HTTPException) as failure:
            say(f"{name}: FAILED: {failure}")
            failed = True
            continue
        times = f"{small * 1000:,.0f} ms | {large * 1000:,.0f} ms"
        print(f"| `{name}` | {size:,} | {times} | {little >> 20} MiB | {much >> 20} MiB |", flush=True)
        if outgrows(small, large, 0.05) or outgrows(little, much, 64 << 20):
            say(f"{name}: FAILED: it grows faster than the work")
            failed = True
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
