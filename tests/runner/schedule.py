"""Runs tests side by side, and starts more of them while the machine has idle CPU time."""

import os
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from pathlib import Path

from jobs import Job

# Most tests wait for timers. More of them at once would starve those with deadlines whenever several compute.
AT_ONCE = min(2 * len(os.sched_getaffinity(0)) + 1, 16)
# While the CPUs are idle for this part of the time, up to this many times as many tests run.
MIN_IDLE_SHARE = 0.1
MAX_FACTOR = 2
SAMPLE_SECONDS = 0.25


class IdleMeter:
    """Measures the CPU time that tests leave. What runs at a low priority only uses that up."""

    def __init__(self) -> None:
        self._sampled_at = time.monotonic()
        self._idle, self._total = self._read()

    @staticmethod
    def _read() -> tuple[int, int]:
        user, nice, system, idle, *others = map(int, Path("/proc/stat").read_text().split()[1:9])
        return nice + idle, user + nice + system + idle + sum(others)

    def has_room(self) -> bool:
        """True at most once per sample, so that each new test shows in the next one."""
        if time.monotonic() - self._sampled_at < SAMPLE_SECONDS:
            return False
        idle, total = self._read()
        share = (idle - self._idle) / max(total - self._total, 1)
        self._sampled_at = time.monotonic()
        self._idle, self._total = idle, total
        return share >= MIN_IDLE_SHARE


def run_side_by_side(
    pool: ThreadPoolExecutor, run: Callable[[Job], None], jobs: list[Job], at_once: int, has_room: Callable[[], bool]
) -> None:
    """Keeps `at_once` jobs running, and more while there is room. With 1, they run strictly in turn."""
    most = at_once * MAX_FACTOR if at_once > 1 else 1
    running: set[Future[None]] = set()

    def reap(timeout: float | None) -> None:
        for ended in wait(running, timeout, FIRST_COMPLETED).done:
            running.remove(ended)
            ended.result()

    for job in jobs:
        while len(running) >= at_once and not (has_room() and len(running) < most):
            reap(SAMPLE_SECONDS)
        running.add(pool.submit(run, job))
    while running:
        reap(None)
