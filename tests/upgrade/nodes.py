"""Weir's processes: started, ended by their own ids, and asked over HTTP."""

from __future__ import annotations

import http.client
import json
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from launcher import POLL_S, START_TIMEOUT_S, Failure, Process, environment, wait_until

ANSWER_TIMEOUT_S = 60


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
        self._process: Process | None = None

    def start(self) -> None:
        """Starts the process; it may have to wait for others before it serves."""
        self._process = Process([self.program, *self.arguments], self.log, self.variables)

    @property
    def process(self) -> Process:
        if self._process is None:
            raise Failure(f"{self.log.name} has no process")
        return self._process

    def wait(self) -> None:
        """Waits until the server says where it listens, which is when it serves."""
        self.client, self.admin = (url.removeprefix("http://") for url in self.process.urls())

    def wait_until_ready(self) -> None:
        self.process.wait_until_ready(f"http://{self.admin}")

    def operate(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command for operators, such as `cluster status`, on this node."""
        return run(self.program, [*arguments, "--admin-url", f"http://{self.admin}"], variables=self.variables)

    def require(self, *arguments: str) -> str:
        """The same for a command that must succeed. Returns its output."""
        done = self.operate(*arguments)
        if done.returncode != 0:
            raise Failure(f"weir {' '.join(arguments)} ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def kill(self) -> None:
        """Ends the process as a crash does."""
        if self._process is not None:
            self._process.kill()
            self._process = None

    def end(self) -> None:
        """Ends the process as an operator does; it must end with 0."""
        code = self.process.end()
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
        for node in nodes:
            node.wait_until_ready()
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

        # All recordings of clusters take turns on one port, and some need minutes on a busy machine.
        wait_until(is_mine, f"port {port}, which another run of these tests may have", 1800)
        yield claim


def settle(nodes: Sequence[Node]) -> None:
    """Waits until every group has its replicas, and all have caught up."""
    done = nodes[0].operate("cluster", "status", "--wait")
    if done.returncode != 0:
        raise Failure(f"the cluster does not settle: {done.stdout}{done.stderr}")
    for node in nodes:
        node.wait_until_ready()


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


def split(nodes: Sequence[Node], count: int) -> None:
    """Splits the largest groups, until there are `count` more."""
    settle(nodes)
    groups = json.loads(nodes[0].require("cluster", "status", "--json"))["groups"]
    nodes[0].require("cluster", "split", "--to", str(groups + count), "--wait")
    settle(nodes)


def has_upgrade(program: Path) -> bool:
    """Whether there is a cluster version to raise."""
    return run(program, ["cluster", "upgrade", "--help"]).returncode == 0


def upgrade(node: Node) -> int:
    """Raises the cluster version to the newest one that all nodes know, and returns it once it is in force."""
    node.require("cluster", "upgrade")
    status: dict[str, Any] = {}

    def is_upgraded() -> bool:
        status.update(json.loads(node.operate("cluster", "status", "--json").stdout))
        newest = min(each["cluster_versions"]["newest"] for each in status["nodes"])
        return bool(status["cluster_version"] == newest)

    wait_until(is_upgraded, "the cluster version to be raised")
    return int(status["cluster_version"])
