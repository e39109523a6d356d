"""Limits and headers that older nodes would ignore: they are refused until the cluster version is raised."""

from __future__ import annotations

from launcher import Failure
from nodes import Node, Request, run, send
from story import ROOT, TEXT
from tokens import OPERATOR, login

REFUSED = 5
LIMIT_TOKEN = ("token", "limit", "reader", "--max-requests", "0")
CREATE_TOKEN = ("token", "create", "limited", "--allow", "read:text", "--max-requests", "1")
LIMIT_SUBSCRIPTIONS = ("policy", "set", "teams/*", "--max-subscriptions", "1")
HEADERS = (
    ("PUT", "Weir-Writer-Timeout", "9"),
    ("PUT", "Weir-Message-Lengths", "1,1"),
    ("POST", "Weir-Message-Lengths", "1,1"),
)


def has_limits(node: Node) -> bool:
    """Whether the node's program has these commands. One that makes a recording may not."""
    return run(node.program, ["token", "limit", "--help"]).returncode == 0


def check_refused(node: Node) -> None:
    """Before the upgrade. The comparisons that follow show that nothing was changed."""
    for command in (LIMIT_TOKEN, CREATE_TOKEN, LIMIT_SUBSCRIPTIONS):
        done = node.operate(*command)
        if done.returncode != REFUSED or "cluster version 7" not in done.stderr:
            raise Failure(f"weir {' '.join(command)} ended with {done.returncode}: {done.stdout}{done.stderr}")
    for method, name, value in HEADERS:
        answer = send(node.client, Request(method, f"{ROOT}version-7", {**TEXT, **login(OPERATOR), name: value}, b"ab"))
        if b"cluster version 7" not in answer.body:
            raise Failure(f"{method} with {name} got {answer.status}: {answer.body!r}")


def check_accepted(node: Node) -> None:
    """After the upgrade. The comparisons that follow show that the recorded token keeps its grants."""
    node.require(*LIMIT_TOKEN)
    node.require(*LIMIT_SUBSCRIPTIONS, "--dry-run")
