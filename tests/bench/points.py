#!/usr/bin/env python3
"""Measures what backup points move to and from a bucket, what they cost writers, and how long they take at scale."""

import argparse
import http.client
import json
import os
import random
import signal
import socket
import socketserver
import statistics
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, environment, wait_until

import peers
from figures import say
from minio import BUCKET, Minio
from options import positive, program
from processes import Home
from weir_serve import WeirServe

MB = 1_000_000
TOTAL_BYTES = 200 * MB
CHANGED_STREAMS = 500
CHANGED_BYTES = 2 * MB
BROUGHT_BACK_BYTES = 4 * MB
THREADS = 16

Rows = Iterator[tuple[str, str]]


class Counter(socketserver.ThreadingTCPServer):
    """A proxy that counts the bytes in both directions."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.target = ("127.0.0.1", port)
        self.lock = threading.Lock()
        self.bytes = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: Any, _: Any) -> None:
        with socket.create_connection(self.target) as server:
            for connection in (request, server):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=self.relay, args=(server, request), daemon=True)
            responses.start()
            self.relay(request, server)
            responses.join()

    def relay(self, source: socket.socket, sink: socket.socket) -> None:
        try:
            while data := source.recv(1 << 20):
                with self.lock:
                    self.bytes += len(data)
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            # A command has ended, and reset its connections.
            pass


class Cluster(WeirServe):
    """Three nodes. They and the commands reach the bucket through one counter."""

    def __init__(self, weir: Path, home: Path, minio: Minio, has_tier: bool) -> None:
        name = uuid.uuid4().hex
        (home / name).mkdir()
        tier = ["--tier-url", f"s3://{BUCKET}/{name}/tier", "--tier-after", "5s"] if has_tier else []
        super().__init__(weir, home / name, 3, tier)
        self.counter = Counter(minio.port)
        self.environment = minio.variables() | {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.counter.server_address[1]}"
        }
        self.series = f"s3://{BUCKET}/{name}/backups"
        self.has_tier = has_tier
        self.local = threading.local()

    def arguments(self, *args: str) -> list[str]:
        return [str(self.weir), "cluster", *args, "--json", "--admin-url", self.url(self.ports[0] + 1)]

    def command(self, *args: str) -> Any:
        variables = environment() | self.environment
        done = subprocess.run(self.arguments(*args), check=False, capture_output=True, text=True, env=variables)
        if done.returncode:
            raise Failure(f"weir cluster {args}: {done.stderr}")
        return json.loads(done.stdout)

    def moved_by(self, *args: str) -> int:
        before = self.counter.bytes
        self.command(*args)
        return self.counter.bytes - before

    def start_job(self, every: str) -> "subprocess.Popen[str]":
        arguments = self.arguments("backup", self.series, "--every", every)
        variables = environment() | self.environment
        return subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True, env=variables)

    def send(self, method: str, name: str, size: int) -> None:
        if not hasattr(self.local, "connection"):
            self.local.connection = http.client.HTTPConnection("127.0.0.1", random.choice(self.ports), timeout=60)
        headers = {"Content-Type": "application/octet-stream"}
        self.local.connection.request(method, f"/v1/stream/{name}", os.urandom(size), headers)
        response = self.local.connection.getresponse()
        body = response.read()
        if response.status not in (201, 204):
            raise Failure(f"{method} {name}: {response.status} {body!r}")

    def send_all(self, method: str, names: Iterable[str], size: int = 0) -> None:
        with ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(lambda name: self.send(method, name, size), names))

    def wait_until_quiet(self) -> None:
        """Waits until everything is tiered, and the nodes no longer use the bucket."""

        def is_quiet() -> bool:
            before = self.counter.bytes
            time.sleep(3)
            connection = http.client.HTTPConnection("127.0.0.1", self.ports[0] + 1, timeout=60)
            connection.request("GET", "/v1/usage")
            usage = json.load(connection.getresponse())
            return bool(usage["tiered_bytes"] == usage["bytes"]) and self.counter.bytes - before < 10_000

        if self.has_tier:
            wait_until(is_quiet, "the uploads", 300)

    def bench(self, *args: str) -> float:
        urls = [argument for url in self.urls for argument in ("--url", url)]
        command = [str(self.weir), "bench", "append", "--json", *urls, *args]
        run = json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)
        if run["errors"]:
            raise Failure(f"appends have failed: {run['errors']}")
        return float(run["per_second"])


def fill(cluster: Cluster, streams: int) -> list[str]:
    """Random bytes in streams of 50 tenants, which are created in turns."""
    tenants = TOTAL_BYTES // BROUGHT_BACK_BYTES
    names = [f"tenant-{number % tenants}/{uuid.uuid4()}" for number in range(streams)]
    cluster.send_all("PUT", names, TOTAL_BYTES // streams)
    cluster.wait_until_quiet()
    return names


def traffic(cluster: Cluster, streams: int) -> Rows:
    """Each point is a run of its own, which knows nothing of the one before."""
    names = fill(cluster, streams)
    point = ["backup", cluster.series, "--point"]
    full = cluster.moved_by(*point)
    before_change = cluster.command(*point)["completed_at"]
    changed = []
    for _ in range(5):
        cluster.send_all("POST", random.sample(names, CHANGED_STREAMS), CHANGED_BYTES // CHANGED_STREAMS)
        cluster.wait_until_quiet()
        changed.append(cluster.moved_by(*point))
    unchanged = cluster.moved_by(*point)
    cluster.send_all("DELETE", [name for name in names if name.startswith("tenant-7/")])
    cluster.wait_until_quiet()
    back = cluster.moved_by("restore-streams", cluster.series, "--prefix", "tenant-7/", "--at", before_change)
    yield "full copy", f"{full / MB:.0f} MB"
    yield "after 2 MB of change, the most of five", f"{max(changed) / MB:.1f} MB"
    yield "after no change", f"{unchanged / 1000:.0f} kB"
    yield "to bring back 4 MB", f"{back / MB:.1f} MB"


def appends(cluster: Cluster, streams: int, runs: int) -> Rows:
    """A run lasts one minute. One with points has a point, with the appends of a minute."""
    fill(cluster, streams)
    load = ["--prefix", "load", "--duration", "60s", "--warm-up", "0s"]
    point = ["backup", cluster.series, "--point"]
    ratios = []
    with ThreadPoolExecutor(1) as pool:
        for _ in range(runs):
            cluster.command(*point)
            without = cluster.bench(*load)
            taken = pool.submit(cluster.command, *point)
            ratios.append(cluster.bench(*load) / without)
            taken.result()
    yield "appends with points, beside those without", ", ".join(f"{ratio:.2f}" for ratio in ratios)


def seconds_of(work: Callable[[], object]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def million(cluster: Cluster) -> Rows:
    load = ["--prefix", "many", "--size", "100", "--timeout", "120s"]
    cluster.bench(*load, "--streams", "1000000", "--count", "1000000")
    begun = time.monotonic()
    with cluster.start_job("1ms") as job:
        try:
            assert job.stdout
            lines = iter(job.stdout)
            next(lines)
            yield "full copy", f"{time.monotonic() - begun:.1f} s"
            with ThreadPoolExecutor(1) as pool:
                pool.submit(cluster.bench, *load, "--streams", "1000", "--rate", "100", "--duration", "30s")
                seconds = statistics.median(seconds_of(lambda: next(lines)) for _ in range(5))
            status = Path(f"/proc/{job.pid}/status").read_text()
            peak_mib = int(status.split("VmHWM:")[1].split()[0]) // 1024
            yield "a point while 1,000 of them change", f"{seconds:.1f} s, and the job has taken {peak_mib} MiB"
        finally:
            job.terminate()


def thousandth(cluster: Cluster) -> Rows:
    names = fill(cluster, 5000)
    first = cluster.command("backup", cluster.series, "--point")["location"]
    with cluster.start_job("1ms") as job:
        try:
            assert job.stdout
            for number, _ in enumerate(job.stdout, start=2):
                if number == 1000:
                    break
                for name in random.sample(names, 10):
                    cluster.send("POST", name, 4000)
        finally:
            job.terminate()
    for what, location in [("first", first), ("1,000th", cluster.series)]:
        directory = str(cluster.home / f"restored-{what}")
        begun = time.monotonic()
        cluster.command("restore", location, "--data-dir", directory)
        yield f"restore from the {what} point", f"{time.monotonic() - begun:.1f} s"
    yield "verify of all", f"{seconds_of(lambda: cluster.command('verify', cluster.series)):.1f} s"
    cluster.command("backup", cluster.series, "--point")
    yield "a single run after no change", f"{cluster.moved_by('backup', cluster.series, '--point') / 1000:.0f} kB"


def measure(options: argparse.Namespace, home: Path, minio: Minio) -> Rows:
    def run(title: str, has_tier: bool, line: Callable[..., Rows], *args: int) -> Rows:
        with Cluster(options.weir, home, minio, has_tier) as cluster:
            cluster.start().settle()
            for name, result in line(cluster, *args):
                yield f"{title}: {name}", result

    for streams in options.streams or [5000, 50_000]:
        for has_tier in (False, True):
            title = f"{streams:,} streams{', tier' if has_tier else ''}"
            if "traffic" in options.lines:
                yield from run(title, has_tier, traffic, streams)
            if "appends" in options.lines:
                yield from run(title, has_tier, appends, streams, options.runs)
    if "million" in options.lines:
        yield from run("A million streams", False, million)
    if "thousandth" in options.lines:
        yield from run("5,000 streams", False, thousandth)


def main() -> None:
    lines = ["traffic", "appends", "million", "thousandth"]
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--line", dest="lines", action="append", choices=lines, help="what to measure (default: all)")
    add("--minio", type=program, required=True, help="the MinIO server's program")
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--streams", type=positive, action="append", help="how many streams have the 200 MB (default: 5000 and 50000)")
    add("--runs", type=positive, default=3, help="pairs of runs of the line appends (default: %(default)s)")
    add("--directory", type=Path, help="where data directories and the bucket are made (default: the system's)")
    options = parser.parse_args()
    options.lines = options.lines or lines
    options.weir = options.weir or peers.weir()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    print("| Figure | Result |\n|---|---|")
    with ExitStack() as stack:
        home = stack.enter_context(Home(options.directory))
        minio = stack.enter_context(Minio(options.minio, home)).start()
        for name, result in measure(options, home, minio):
            print(f"| {name} | {result} |", flush=True)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        say(f"FAILED: {failure}")
        sys.exit(1)
