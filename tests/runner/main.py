"""Builds and runs the same tests as `cargo test-all`, but overlaps the test binaries.

Most tests wait for timers, while the simulation only computes. So two binaries run at a time, and the simulation takes
the idle CPU time. Each binary's output appears when it ends.
"""

import argparse
import json
import os
import resource
import shlex
import subprocess
import sys
import tempfile
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

HERE = Path(__file__).resolve().parent
SUITE = "weir/suite"
SIMULATION = "weir-sim/seeds"
FAULT_TESTS = "weir-jepsen/runs"
# The suite takes longer than all other binaries together, so these modules of it run with the others.
SPLIT_OFF = ["deploy::", "package::", "upgrade::"]


@dataclass(frozen=True)
class Job:
    name: str
    command: list[str]
    directory: Path


@dataclass(frozen=True)
class Result:
    name: str
    passed: bool
    seconds: float
    cpu_seconds: float

    def __str__(self) -> str:
        return f"{'ok' if self.passed else 'FAILED':6} {self.seconds:5.0f} s {self.cpu_seconds:5.0f} s CPU  {self.name}"


def build() -> dict[str, Job]:
    """Returns a job for each test binary, by PACKAGE/TARGET."""
    command = ["cargo", "test-all", "--locked", "--no-run", "--message-format=json-render-diagnostics"]
    environment = {"RUSTC_WORKSPACE_WRAPPER": str(HERE / "rustc"), **os.environ}
    built = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=False)
    if built.returncode:
        sys.exit(built.returncode)
    jobs = {}
    for artifact in map(json.loads, built.stdout.splitlines()):
        if not artifact.get("executable"):
            continue
        target, manifest = artifact["target"], Path(artifact["manifest_path"])
        if artifact["profile"]["test"]:
            package = tomllib.loads(manifest.read_text())["package"]["name"]
            name = f"{package}/{target['name']}" + ("" if target["kind"] == ["test"] else f" ({target['kind'][0]})")
            jobs[name] = Job(name, [artifact["executable"]], manifest.parent)
        elif target["name"] == "weir":
            os.environ.setdefault("JEPSEN_BINARY", artifact["executable"])
    return jobs


def run(job: Job) -> Result:
    print(f"== started {job.name}\n", end="", flush=True)
    started = time.monotonic()
    # Not a pipe: a process that a failed test leaves behind would keep it open.
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        process = subprocess.Popen(job.command, cwd=job.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        result = Result(job.name, process.returncode == 0, time.monotonic() - started, usage.ru_utime + usage.ru_stime)
        log.seek(0)
        print(f"== {result}\n{log.read()}", end="", flush=True)
    return result


def run_all(jobs: dict[str, Job], meanwhile: list[Job]) -> list[Result]:
    suite = jobs[SUITE]
    ordinary = [
        replace(suite, command=[*suite.command, *(f"--skip={module}" for module in SPLIT_OFF)]),
        # In this order weir/cli ends long before the upgrade tests, which draw ports from the same range.
        *(jobs[name] for name in sorted(jobs.keys() - {SUITE, SIMULATION, FAULT_TESTS}, reverse=True)),
        replace(suite, name=" ".join([SUITE, *SPLIT_OFF]), command=[*suite.command, *SPLIT_OFF]),
    ]
    idle = [replace(job, command=["nice", "-n", "19", *job.command]) for job in [*meanwhile, jobs[SIMULATION]]]
    foreground, background = ThreadPoolExecutor(2), ThreadPoolExecutor(1)
    try:
        idle_results = background.map(run, idle)
        results = list(foreground.map(run, ordinary))
        # The fault tests judge how soon a cluster recovers, so nothing of equal priority runs beside them.
        return [*results, run(jobs[FAULT_TESTS]), *idle_results]
    finally:
        for pool in (foreground, background):
            pool.shutdown(wait=False, cancel_futures=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/run", description=__doc__)
    parser.add_argument(
        "--meanwhile", action="append", default=[], metavar="COMMAND", help="also run this check in idle CPU time"
    )
    meanwhile = [Job(command, shlex.split(command), Path.cwd()) for command in parser.parse_args().meanwhile]
    started = time.monotonic()
    jobs = build()
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    results = [Result("build", True, time.monotonic() - started, usage.ru_utime + usage.ru_stime)]
    results += run_all(jobs, meanwhile)
    print(f"\n== summary, after {time.monotonic() - started:.0f} s")
    print(*sorted(results, key=lambda result: (not result.passed, result.seconds)), sep="\n")
    if os.geteuid() != 0:
        print("Without root, the tests that mount file systems were skipped, and the fault tests used loopback.")
    return 0 if all(result.passed for result in results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
