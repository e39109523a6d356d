#!/usr/bin/env python3
"""Writes more to three nodes than their disks hold, and reads it back from the cold tier. Needs root, for loop devices."""

import argparse
import hashlib
import http.client
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, wait_until

import peers
from figures import say
from load import ROOT
from minio import BUCKET, Minio
from options import positive, program
from processes import Home
from servers import ask_cluster
from weir_serve import WeirServe

MB = 1_000_000
NODES, STREAMS, WRITERS = 3, 36, 6
APPEND_BYTES = 100_000
# Too little to fill a disk, so nothing is uploaded meanwhile.
FIRST_MB = 200
# How long a write may be refused in all.
PATIENCE_S = 120
BINARY = {"Content-Type": "application/octet-stream"}


@dataclass
class Stream:
    path: str
    appends: int = 0
    digest: "hashlib._Hash" = field(default_factory=hashlib.sha256)


@contextmanager
def disk(directory: Path, megabytes: int) -> Iterator[None]:
    """An ext4 file system of this size."""
    image = directory.with_suffix(".img")
    directory.mkdir()
    with image.open("wb") as file:
        file.truncate(megabytes * MB)
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, directory], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", directory], check=True)


def connect(cluster: WeirServe, number: int) -> http.client.HTTPConnection:
    return http.client.HTTPConnection("127.0.0.1", cluster.ports[number % NODES], timeout=PATIENCE_S)


def status(cluster: WeirServe) -> Any:
    return ask_cluster(cluster.weir, cluster.url(cluster.ports[0] + 1), "status")


def append(connection: http.client.HTTPConnection, stream: Stream, body: bytes) -> int:
    """Appends exactly once, and returns how often that was refused."""
    headers = BINARY | {"Producer-Id": "bench", "Producer-Epoch": "0", "Producer-Seq": str(stream.appends)}
    for refusals in range(PATIENCE_S * 10):
        connection.request("POST", stream.path, body, headers)
        response = connection.getresponse()
        text = response.read()
        if response.status in (200, 204):
            stream.appends += 1
            stream.digest.update(body)
            return refusals
        if response.status not in (429, 503, 507):
            break
        time.sleep(0.1)
    raise Failure(f"POST {stream.path}: {response.status} {text!r}")


