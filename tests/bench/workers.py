#!/usr/bin/env python3
"""Measures the packages' workers beside consumers of NATS JetStream, in the modelled cloud. README.md has the method."""

import argparse
import math
import shutil
import signal
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import machine
import peers
from figures import number, say
from options import positive, program
from processes import Home
from replies import names, version
from reply_backend import CLIENT, command
from reply_figures import Figures
from side_by_side import FULL_RUNS, FULL_SECONDS, turns
from worker_jobs import EVENTS, HANDLER_WAIT_MS, STREAMS, Jobs
from worker_sides import SIDES, cloud

LINES = {"rebuild": Jobs.rebuild, "delay": Jobs.delay, "processes": Jobs.processes}

# Each side's values of each figure.
Runs = dict[str, dict[str, list[float]]]

# A bar's line, its text, and whether a worker's medians meet it beside those of the side `reads`.
BARS: list[tuple[str, str, Callable[[Figures, Figures], bool]]] = [
    ("rebuild", "at most 300 requests", lambda own, _: own["requests"] <= 300),
    ("rebuild", "an eighth of the time of the reads", lambda own, reads: 8 * own["rebuild_s"] <= reads["rebuild_s"]),
    ("delay", "at most twice the p99", lambda own, _: own["beside_p99"] <= 2 * own["alone_p99"] < math.inf),
    ("processes", "3.5 times one process", lambda own, _: own["four"] >= 3.5 * own["one"]),
]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("lines", nargs="*", metavar="LINE", help=f"default: {' '.join(LINES)}")
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--sides", type=names, default=",".join(SIDES), help="default: %(default)s")
    add("--scale", type=float, default=1, help="a factor for the numbers of streams, and for the rate of appends")
    add("--runs", type=positive, default=FULL_RUNS, help="runs per side (default: %(default)s)")
    add("--seconds", type=positive, default=FULL_SECONDS, help="measured length of a run (default: %(default)s)")
    add("--warm-up", type=positive, default=3, help="seconds of load before that (default: %(default)s)")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    options.lines = options.lines or list(LINES)
    if not LINES.keys() >= set(options.lines):
        parser.error(f"the lines are {', '.join(LINES)}")
    if not SIDES.keys() >= set(options.sides):
        parser.error(f"--sides takes {', '.join(SIDES)}")
    if not 0 < options.scale < math.inf:
        parser.error("--scale must be more than 0")
    options.servers = list(dict.fromkeys(SIDES[side].server for side in options.sides))
    for needed in ["node", "npm", *["nats-server"] * ("nats" in options.servers)]:
        if not shutil.which(needed):
            parser.error(f"{needed} is not on the PATH")
    options.weir = options.weir or peers.weir()
    return options


def measure(options: argparse.Namespace, server: str) -> Iterator[tuple[str, Figures]]:
    """Yields the figures of each run on one kind of server, with the name of its side."""
    with Home(options.directory) as home, cloud(server, options.weir, home) as started:
        jobs = Jobs(options, started.server, home)
        if options.lines != ["delay"]:
            say(f"filling {server}")
            jobs.fill()
        started.slow_down()
        for line in options.lines:
            sides = [name for name in options.sides if SIDES[name].server == server and line in SIDES[name].lines]
            for name in turns(sides, options.runs):
                figures = LINES[line](jobs, SIDES[name])
                say(f"{line} {name}: " + " ".join(f"{figure}={cell(value)}" for figure, value in figures.items()))
                yield name, figures


def cell(value: float | None) -> str:
    if value is None:
        return ""
    return "never" if math.isinf(value) else str(number(value))


def table(medians: dict[str, Figures], streams: int) -> str:
    rows = {
        "rebuild_s": f"Rebuild from {streams:,} streams with {EVENTS} events each, s",
        "requests": "Its requests",
        "alone_p50": "From an append to its handler: p50, ms",
        "alone_p99": "The same: p99, ms",
        "beside_p50": "Beside a stream that always fails: p50, ms",
        "beside_p99": "The same: p99, ms",
        "one": f"Events per second with a handler that waits {HANDLER_WAIT_MS} ms: one process",
        "four": "The same: four processes",
    }
    lines = [["Job", *(SIDES[side].title for side in medians)]]
    for figure, title in rows.items():
        if any(figure in figures for figures in medians.values()):
            lines.append([title, *(cell(figures.get(figure)) for figures in medians.values())])
    head, *body = (f"| {' | '.join(line)} |" for line in lines)
    return "\n".join([head, "|---" * len(lines[0]) + "|", *body])


def missed_bars(medians: dict[str, Figures], lines: list[str]) -> list[str]:
    reads = medians.get("reads", {"rebuild_s": math.inf})
    workers = [side for side in medians if SIDES[side].kind == "worker"]
    return [
        f"{line} {side}: {text}"
        for side in workers
        for line, text, is_met in BARS
        if line in lines and not is_met(medians[side], reads)
    ]


def main() -> int:
    options = parse_options()
    # Unwinding ends the servers, and removes their disks.
    signal.signal(signal.SIGTERM, lambda code, _: sys.exit(128 + code))
    # An installation would disturb a run.
    for language in {"node", *(SIDES[side].language for side in options.sides)}:
        command(language, "consumer", CLIENT)
    runs: Runs = {side: defaultdict(list) for side in options.sides}
    for server in options.servers:
        for side, figures in measure(options, server):
            for figure, value in figures.items():
                runs[side][figure].append(value)
    medians = {
        side: {figure: statistics.median(values) for figure, values in figures.items()}
        for side, figures in runs.items()
        if figures
    }
    versions = f"Weir {version(str(options.weir))}"
    if "nats" in options.servers:
        versions += f" and NATS {version('nats-server')}"
    print(f"Medians of {options.runs} runs with {versions}. All processes shared {machine.name()}.\n")
    print(table(medians, math.ceil(STREAMS * options.scale)))
    missed = missed_bars(medians, options.lines)
    for bar in missed:
        say(f"MISSED: {bar}")
    return 1 if missed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, OSError) as error:
        sys.exit(f"workers.py: {error}")
