"""Tests the runner on shell scripts: `python3 -B -m unittest discover tests/runner`."""

import contextlib
import io
import os
import signal
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from core import without_core
from jobs import Job, Result, Runner
from quick import ROOT, Folder, folder_of
from report import Report
from schedule import run_side_by_side

PASS = "echo 'test result: ok. 1 passed'"


def run(script: str) -> Result:
    results: list[Result] = []
    Runner(results.append).run(Job("binary", "test", ["sh", "-c", script], Path.cwd()))
    return results[0]


def passes(script: str, no_skips: bool) -> bool:
    with tempfile.TemporaryDirectory() as directory, contextlib.redirect_stdout(io.StringIO()):
        report = Report(Path(directory))
        report.begin(1)
        report.add(run(script))
        return report.end(no_skips)


def most_at_once(at_once: int, has_room: bool) -> int:
    running: list[Job] = []
    counts: list[int] = []

    def work(job: Job) -> None:
        running.append(job)
        counts.append(len(running))
        time.sleep(0.3)
        running.remove(job)

    jobs = [Job("binary", str(number), [], Path.cwd()) for number in range(5)]
    with ThreadPoolExecutor(len(jobs)) as pool:
        run_side_by_side(pool, work, jobs, at_once, lambda: has_room)
    assert len(counts) == len(jobs)
    return max(counts)


class Tests(unittest.TestCase):
    def test_only_a_test_that_ran_passes_and_a_skip_hides_no_failure(self) -> None:
        for script, verdict in [
            (PASS, "ok"),
            ("true", "FAILED"),
            (f"{PASS}; exit 101", "FAILED"),
            (f"echo 'disk: SKIPPED: needs root'; {PASS}", "skipped"),
            ("echo 'disk: SKIPPED: needs root'; exit 101", "FAILED"),
            ("echo 'missing prerequisite: nginx'; exit 101", "skipped"),
        ]:
            self.assertEqual(run(script).verdict, verdict, script)
            self.assertEqual(passes(script, no_skips=False), verdict != "FAILED", script)
            self.assertEqual(passes(script, no_skips=True), verdict == "ok", script)

    def test_the_callers_shell_passes_nothing_on(self) -> None:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        os.umask(0o077)
        with mock.patch.dict(os.environ, WEIR_AUTH="on", WEIR_TESTS="release"):
            result = run('echo "$(umask) $WEIR_AUTH $WEIR_TESTS"; kill -HUP $$')
        self.assertEqual((result.output, result.code), ("0022  release\n", -signal.SIGHUP))

    def test_a_path_has_its_crate_and_module(self) -> None:
        for path, folder in [
            ("cluster/tier/plan/delete.rs", Folder("weir-cluster", ("tier", "plan"))),
            ("cluster/group/tests", Folder("weir-cluster", ("group",))),
            ("cluster/meta/plan", Folder("weir-meta", ("plan",))),
            ("src/http/tests/main.rs", Folder("weir-http", ())),
            ("tests/cluster", None),
            ("README.md", None),
        ]:
            self.assertEqual(folder_of(ROOT / path), folder, path)

    def test_a_folder_has_its_unit_tests_and_those_named_after_it(self) -> None:
        for binary, test, expected in [
            ("weir-cluster/lib", "split::tests::case", True),
            ("weir-cluster/lib", "splitter::tests::case", False),
            ("weir-cluster/cluster", "splits::case", True),
            ("weir-cluster/cluster", "forming::split_brain", False),
            ("weir-meta/meta", "splits::case", False),
        ]:
            job = Job(binary, test, [], ROOT)
            self.assertEqual(Folder("weir-cluster", ("split",)).has(job), expected, test)

    def test_the_rest_has_all_that_the_core_has_not_passed(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            names = [("cli-1", "backup::case"), ("cli-1", "backup::case_2"), ("cli-2", "backup::case")]
            for program, _ in names:
                Path(directory, program).touch()
            passed = Path(directory, "core.txt")
            passed.write_text("cli-1 backup::case\n")
            jobs = [Job("weir/cli", test, [f"{directory}/{program}"], ROOT) for program, test in names]
            self.assertEqual(without_core(jobs, passed), jobs[1:])
            os.utime(passed, (0, 0))
            self.assertEqual(without_core(jobs, passed), jobs, "the program is newer than the results")

    def test_idle_cpus_admit_more_tests(self) -> None:
        for at_once, has_room, expected in [(2, False, 2), (2, True, 4), (1, True, 1)]:
            self.assertEqual(most_at_once(at_once, has_room), expected, (at_once, has_room))
