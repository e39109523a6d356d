#!/usr/bin/env python3
"""Measures what each short cut on the path of a write or a live read gains.

The script builds this work tree once more, with a switch at each short cut, and runs `weir bench` on it in turn: with the
short cut, and without it. To build in another way, use --add-switches on a scratch checkout, and pass the result as --weir."""

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True

import peers
import side_by_side
from figures import spread
from options import positive, program
from processes import Failure, Home
from weir_serve import WeirServe

TREE = Path(__file__).parents[2]
SWITCH = "SHORT_CUT_OFF"


class ShortCut(NamedTuple):
    """Where a short cut is decided on, and the load that takes it."""

    path: str
    # The condition, and what comes before it: `OFF` is true without the short cut.
    condition: str
    switch: str
    work: str
    args: tuple
    # Whether to compare the mean latency, or else the throughput.
    compares_latency: bool = False


APPEND_1 = ("--connections", 1, "--streams", 100)
SHORT_CUTS = {
    "inline_commit": ShortCut("cluster/journal/inline_commit.rs", "is_quick && self", "!OFF && ", "append", APPEND_1),
    "broadcast": ShortCut(
        "src/http/live/broadcast.rs",
        "self.group.size.load(Ordering::Relaxed) < BROADCAST_LEAST",
        "OFF || ",
        "sse",
        ("--connections", 1000, "--rate", 20),
        True,
    ),
}


def variable(name: str) -> str:
    """The environment variable that turns a short cut off."""
    return f"{SWITCH}_{name.upper()}"


def add_switch(tree, name):
    """Adds a switch to a short cut in a copy of the work tree."""
    cut = SHORT_CUTS[name]
    path = tree / cut.path
    text = path.read_text()
    if variable(name) in text:
        return
    if text.count(cut.condition) != 1:
        raise Failure(f"{cut.path} does not have '{cut.condition}' once")
    is_off = (
        "{ static OFF: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| "
        f'std::env::var_os("{variable(name)}").is_some()); *OFF }}'
    )
    path.write_text(text.replace(cut.condition, cut.switch.replace("OFF", is_off) + cut.condition))


def build():
    """Builds the work tree with all switches. Returns the program."""
    program = peers.cache() / "weir-with-switches"
    program.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="weir-switches-") as scratch:
        tree = Path(scratch) / "tree"
        files = subprocess.run(["git", "ls-files", "-z"], cwd=TREE, check=True, capture_output=True, text=True)
        for file in filter(None, files.stdout.split("\0")):
            (tree / file).parent.mkdir(parents=True, exist_ok=True)
            # Without their times: cargo takes older files for those that it has built.
            shutil.copy(TREE / file, tree / file)
        for name in SHORT_CUTS:
            add_switch(tree, name)
        target = TREE / "target"
        command = ["cargo", "build", "--release", "--locked", "--package", "weir", "--target-dir", target]
        subprocess.run(command, cwd=tree, check=True)
        shutil.copy2(target / "release" / "weir", program)
    return program


def run(context, name, off):
    """One run: its throughput, or its mean latency."""
    for other in SHORT_CUTS:
        os.environ.pop(variable(other), None)
    if off:
        os.environ[variable(name)] = "1"
    cut = SHORT_CUTS[name]
    with Home(context.directory) as home, WeirServe(context.weir, home) as server:
        server.start()
        result = side_by_side.bench(context, cut.work, server, *cut.args, *side_by_side.time_args(context))
        server.kill()
    return result["latency_us"]["mean"] if cut.compares_latency else result["per_second"]


def main():
    """Prints a line for each short cut."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(SHORT_CUTS)}; all when absent")
    parser.add_argument("--runs", type=positive, default=5, help="how often each side runs (default: 5)")
    parser.add_argument("--quick", action="store_true", help="short runs")
    parser.add_argument("--weir", type=program, help="a program with the switches; built when absent")
    parser.add_argument("--add-switches", type=Path, metavar="TREE", help="only edit the switches into this checkout")
    parser.add_argument("--directory", type=Path, default="/dev/shm", help="where data is kept (default: %(default)s)")
    context = parser.parse_args()
    unknown = set(context.names) - set(SHORT_CUTS)
    if unknown:
        parser.error(f"there is no short cut {', '.join(sorted(unknown))}")
    names = context.names or list(SHORT_CUTS)
    if context.add_switches:
        for name in names:
            add_switch(context.add_switches, name)
        return
    context.seconds = side_by_side.QUICK_SECONDS if context.quick else side_by_side.FULL_SECONDS
    context.weir = context.weir or build()
    # Without its switch, a short cut would seem to gain nothing.
    binary = context.weir.read_bytes()
    if missing := [name for name in names if variable(name).encode() not in binary]:
        raise Failure(f"{context.weir} has no switch for {', '.join(missing)}: see --add-switches")
    for name in names:
        sides = {False: [], True: []}
        for number in range(context.runs):
            for off in (False, True) if number % 2 == 0 else (True, False):
                sides[off].append(run(context, name, off))
        on, off = statistics.median(sides[False]), statistics.median(sides[True])
        unit = "us mean latency" if SHORT_CUTS[name].compares_latency else "operations/s"
        print(
            f"{name}: {spread(sides[False])} {unit} with it, {spread(sides[True])} without: {(on / off - 1) * 100:+.0f} %"
        )


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"short_cuts.py: {failure}")
