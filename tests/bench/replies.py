#!/usr/bin/env python3
"""Measures replies from a backend to their readers, through Weir and through Redis. README.md has the method."""

import argparse
import hashlib
import platform
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import peers
import reply_backend
from access import Access, Certificates, new_token
from figures import say
from options import positive, program
from processes import Home, cpu_seconds
from readers import Readers, Reply, raise_file_limit
from redis_server import Redis
from side_by_side import FULL_RUNS, turns
from weir_serve import Secured, WeirServe

NODES = 3
REDIS = "Redis"
DEFAULT_LOADS = ["node:50", "node:500", "python:100"]
# Servers finish the work of their start in this time.
REST_S = 3
WARM_UP_S = 3
# A token that has not arrived this long after the load's end is missing.
GRACE_S = 20


class Load(NamedTuple):
    language: str
    replies: int

    def __str__(self) -> str:
        return f"{self.language}:{self.replies}"


class Figures(NamedTuple):
    p50_ms: float
    p99_ms: float
    backend_us: float
    servers_us: float


def warm_delays(replies: Sequence[Reply]) -> list[float]:
    """The sorted delays of the tokens that were due after the warm-up."""
    warm_ms = min(reply.due_ms[0] for reply in replies) + WARM_UP_S * 1000
    return sorted(
        delay for reply in replies for due, delay in zip(reply.due_ms, reply.delays_ms, strict=True) if due > warm_ms
    )


def measure(options: argparse.Namespace, server: WeirServe | Redis, load: Load) -> Figures:
    tokens_each = options.rate * options.seconds
    total = load.replies * tokens_each
    args = [server.target, ",".join(server.urls), load.replies, options.rate, options.seconds]
    with reply_backend.prepared(load.language, args, server.access.variables()) as backend, Readers() as readers:
        readers.follow([f"r{reply}" for reply in range(load.replies)], server.ports, server.access)
        before = {pid: cpu_seconds(pid) for pid in [backend.pid, *server.pids()]}
        deadline = time.monotonic() + options.seconds + GRACE_S
        reply_backend.begin(backend)
        while readers.open and readers.tokens < total and time.monotonic() < deadline:
            readers.read()
        backend_us, *servers_us = [(cpu_seconds(pid) - used) * 1e6 / total for pid, used in before.items()]
        readers.finish(tokens_each, deadline)
    server.check()
    delays = warm_delays(readers.replies)
    return Figures(delays[len(delays) // 2], delays[len(delays) * 99 // 100], backend_us, sum(servers_us))


def run(options: argparse.Namespace, weir: Path | None, load: Load) -> Figures:
    """Measures new servers: those of this build of Weir, or else of Redis."""
    with Home(options.directory) as home:
        server: WeirServe | Redis
        if weir:
            server = Secured(weir, home, NODES) if options.tls else WeirServe(weir, home, NODES)
        else:
            access = Access(Certificates(options.weir[0], home), new_token()) if options.tls else Access()
            server = Redis(reply_backend.GATEWAY, home, access)
        try:
            server.start()
            server.settle()
            time.sleep(REST_S)
            return measure(options, server, load)
        finally:
            server.kill()


def rows(load: Load, runs: dict[str, list[Figures]]) -> list[str]:
    """The medians of each side, with their ratios to those of Redis."""
    medians = {side: list(map(statistics.median, zip(*figures, strict=True))) for side, figures in runs.items()}

    def cell(side: str, column: int) -> str:
        value = medians[side][column]
        if side == REDIS or REDIS not in medians or not medians[REDIS][column]:
            return f"{value:.1f}"
        return f"{value:.1f} ({value / medians[REDIS][column]:.2f})"

    columns = range(len(Figures._fields))
    return [f"| {load} | {side} | {' | '.join(cell(side, column) for column in columns)} |" for side in medians]


def compare(options: argparse.Namespace, sides: dict[str, Path | None], load: Load) -> list[str]:
    runs: dict[str, list[Figures]] = {side: [] for side in sides}
    for side in turns(list(sides), options.runs):
        try:
            figures = run(options, sides[side], load)
        except (Failure, OSError) as failure:
            raise Failure(f"{load}, {side}: {failure}") from failure
        say(f"{load}, {side}: " + " ".join(f"{name}={value:.1f}" for name, value in figures._asdict().items()))
        runs[side].append(figures)
    return rows(load, runs)


def version(command: Path | str) -> str:
    return subprocess.run([command, "--version"], check=True, capture_output=True, text=True).stdout.strip()


def print_conditions(options: argparse.Namespace, sides: dict[str, Path | None]) -> None:
    for side, weir in sides.items():
        if weir:
            print(f"- {side}: {version(weir)}, {weir}, SHA-256 {hashlib.sha256(weir.read_bytes()).hexdigest()[:12]}")
        else:
            print(f"- {side}: {version('redis-server')}")
    print(f"- Backends: Node.js {version('node')}, Python {platform.python_version()}")
    print(f"- Load: {options.rate} tokens a second per reply, {'with' if options.tls else 'no'} TLS and authentication")
    print(f"- Runs per side: {options.runs} of {options.seconds} s. Brackets have the multiple of Redis's median.\n")


def parse_load(text: str) -> Load:
    language, _, replies = text.partition(":")
    if language not in reply_backend.COMMANDS or not replies.isdecimal():
        raise argparse.ArgumentTypeError(f"{text} is neither node:REPLIES nor python:REPLIES")
    return Load(language, positive(replies))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("loads", nargs="*", type=parse_load, metavar="BACKEND:REPLIES", help=f"default: {' '.join(DEFAULT_LOADS)}")
    add(
        "--weir", type=program, action="append", help="the program; repeat it for more sides (default: a release build)"
    )
    add("--tls", action="store_true", help="encrypt and authenticate all connections, on all sides")
    add("--no-redis", action="store_true", help="measure Weir alone")
    add("--runs", type=positive, default=FULL_RUNS, help="runs per side (default: %(default)s)")
    add("--seconds", type=positive, default=10, help="length of a run (default: %(default)s)")
    add("--rate", type=positive, default=20, help="tokens a second per reply (default: %(default)s)")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    if (options.seconds - WARM_UP_S) * options.rate < 2:
        parser.error(f"--seconds leaves no tokens after the warm-up of {WARM_UP_S} s")
    for needed in ["node", "npm"] if options.no_redis else ["node", "npm", "redis-server"]:
        if not shutil.which(needed):
            parser.error(f"{needed} is not on the PATH")
    options.loads = options.loads or list(map(parse_load, DEFAULT_LOADS))
    options.weir = options.weir or [peers.weir()]
    return options


def main() -> None:
    options = parse_options()
    raise_file_limit()
    reply_backend.install()
    sides = {"Weir" if number == 1 else f"Weir {number}": weir for number, weir in enumerate(options.weir, 1)}
    if not options.no_redis:
        sides[REDIS] = None
    print_conditions(options, sides)
    print("| Load | Side | Delay p50, ms | p99, ms | Backend, µs per token | Servers, µs per token |")
    print("|---|---|---|---|---|---|", flush=True)
    for load in options.loads:
        print(*compare(options, sides, load), sep="\n", flush=True)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"FAILED: {error}")
