"""Runs a test in a process of its own, independently of what the caller's shell passes on."""

import contextlib
import os
import re
import resource
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

SUITE = "weir/suite"
SIMULATION = "weir-sim/seeds"
FAULT_TESTS = "weir-jepsen/runs"

# Variables that configure Weir, or change how tests run and print. Those that configure the tests themselves stay.
UNWANTED = re.compile(r"WEIR_(?!TEST|CRASH_|JOURNAL_CRASH_|MODEL_)|OTEL_|CLICOLOR|RUST_TEST_|PYTHONOPTIMIZE")
# Only the package managers may use a proxy.
LOOPBACK = "localhost,127.0.0.1,127.0.0.0/8,::1"
OPEN_FILES = 65_536
# A test that hangs fails after this time. The simulation runs in idle CPU time, and may wait for all others.
LIMIT_S = 3600

# A test prints the first when it leaves something out, and panics with the second (tests/kit/rust/process.rs).
SKIPPED = re.compile(r"SKIPPED: (.*)")
MISSING = re.compile(r"^(missing prerequisite: .*)", re.MULTILINE)


@dataclass(frozen=True)
class Job:
    """A test of a binary, or a whole command with an empty `test`."""

    binary: str
    test: str
    command: list[str]
    directory: Path

    @property
    def name(self) -> str:
        return f"{self.binary} {self.test}".strip()


@dataclass(frozen=True)
class Result:
    job: Job
    code: int
    output: str
    seconds: float
    cpu_seconds: float

    @property
    def skips(self) -> list[str]:
        """Why the test, or parts of it, did not run."""
        return (MISSING if self.code else SKIPPED).findall(self.output) if self.job.test else []

    @property
    def verdict(self) -> str:
        if self.skips:
            return "skipped"
        # A test binary also succeeds if it has not run the test.
        has_run = not self.job.test or "test result: ok. 1 passed" in self.output
        return "ok" if self.code == 0 and has_run else "FAILED"


def environment() -> dict[str, str]:
    variables = {name: value for name, value in os.environ.items() if not UNWANTED.match(name)}
    direct = ",".join(filter(None, [variables.get("NO_PROXY") or variables.get("no_proxy"), LOOPBACK]))
    return variables | {"NO_PROXY": direct, "no_proxy": direct}


def reset_inherited_state() -> None:
    os.umask(0o022)
    for kind in (resource.RLIMIT_NOFILE, resource.RLIMIT_FSIZE, resource.RLIMIT_NPROC, resource.RLIMIT_AS):
        _, hard = resource.getrlimit(kind)
        resource.setrlimit(kind, (min(hard, OPEN_FILES) if kind == resource.RLIMIT_NOFILE else hard, hard))
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    # Children inherit the signals that `nohup` and `&` ignore, but get the default action for those that are caught.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
        is_ignored = signal.getsignal(number) == signal.SIG_IGN
        signal.signal(number, (lambda *_: None) if is_ignored else signal.default_int_handler)


class Runner:
    """Each job gets a session, so that the terminal's signals reach only the runner.

    Linux may also share the CPU time equally among sessions. A browser starts its own, and would otherwise get as much as
    all other tests together.
    """

    def __init__(self, on_result: Callable[[Result], None]) -> None:
        reset_inherited_state()
        self._on_result = on_result
        self._environment = environment()
        self._lock = threading.Lock()
        self._running: set[int] = set()
        self._is_stopped = False

    def run(self, job: Job) -> None:
        # Not a pipe: a process that a failed test leaves behind would keep it open.
        with tempfile.TemporaryFile("a+", errors="replace") as log:
            with self._lock:
                if self._is_stopped:
                    return
                started = time.monotonic()
                process = subprocess.Popen(
                    job.command,
                    cwd=job.directory,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
                self._running.add(process.pid)
            limit = threading.Timer(LIMIT_S, os.killpg, (process.pid, signal.SIGKILL))
            limit.daemon = True
            limit.start()
            _, status, usage = os.wait4(process.pid, 0)
            limit.cancel()
            process.returncode = os.waitstatus_to_exitcode(status)
            seconds = time.monotonic() - started
            log.seek(0)
            with self._lock:
                self._running.remove(process.pid)
                if not self._is_stopped:
                    self._on_result(
                        Result(job, process.returncode, log.read(), seconds, usage.ru_utime + usage.ru_stime)
                    )

    def stop(self) -> None:
        """Interrupts the running jobs, and starts no others."""
        with self._lock:
            self._is_stopped = True
            for group in self._running:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(group, signal.SIGINT)
