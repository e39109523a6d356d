"""Runs programs, in the background or to their end."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Self

from .ports import HOST, is_listening
from .waiting import TIMEOUT_S, Failure, wait_until

END_TIMEOUT_S = 60


def environment() -> dict[str, str]:
    """The caller's environment, without the variables that would configure a server."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("WEIR_", "AWS_", "OTEL_", "ETCD_")) and not name.lower().endswith("_proxy")
    }


def run(
    program: Path,
    arguments: Sequence[object],
    timeout_s: float | None = TIMEOUT_S,
    env: Mapping[str, str] | None = None,
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end, by default in `environment()`. The caller checks the exit code."""
    return subprocess.run(
        [program, *map(str, arguments)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env=environment() if env is None else env,
        timeout=timeout_s,
        check=False,
    )


class Process:
    """A program in the background. Its stderr is appended to `log`, and its stdout goes to a file beside the log.

    Once it has ended, it can be started again. Each start uses the current values of the attributes.
    """

    def __init__(self, command: Iterable[object], log: Path, variables: Mapping[str, str] | None = None) -> None:
        program, *arguments = map(str, command)
        self.program = Path(program)
        self.arguments = arguments
        # A command that runs the program, such as a profiler.
        self.wrapper: list[str] = []
        # The whole environment.
        self.variables = environment() | dict(variables or {})
        self.log = log
        self._out = log.with_name(f"{log.name}.out")
        self._child: subprocess.Popen[bytes] | None = None

    def start(self) -> Self:
        """Starts the program, and does not wait for it."""
        if self._child and not self.is_over():
            raise Failure(f"the process of {self.log.name} is already running")
        command = [*self.wrapper, str(self.program), *self.arguments]
        with self.log.open("ab") as log, self._out.open("wb") as out:
            self._child = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=out, stderr=log, env=self.variables
            )
        return self

    @property
    def child(self) -> subprocess.Popen[bytes]:
        if self._child is None:
            raise Failure(f"the process of {self.log.name} was never started")
        return self._child

    @property
    def pid(self) -> int:
        return self.child.pid

    def is_over(self) -> bool:
        return self.child.poll() is not None

    def must_live(self) -> None:
        if self.is_over():
            raise Failure(f"{self.program} ended with {self.child.returncode}: {self.output_end()}")

    def output_end(self) -> str:
        return "".join(file.read_text(errors="replace")[-4000:] for file in (self._out, self.log))

    def wait_for_port(self, port: int, host: str = HOST) -> None:
        """Waits until the program accepts connections."""

        def accepts() -> bool:
            self.must_live()
            return is_listening(port, host)

        wait_until(accepts, f"{self.program} to listen on {port}")

    def freeze(self) -> None:
        self.child.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.child.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        """Ends the program as a crash does, if it is running."""
        if self._child:
            self._child.kill()
            self._child.wait(END_TIMEOUT_S)

    def end(self) -> int:
        """Sends SIGTERM, and SIGKILL after a while. Returns the exit code."""
        self.child.terminate()
        try:
            self.child.wait(END_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.kill()
        return self.child.returncode

    def stop(self) -> None:
        """Like `end`, but requires a graceful shutdown."""
        if code := self.end():
            raise Failure(f"after SIGTERM, {self.program} ended with {code}: {self.output_end()}")


def kill_pid(pid: int) -> None:
    """Kills a process that a child has started, and waits until it is gone. This needs Linux."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not _is_running(pid), f"process {pid} to end", END_TIMEOUT_S)


def _is_running(pid: int) -> bool:
    try:
        return not Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].startswith(" Z")
    except (FileNotFoundError, ProcessLookupError):
        return False
