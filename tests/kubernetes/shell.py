"""Runs commands. Each goes to logs/commands.log, with its output."""

import contextlib
import json
import os
import pty
import shlex
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from weir_kit import Failure, wait_until

ROOT = Path(__file__).parents[2]
TIMEOUT_S = 600


def run(*command: object, stdin: str = "", terminal: int | None = None) -> str:
    """The command's stdout. What it leaves running in the background is ended. A `terminal` replaces `stdin`."""
    words = [str(word) for word in command]
    with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
        began = time.strftime("%T")
        source = subprocess.PIPE if terminal is None else terminal
        with subprocess.Popen(words, stdin=source, stdout=stdout, stderr=stderr, process_group=0) as child:
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.communicate(stdin.encode(), TIMEOUT_S)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
        stdout.seek(0)
        stderr.seek(0)
        output, errors = stdout.read(), stderr.read()
    with open("logs/commands.log", "a") as log:
        print(f"{began} $ {shlex.join(words)}\n{output[:3000]}{errors[-3000:]}", file=log)
    if child.returncode:
        raise Failure(f"{shlex.join(words)} ended with {child.returncode}:\n{output[-2000:]}{errors[-2000:]}")
    return output


def bash(script: str, typed: str = "") -> str:
    """With `typed`, the script reads from a terminal, on which that was typed."""
    # `set -e` ignores a failure within a chain.
    command = ("bash", "-euo", "pipefail", "-c", script.replace(" &&\n", "\n"))
    if not typed:
        return run(*command)
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, typed.encode())
        return run(*command, terminal=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)


def kubectl(*arguments: object, stdin: str = "") -> str:
    return run("kubectl", "-n", "weir", *arguments, stdin=stdin)


def get(*arguments: str) -> Any:
    return json.loads(kubectl("get", *arguments, "-o", "json"))


def create(*objects: dict[str, Any]) -> None:
    kubectl("create", "-f", "-", stdin="\n".join(map(json.dumps, objects)))


def expect(is_so: object, otherwise: str) -> None:
    if not is_so:
        raise Failure(otherwise)


def eventually(is_so: Callable[[], object], what: str, timeout_s: float = 180) -> None:
    """Waits for a condition that runs commands. They are slow, and may fail meanwhile."""
    wait_until(is_so, what, timeout_s, poll_s=2, tolerate=(Failure,))


@contextlib.contextmanager
def refused(message: str) -> Iterator[None]:
    """A command in this block must fail with the message."""
    try:
        yield
    except Failure as failure:
        expect(message in str(failure), f"refused without '{message}': {failure}")
    else:
        raise Failure(f"not refused: {message}")
