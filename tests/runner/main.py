"""Installs what the tests need, builds them, and runs each in a process of its own.

Tests that need root or a missing program are listed as skipped. The output and the time of every test are kept in
target/test-results.
"""

import argparse
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from build import build
from core import PASSED, without_core
from jobs import FAULT_TESTS, SIMULATION, SUITE, Job, Runner
from report import RESULTS, Report
from schedule import AT_ONCE, MAX_FACTOR, IdleMeter, run_side_by_side

# These only compute, and have no deadlines.
IN_IDLE_TIME = (SIMULATION, f"{SUITE} deploy::manifests")
IDLE = str(Path(__file__).resolve().with_name("idle"))


def position(job: Job) -> float:
    """Mixes tests that wait with tests that compute. The long tests of the suite start early, so that none ends last."""
    return zlib.crc32(job.name.encode()) * (0.7 if job.binary == SUITE else 1)


def run_all(runner: Runner, tests: list[Job], at_once: int) -> None:
    faults = [job for job in tests if job.binary == FAULT_TESTS]
    computing = [job for job in tests if job.name.startswith(IN_IDLE_TIME)]
    others = sorted((job for job in tests if job not in faults and job not in computing), key=position)
    idle = [replace(job, command=[IDLE, *job.command]) for job in computing]
    with ThreadPoolExecutor(1) as background, ThreadPoolExecutor(at_once * MAX_FACTOR) as foreground:
        try:
            in_idle_time = background.map(runner.run, idle)
            # The fault tests judge how soon a cluster recovers, so nothing of equal priority runs beside them. They come
            # first, as they leave the most CPU time to the simulation.
            for job in faults:
                print(f"== {job.name} has the machine for itself, for up to some minutes", flush=True)
                runner.run(job)
            run_side_by_side(foreground, runner.run, others, at_once, IdleMeter().has_room)
            list(in_idle_time)
        finally:
            runner.stop()


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/all", description=__doc__)
    add = parser.add_argument
    add(
        "filters", nargs="*", metavar="FILTER", help="run only tests with this in their names, such as weir/cli or tier"
    )
    add(
        "--jobs",
        type=int,
        default=AT_ONCE,
        help="tests at a time; up to twice as many on idle CPUs (default: %(default)s)",
    )
    add("--rest", action="store_true", help="leave out the tests that tests/run has passed with this build")
    add("--no-skips", action="store_true", help="fail if a test is skipped")
    add("--no-run", action="store_true", help="only build the tests")
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if options.rest and not PASSED.exists():
        parser.error("--rest needs the results of tests/run; run that first")

    report = Report(RESULTS)
    tests, built = build(["test-all"], is_incremental=False)
    if options.no_run:
        return 0
    for part in options.filters:
        if not any(part in job.name for job in tests):
            parser.error(f"no test has {part} in its name")
    tests = [job for job in tests if any(part in job.name for part in options.filters or [""])]
    if options.rest:
        tests = without_core(tests, PASSED)
    report.add_build(built)
    report.begin(len(tests))
    run_all(Runner(report.add), tests, options.jobs)
    return 0 if report.end(options.no_skips) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
