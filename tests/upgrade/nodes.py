"""Requests to nodes, and the operations that these tests run on a cluster."""

from __future__ import annotations

import http.client
import json
import select
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from weir_kit import Failure, Node, attempts, run, settle, wait_until

ANSWER_TIMEOUT_S = 60
# For conditions that start a process each time.
COMMAND_POLL_S = 0.2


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
    # An idle connection is readable once the node has closed it. The request then opens another.
    if connection.sock and select.select([connection.sock], [], [], 0)[0]:
        connection.close()
    connection.request(request.method, request.target, request.body or None, dict(request.headers))
    answer = connection.getresponse()
    headers = {name.lower(): value for name, value in answer.getheaders()}
    return Answer(answer.status, headers, answer.read())


class Connections:
    """Keeps a connection open for each thread and address."""

    def __init__(self) -> None:
        self._open: dict[tuple[int, str], http.client.HTTPConnection] = {}

    def send(self, address: str, request: Request) -> Answer:
        key = (threading.get_ident(), address)
        connection = self._open.setdefault(key, http.client.HTTPConnection(address, timeout=ANSWER_TIMEOUT_S))
        return send_on(connection, request)

    def close(self) -> None:
        for connection in self._open.values():
            connection.close()


def compare_replicas(node: Node) -> None:
    """Checks that all replicas are equal. If nodes have new ports, waits until the cluster knows them."""
    for _ in attempts(poll_s=COMMAND_POLL_S):
        done = node.operate("cluster", "groups", "--hash")
        if done.returncode == 0:
            return
        if "DIFFERENT" in done.stdout:
            break
    raise Failure(f"the replicas are not equal: {done.stdout}{done.stderr}")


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


def promote(node: Node) -> None:
    """Lets a restored cluster send webhooks. A program that makes a recording may lack this command, and then needs none."""
    if run(node.program, ["cluster", "promote", "--help"]).returncode == 0:
        node.require("cluster", "promote")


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

    wait_until(is_upgraded, "the cluster version to be raised", poll_s=COMMAND_POLL_S)
    return int(status["cluster_version"])
