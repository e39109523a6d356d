"""Starts `weir` and other servers for the Python tests and benchmarks. Their folders link to this file."""

import contextlib
import itertools
import os
import random
import socket
import ssl
import subprocess
import time
import urllib.request
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

START_TIMEOUT_S = 120
END_TIMEOUT_S = 60
POLL_S = 0.01

# What a node prints first, with its addresses behind it.
LISTENING = "weir: listening on "
ADMIN = "weir: admin on "

# Blocks of ports above those of the Rust tests, and below the fixed ones of the recorded releases.
BLOCK_PORTS = 50
_blocks = itertools.cycle(random.sample(range(20_100, 31_400, BLOCK_PORTS), 226))
_claims: deque[socket.socket] = deque()


class Failure(Exception):
    """A check that failed, or a measurement that cannot be made."""


def environment() -> dict[str, str]:
    """The environment for servers, without variables that would configure them."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("WEIR_", "AWS_", "OTEL_", "ETCD_")) and not name.lower().endswith("_proxy")
    }


def wait_until(
    is_so: Callable[[], object], what: str, timeout_s: float = START_TIMEOUT_S, poll_s: float = POLL_S
) -> None:
    end = time.monotonic() + timeout_s
    while not is_so():
        if time.monotonic() > end:
            raise Failure(f"waited {timeout_s} s in vain for {what}")
        time.sleep(poll_s)


class Process:
    """A running program. Its stderr is appended to `log`, and its stdout goes to a file beside that."""

    def __init__(self, command: Iterable[object], log: Path, variables: Mapping[str, str] | None = None) -> None:
        self.command = [str(word) for word in command]
        self.log, self._out = log, log.with_name(f"{log.name}.out")
        with log.open("ab") as stderr, self._out.open("wb") as stdout:
            self.child = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                env=environment() | dict(variables or {}),
            )
        self.pid = self.child.pid

    def is_over(self) -> bool:
        return self.child.poll() is not None

    def must_live(self) -> None:
        if self.is_over():
            raise Failure(f"{self.command[0]} ended with {self.child.returncode}: {self.output_end()}")

    def output_end(self) -> str:
        return "".join(file.read_text(errors="replace")[-4000:] for file in (self._out, self.log))

    def urls(self) -> tuple[str, str]:
        """Waits until a node serves. Returns the base URLs of its client port and its admin port."""

        def has_printed_them() -> bool:
            self.must_live()
            return self._out.read_text().count("\n") >= 2

        wait_until(has_printed_them, f"{self.log.name} to serve")
        client, admin, *_ = self._out.read_text().splitlines()
        if not (client.startswith(LISTENING) and admin.startswith(ADMIN)):
            raise Failure(f"unexpected first lines: {[client, admin]}")
        return client.removeprefix(LISTENING), admin.removeprefix(ADMIN)

    def wait_until_ready(self, admin_url: str, tls: ssl.SSLContext | None = None) -> None:
        """On a busy machine, a node serves before it has a leader."""
        http = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))

        def is_ready() -> bool:
            self.must_live()
            with contextlib.suppress(OSError), http.open(f"{admin_url}/readyz", timeout=5):
                return True
            return False

        wait_until(is_ready, f"{self.log.name} to be ready")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait(END_TIMEOUT_S)

    def end(self) -> int:
        """Sends SIGTERM, and SIGKILL after a while. Returns the exit code."""
        self.child.terminate()
        try:
            self.child.wait(END_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.kill()
        return self.child.returncode


def free_base_port(offsets: Iterable[int]) -> int:
    """A port whose neighbours at these offsets, from -1 to 47, are free. No other process gets them from this function."""
    offsets = list(offsets)
    for first in itertools.islice(_blocks, 238):
        with contextlib.suppress(OSError), contextlib.ExitStack() as probes:
            claim, *_ = [probes.enter_context(_bound(first + 2 + offset)) for offset in [-2, *offsets]]
            _claims.append(claim.dup())
            # A benchmark starts hundreds of servers, one after the other.
            if len(_claims) > 50:
                _claims.popleft().close()
            return first + 2
    raise Failure("no ports are free")


def _bound(port: int) -> socket.socket:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", port))
        return probe.dup()
