"""Searches for the most token streams that three nodes deliver within the latency limit."""

from argparse import Namespace

from figures import Figure, Run, errors, p99_ms, show_run
from lines import CLUSTER_APPEND, TOKENS
from sides import running
from usage import measure, wait_until_idle

LIMIT_MS = 50
# From 10 to 3,700, about 10 % apart and rounded to two digits. Six runs bisect them.
STEPS = [int(float(f"{10 * 1.1**step:.2g}")) for step in range(63)]


def runs_at(runs: list[Run], streams: int) -> list[Run]:
    return [run for run in runs if run["settings"]["streams"] == streams]


def holds(runs: list[Run]) -> bool:
    """Whether no run had an error, and most were within the limit."""
    return not errors(runs) and 2 * sum(p99_ms(run) < LIMIT_MS for run in runs) > len(runs)


def search(runs: list[Run], rounds: int) -> tuple[int, bool]:
    """Returns the number of streams to try next and False, or the result and True.

    Bisects with one run per step, then repeats the highest step that held. If that fails, the search goes on below it."""
    low, high = -1, len(STEPS)
    while high - low > 1:
        middle = (low + high) // 2
        done = runs_at(runs, STEPS[middle])
        if not done or 1 < len(done) < rounds:
            return STEPS[middle], False
        low, high = (middle, high) if holds(done) else (low, middle)
    if low < 0:
        return 0, True
    return STEPS[low], len(runs_at(runs, STEPS[low])) >= rounds


def capacity(options: Namespace) -> list[Figure]:
    """Searches for each build. The builds take turns."""
    sides = ["weir", "before"] if options.before else ["weir"]
    runs: dict[str, list[Run]] = {side: [] for side in sides}
    held: dict[str, int] = {}
    with running(options, TOKENS, sides) as servers:
        # A new node enlarges its journal under the first load. That would fail the first step, and so halve the range.
        for server in servers.values():
            measure(options, server, CLUSTER_APPEND.load)
            wait_until_idle(server)
        while len(held) < len(sides):
            for side, server in servers.items():
                streams, is_result = search(runs[side], options.runs)
                if is_result:
                    held[side] = streams
                    continue
                # The timeout keeps an overloaded step from working off its backlog.
                run = measure(options, server, f"{TOKENS.load} --streams {streams} --timeout 1s", may_fail=True)
                server.check()
                show_run(f"{side}, {streams}", run)
                runs[side].append(run)
                wait_until_idle(server)
    weir, before = held["weir"], held.get("before")
    ratio, more = weir / before if before else None, {"runs": runs, "held": held}
    return [Figure("tokens", TOKENS.unit, weir, f"p99 under {LIMIT_MS} ms", before, "before", ratio, weir > 0, more)]
