"""Leaves out the core tests that tests/run has passed, so that CI runs no test twice."""

import os
from pathlib import Path

from jobs import Job
from report import RESULTS

PASSED = RESULTS / "core.txt"


def without_core(tests: list[Job], passed: Path) -> list[Job]:
    """Each line of `passed` names a test program and a test. A program that was built afterwards has passed nothing."""
    names = set(passed.read_text().splitlines())
    passed_at = passed.stat().st_mtime
    # Cargo does not rebuild a test program if only the `weir` binary that it starts has changed.
    weir = os.environ.get("JEPSEN_BINARY")
    if weir and Path(weir).stat().st_mtime > passed_at:
        return tests

    def has_passed(job: Job) -> bool:
        program = Path(job.command[0])
        return f"{program.name} {job.test}" in names and program.stat().st_mtime <= passed_at

    return [job for job in tests if not has_passed(job)]