def write(cluster: WeirServe, streams: list[Stream], megabytes: int, rate: int) -> str:
    """Appends to all streams in turn, through all nodes, and describes how that went."""
    begun = time.monotonic()

    def writer(first: int) -> list[tuple[float, int]]:
        connection, results = connect(cluster, first), []
        for number in range(first, megabytes * MB // APPEND_BYTES, WRITERS):
            time.sleep(max(0, begun + number * APPEND_BYTES / (rate * MB) - time.monotonic()))
            # Data that compresses would not fill the disks.
            body, sent = os.urandom(APPEND_BYTES), time.monotonic()
            refusals = append(connection, streams[number % STREAMS], body)
            results.append((time.monotonic() - sent, refusals))
        return results

    with ThreadPoolExecutor(WRITERS) as pool:
        results = [result for part in pool.map(writer, range(WRITERS)) for result in part]
    centiles = statistics.quantiles([seconds * 1000 for seconds, _ in results], n=100)
    return (
        f"{megabytes:,} MB at {megabytes / (time.monotonic() - begun):.0f} MB/s, p50 {centiles[49]:.0f} ms, "
        f"p99 {centiles[98]:.0f} ms, {sum(refusals for _, refusals in results):,} refusals"
    )


def drain(response: http.client.HTTPResponse, consume: Callable[[bytes], object]) -> None:
    if response.status != 200:
        raise Failure(f"a read got {response.status}: {response.read()!r}")
    while piece := response.read(1 << 20):
        consume(piece)


def read(connection: http.client.HTTPConnection, stream: Stream, consume: Callable[[bytes], object]) -> None:
    offset = "-1"
    while True:
        connection.request("GET", f"{stream.path}?offset={offset}")
        response = connection.getresponse()
        drain(response, consume)
        if response.getheader("Stream-Up-To-Date"):
            return
        offset = response.getheader("Stream-Next-Offset", "")


def speeds(cluster: WeirServe, minio: Minio, streams: list[Stream]) -> str:
    """One connection that reads a stream, in turns with one that downloads as many bytes of whole objects."""
    keys, cold, plain = iter(minio.keys()), [], []
    for number, stream in enumerate(streams[:5]):
        sizes: list[int] = []
        begun = time.monotonic()
        read(connect(cluster, number), stream, lambda piece, sizes=sizes: sizes.append(len(piece)))  # type: ignore[misc]
        total = sum(sizes)
        cold.append(total / MB / (time.monotonic() - begun))
        connection, begun = minio.connect(), time.monotonic()
        while sum(sizes) < 2 * total:
            response = minio.request(connection, "GET", next(keys))
            sizes.append(response.length or 0)
            drain(response, len)
        plain.append((sum(sizes) - total) / MB / (time.monotonic() - begun))
    ours, theirs = statistics.median(cold), statistics.median(plain)
    return (
        f"{ours:.0f} MB/s ({min(cold):.0f} to {max(cold):.0f}) against {theirs:.0f} MB/s "
        f"({min(plain):.0f} to {max(plain):.0f}): {ours / theirs:.2f}"
    )


def replace(cluster: WeirServe) -> str:
    """Kills the last node, empties its disk, and waits until it has all replicas again."""
    node = cluster.nodes[-1]
    directory = cluster.home / f"node-{NODES - 1}"
    node.kill()
    for entry in directory.iterdir():
        shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
    begun = time.monotonic()
    node.start().wait_until_ready()
    wait_until(lambda: status(cluster)["settled"], "its replicas", 600, 0.2)
    return f"{time.monotonic() - begun:.0f} s"


def verify(cluster: WeirServe, streams: list[Stream]) -> str:
    def check(number: int) -> None:
        digest, stream = hashlib.sha256(), streams[number]
        read(connect(cluster, number), stream, digest.update)
        if digest.digest() != stream.digest.digest():
            raise Failure(f"{stream.path} differs from what was written")

    with ThreadPoolExecutor(NODES) as pool:
        list(pool.map(check, range(STREAMS)))
    return f"{sum(stream.appends for stream in streams) * APPEND_BYTES // MB:,} MB, equal by SHA-256"


def stored(cluster: WeirServe) -> str:
    tier = status(cluster)["tier"]
    return (
        f"{tier['local_bytes'] // MB:,} MB local, {tier['tiered_bytes'] // MB:,} MB in {tier['objects']:,} objects, "
        f"{tier['requests_per_gib']} requests per GiB"
    )


def measure(options: argparse.Namespace) -> Iterator[tuple[str, str]]:
    with ExitStack() as stack:
        home = stack.enter_context(Home(options.directory))
        minio = stack.enter_context(Minio(options.minio, home)).start()
        for node in range(NODES):
            stack.enter_context(disk(home / f"node-{node}", options.disk_mb))
        cluster = stack.enter_context(WeirServe(options.weir, home, NODES, ["--tier-url", f"s3://{BUCKET}/tier"]))
        cluster.environment = minio.variables()
        cluster.start().settle()
        streams = [Stream(f"{ROOT}/s{number}") for number in range(STREAMS)]
        for stream in streams:
            connection = connect(cluster, 0)
            connection.request("PUT", stream.path, headers=BINARY)
            if connection.getresponse().status != 201:
                raise Failure(f"{stream.path} was not created")
        yield "Appends before the first upload", write(cluster, streams, FIRST_MB, options.rate)
        yield "Appends while uploading", write(cluster, streams, options.total_mb - FIRST_MB, options.rate)
        yield "Stored", stored(cluster)
        yield "Cold catch-up, and a plain download", speeds(cluster, minio, streams)
        yield "Replacing a node", replace(cluster)
        yield "Read back through all nodes", verify(cluster, streams)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--minio", type=program, required=True, help="the MinIO server's program")
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--total-mb", type=positive, default=10_000, help="how much is written (default: %(default)s)")
    add("--disk-mb", type=positive, default=2_000, help="each node's disk (default: %(default)s)")
    add("--rate", type=positive, default=25, help="most MB written per second (default: %(default)s)")
    add("--directory", type=Path, help="where disks and the bucket are made (default: the system's)")
    options = parser.parse_args()
    if options.total_mb <= options.disk_mb:
        parser.error("--total-mb must exceed --disk-mb")
    options.weir = options.weir or peers.weir()
    # Unwinding ends the servers, and unmounts their disks.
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
