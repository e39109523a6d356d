"""Prints progress and the summary, and keeps each test's output and time."""

import os
import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path

from jobs import Result

RESULTS = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "test-results")
# A test that passes gets a line only if there was none for so long.
PROGRESS_SECONDS = 5
SLOWEST = 15
# The summary repeats so much of each failure, as a long log may be shown without its middle.
EXCERPT_LINES = 12
EXCERPT_COLUMNS = 240
# Those of Node.js and Python come first, as the panic of the test that runs them says less.
FAILURE_MARKS = ("✖ failing tests", "\nFAIL: ", "\nERROR: ", "panicked at")


def times(results: Iterable[Result], name: str) -> str:
    seconds, cpu_seconds = map(sum, zip(*((each.seconds, each.cpu_seconds) for each in results), strict=True))
    return f"{seconds:7.1f} s {cpu_seconds:7.1f} s CPU  {name}"


def excerpt(output: str) -> list[str]:
    """The lines with which the report of a failure begins."""
    start = next((output.index(mark) for mark in FAILURE_MARKS if mark in output), 0)
    lines = output[start:].splitlines()
    return [line[:EXCERPT_COLUMNS] for line in lines if line.strip()][:EXCERPT_LINES]


class Report:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._started = time.monotonic()
        self._printed = 0.0
        self._builds: list[Result] = []
        self._results: list[Result] = []

    def add_build(self, built: Result) -> None:
        self._builds.append(built)

    def begin(self, total: int) -> None:
        self._total = total
        self._directory.mkdir(parents=True, exist_ok=True)
        for name in ("output.log", "times.txt"):
            (self._directory / name).write_text("")
        print(f"== running {total} tests", flush=True)

    def add(self, result: Result) -> None:
        self._results.append(result)
        line = f"{result.verdict:7} {times([result], result.job.name)}"
        for name, text in ("output.log", f"== {line}\n{result.output}"), ("times.txt", line):
            with (self._directory / name).open("a") as file:
                print(text, file=file)
        now = time.monotonic() - self._started
        if result.verdict != "ok" or now - self._printed >= PROGRESS_SECONDS:
            self._printed = now
            print(f"[{now // 60:2.0f}:{int(now % 60):02} {len(self._results):4}/{self._total}] {line}", flush=True)
        if result.verdict == "FAILED":
            print(result.output, flush=True)

    def end(self, no_skips: bool) -> bool:
        """Prints the summary. Returns whether the run has passed."""
        binaries = defaultdict(list)
        for result in [*self._builds, *self._results]:
            binaries[result.job.binary].append(result)
        print("\n== sums by binary")
        for name, results in sorted(binaries.items(), key=lambda item: sum(each.cpu_seconds for each in item[1])):
            print(times(results, name))
        print(times([*self._builds, *self._results], "in all"))
        print(f"\n== most CPU time; {self._directory} has the time and output of every test")
        for result in sorted(self._results, key=lambda each: each.cpu_seconds)[-SLOWEST:]:
            print(times([result], result.job.name))
        print(f"\n== summary, after {time.monotonic() - self._started:.0f} s")
        for verdict in ("skipped", "FAILED"):
            for result in self._results:
                if result.verdict == verdict:
                    print(f"{verdict} {result.job.name}", *(result.skips or excerpt(result.output)), sep="\n    ")
        count = Counter(result.verdict for result in self._results)
        print(f"{count['ok']} passed, {count['FAILED']} failed, {count['skipped']} skipped")
        is_incomplete = no_skips and count["skipped"] > 0
        if is_incomplete:
            print("error: no test may be skipped in this run")
        return not (count["FAILED"] or is_incomplete)
