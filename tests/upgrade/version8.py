"""Cordons and imports. An older node could not decode their commands, so they wait for the cluster version."""

from __future__ import annotations

import json

from weir_kit import Failure, Node, run

from nodes import Request, send
from story import ROOT, TEXT
from tokens import OPERATOR, login
from version7 import REFUSED


def has_cordons(node: Node) -> bool:
    """Whether the node's program has these commands. One that makes a recording may not."""
    return run(node.program, ["cluster", "cordon", "--help"]).returncode == 0


def own_id(node: Node) -> str:
    """The node's id in its cluster."""
    return str(json.loads(node.operate("cluster", "status", "--json").stdout)["answered_by"])


def check_import(node: Node, status: int) -> None:
    """Imports a stream, and leaves nothing behind."""
    headers = {**TEXT, **login(OPERATOR), "Weir-Import-Id": "id", "Weir-Import-Last": "true"}
    answer = send(node.client, Request("POST", "/v1/import/version-8", headers, b"ab"))
    if answer.status != status:
        raise Failure(f"an import got {answer.status} instead of {status}: {answer.body!r}")
    send(node.client, Request("DELETE", f"{ROOT}version-8", login(OPERATOR)))


def check_refused(node: Node) -> None:
    """Before the upgrade."""
    done = node.operate("cluster", "cordon", own_id(node))
    if done.returncode != REFUSED or "cluster version 8" not in done.stderr:
        raise Failure(f"weir cluster cordon ended with {done.returncode}: {done.stdout}{done.stderr}")
    check_import(node, 400)


def check_accepted(node: Node) -> None:
    """After the upgrade. A sole node cannot be cordoned, but the opposite command needs the same version."""
    node.require("cluster", "uncordon", own_id(node))
    check_import(node, 200)
