"""Weir's processes: started, ended by their own ids, and asked over HTTP."""

from __future__ import annotations

import http.client
import json
import os
import random
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

START_TIMEOUT_S = 120
END_TIMEOUT_S = 60
ANSWER_TIMEOUT_S = 60
POLL_S = 0.02

# What the program prints first, with its addresses behind it.
LISTENING = "weir: listening on http://"
ADMIN = "weir: admin on http://"


class Failure(Exception):
    """Something is not as it should be."""


@dataclass(frozen=True)
class Request:
    """One request; the target is encoded already."""

    method: str
    target: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""


@dataclass(frozen=True)
class Answer:
    """What came back; header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes


def send(address: str, request: Request, timeout_s: float = ANSWER_TIMEOUT_S) -> Answer:
    """Sends one request on a connection of its own."""
    connection = http.client.HTTPConnection(address, timeout=timeout_s)
    try:
        return send_on(connection, request)
    finally:
        connection.close()


def send_on(connection: http.client.HTTPConnection, request: Request) -> Answer:
    """Sends one request and reads the whole answer."""
    connection.request(request.method, request.target, request.body or None, dict(request.headers))
    answer = connection.getresponse()
    headers = {name.lower(): value for name, value in answer.getheaders()}
    return Answer(answer.status, headers, answer.read())


def wait_until(is_so: Callable[[], bool], what: str, timeout_s: float = START_TIMEOUT_S) -> None:
    """Waits until something is so."""
    end = time.monotonic() + timeout_s
    while not is_so():
        if time.monotonic() > end:
            raise Failure(f"waited {timeout_s} s in vain for {what}")
        time.sleep(POLL_S)


def environment() -> dict[str, str]:
    """The environment for the programs, without variables that would configure them."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("WEIR_", "AWS_"))}


