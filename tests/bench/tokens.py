"""Searches for the most token streams that each side delivers within the latency limit."""

from argparse import Namespace

from figures import Figure, Run, errors, p99_ms, show_run
from lines import LINES
from sides import running, sides_of
from usage import measure

LIMIT_MS = 50
# From 10 to 3,700, about 10 % apart and rounded to two digits. A bisection tries six of them.
STEPS = [int(float(f"{10 * 1.1**step:.2g}")) for step in range(63)]


def runs_at(runs: list[Run], streams: int) -> list[Run]:
    return [run for run in runs if run["settings"]["streams"] == streams]


def holds(runs: list[Run]) -> bool:
    """Whether no run had an error, and most were within the limit."""
    return not errors(runs) and 2 * sum(p99_ms(run) < LIMIT_MS for run in runs) > len(runs)


def fails(runs: list[Run], rounds: int) -> bool:
    """Whether the step cannot hold, whatever its remaining runs show."""
    return bool(errors(runs)) or 2 * sum(p99_ms(run) >= LIMIT_MS for run in runs) >= rounds


def search(runs: list[Run], rounds: int) -> tuple[int, bool]:
    """Returns the number of streams to try next and False, or the result and True.

    Bisects, then completes the runs of the highest step that held. If that fails, the search goes on below it.
    A slow run is repeated, because a single stall would otherwise rule out all higher steps."""
    low, high = -1, len(STEPS)
    while high - low > 1:
        middle = (low + high) // 2
        done = runs_at(runs, STEPS[middle])
        if holds(done):
            low = middle
        elif fails(done, rounds):
            high = middle
        else:
            return STEPS[middle], False
    if low < 0:
        return 0, True
    return STEPS[low], len(runs_at(runs, STEPS[low])) >= rounds


def capacity(options: Namespace, name: str) -> list[Figure]:
    """Searches for each side. The sides take turns, and start afresh for each run."""
    workload = LINES[name].workload
    runs: dict[str, list[Run]] = {side: [] for side in sides_of(options, LINES[name].peers)}
    held: dict[str, int] = {}
    while len(held) < len(runs):
        for side, own in runs.items():
            streams, is_result = search(own, options.runs)
            if is_result:
                held[side] = streams
                continue
            with running(options, workload, [side]) as servers:
                # The timeout keeps an overloaded step from working off its backlog.
                load = f"{workload.load} --streams {streams} --timeout 1s"
                own.append(measure(options, servers[side], load, may_fail=True))
                servers[side].check()
            show_run(f"{side}, {streams}", own[-1])
    weir = held["weir"]
    figure = Figure(
        name, workload.unit, weir, f"p99 under {LIMIT_MS} ms", met=weir > 0, more={"runs": runs, "held": held}
    )
    for peer in [side for side in runs if side != "weir"][-1:]:
        figure.peer, figure.peer_name = held[peer], peer
        figure.ratio = weir / held[peer] if held[peer] else None
    return [figure]
