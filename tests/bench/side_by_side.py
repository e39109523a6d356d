"""Runs the load generator, and decides how long and in which order sides are measured."""

import json
import subprocess
from collections.abc import Sequence

from weir_kit import Failure

import figures
from english import sample_args
from processes import Home

FULL_RUNS, FULL_SECONDS, QUICK_SECONDS = 3, 8, 4

# Longer than any run with its preparation.
BENCH_TIMEOUT_S = 900


def bench(context, work, server, *args, urls=None, may_fail=False):
    """One run of `weir bench` on a server, or of the server's own load generator.

    With `may_fail`, a run in which no operation succeeded is a result as well."""
    command = [server.load] if server.load else [context.weir, "bench", work, "--target", server.target, "--json"]
    for url in urls or server.urls:
        command += ["--url", url]
    command = [str(word) for word in [*command, *server.load_args, *args]]
    with sample_args(work) as sample:
        command += [] if server.load else sample
        done = subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True, timeout=BENCH_TIMEOUT_S)
    if done.returncode and not (may_fail and done.stdout):
        raise Failure(f"{' '.join(command)} ended with {done.returncode}: {done.stdout}")
    return json.loads(done.stdout)


def time_args(context):
    """For how long to measure."""
    return ("--duration", f"{context.seconds}s", "--warm-up", "1s")


def turns(sides: Sequence[str], rounds: int) -> list[str]:
    """The order of all runs. Each round begins with the next side, so that none keeps its position."""
    return [sides[(first + place) % len(sides)] for first in range(rounds) for place in range(len(sides))]


def alternate(context, sides):
    """Runs the sides in turn, each time in a new directory."""
    outcomes = {name: [] for name in sides}
    for name in turns(list(sides), context.runs):
        with Home(context.directory) as home:
            run = sides[name](home)
        figures.show_run(name, run)
        outcomes[name].append(run)
    return outcomes