def run(
    program: Path,
    arguments: Sequence[str],
    timeout_s: float = START_TIMEOUT_S,
    variables: Mapping[str, str] | None = None,
) -> subprocess.CompletedProcess[str]:
    """Runs a command of the program to its end."""
    return subprocess.run(
        [program, *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env=environment() | dict(variables or {}),
        timeout=timeout_s,
        check=False,
    )


class Node:
    """A server: one process after the other, with the same arguments and the same log."""

    def __init__(
        self, program: Path, arguments: Sequence[str], log: Path, variables: Mapping[str, str] | None = None
    ) -> None:
        self.program = program
        self.arguments = list(arguments)
        self.log = log
        self.variables = dict(variables or {})
        self.client = ""
        self.admin = ""
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Starts the process; it may have to wait for others before it serves."""
        with self.log.open("ab") as log, self._said.open("wb") as said:
            self._process = subprocess.Popen(
                [self.program, *self.arguments],
                stdin=subprocess.DEVNULL,
                stdout=said,
                stderr=log,
                env=environment() | self.variables,
            )

    def wait(self) -> None:
        """Waits until the server says where it listens, which is when it serves."""
        wait_until(self._has_said_where, f"{self.log.name} to serve")

    def _has_said_where(self) -> bool:
        if self.is_over():
            raise Failure(f"{self.program} ended before it served: {self.log_end()}")
        lines = self._said.read_text().splitlines(keepends=True)
        whole = [line.strip() for line in lines if line.endswith("\n")]
        if len(whole) < 2:
            return False
        if not (whole[0].startswith(LISTENING) and whole[1].startswith(ADMIN)):
            raise Failure(f"the first lines are others than programs read: {whole[:2]}")
        self.client, self.admin = whole[0].removeprefix(LISTENING), whole[1].removeprefix(ADMIN)
        return True

    @property
    def _said(self) -> Path:
        return self.log.with_suffix(".out")

    def is_over(self) -> bool:
        """Whether there is no process."""
        return self._process is None or self._process.poll() is not None

    def is_ready(self) -> bool:
        """Whether `/readyz` says that requests should come here."""
        try:
            return send(self.admin, Request("GET", "/readyz")).status == 200
        except OSError:
            return False

    def operate(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command for operators, such as `cluster status`, on this node."""
        return run(self.program, [*arguments, "--admin-url", f"http://{self.admin}"], variables=self.variables)

    def kill(self) -> None:
        """Ends the process as a crash does."""
        if self._process is not None:
            self._process.kill()
            self._process.wait(END_TIMEOUT_S)
            self._process = None

    def end(self) -> None:
        """Ends the process as an operator does; it must end with 0."""
        if self._process is None:
            raise Failure("there is no process to end")
        self._process.send_signal(signal.SIGTERM)
        code = self._process.wait(END_TIMEOUT_S)
        self._process = None
        if code != 0:
            raise Failure(f"after SIGTERM the server ended with {code}: {self.log_end()}")

    def log_end(self) -> str:
        """The last lines of the log."""
        return self.log.read_text(errors="replace")[-4000:]


@contextmanager
def running(nodes: Sequence[Node]) -> Iterator[None]:
    """Starts servers together and waits until they are ready; whatever happens, none is left behind."""
    try:
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait()
        # On a busy machine, a node serves before it has a leader.
        for node in nodes:
            wait_until(node.is_ready, f"{node.log.name} to be ready")
        yield
    finally:
        for node in nodes:
            node.kill()


@contextmanager
def claimed(port: int) -> Iterator[socket.socket]:
    """Waits for this port, which serves as a lock, and holds it. Until the socket listens, connections to it are refused."""
    with socket.socket() as claim:

        def is_mine() -> bool:
            try:
                claim.bind(("127.0.0.1", port))
            except OSError:
                return False
            return True

        wait_until(is_mine, f"port {port}, which another run of these tests may have", 300)
        yield claim


def settle(nodes: Sequence[Node]) -> None:
    """Waits until every group has its replicas, and all have caught up."""
    done = nodes[0].operate("cluster", "status", "--wait")
    if done.returncode != 0:
        raise Failure(f"the cluster does not settle: {done.stdout}{done.stderr}")
    for node in nodes:
        wait_until(node.is_ready, f"{node.log.name} to be ready")


def compare_replicas(node: Node) -> None:
    """Checks that all replicas are equal. If nodes have new ports, waits until the cluster knows them."""
    end = time.monotonic() + START_TIMEOUT_S
    while True:
        done = node.operate("cluster", "groups", "--hash")
        if done.returncode == 0:
            return
        if "DIFFERENT" in done.stdout or time.monotonic() > end:
            raise Failure(f"the replicas are not equal: {done.stdout}{done.stderr}")
        time.sleep(POLL_S)


def scrub(node: Node) -> None:
    """Checks that a scrub finds no damage."""
    done = node.operate("cluster", "scrub", "--json")
    if done.returncode != 0 or any(each["repaired"] or each["problems"] for each in json.loads(done.stdout)["nodes"]):
        raise Failure(f"weir cluster scrub ended with {done.returncode}: {done.stdout}{done.stderr}")


def has_upgrade(program: Path) -> bool:
    """Whether there is a cluster version to raise."""
    return run(program, ["cluster", "upgrade", "--help"]).returncode == 0


def upgrade(node: Node) -> int:
    """Raises the cluster version to the newest one that all nodes know, and returns it once it is in force."""
    done = node.operate("cluster", "upgrade")
    if done.returncode != 0:
        raise Failure(f"weir cluster upgrade ended with {done.returncode}: {done.stderr}")
    status: dict[str, Any] = {}

    def is_upgraded() -> bool:
        status.update(json.loads(node.operate("cluster", "status", "--json").stdout))
        newest = min(each["cluster_versions"]["newest"] for each in status["nodes"])
        return bool(status["cluster_version"] == newest)

    wait_until(is_upgraded, "the cluster version to be raised")
    return int(status["cluster_version"])


def free_ports(count: int) -> list[int]:
    """Ports for nodes that restart on the same ones. They are below the system's ephemeral range."""
    for _ in range(200):
        ports = [random.randrange(20_100, 31_400) for _ in range(count)]
        if len(set(ports)) == count and all(map(_is_free, ports)):
            return ports
    raise Failure("no ports are free")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
