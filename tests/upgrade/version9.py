"""Start timeouts. An older node would ignore them in the log, so they wait for the cluster version."""

from __future__ import annotations

from weir_kit import Failure, Node, run

from nodes import Answer, Request, send
from story import ROOT, TEXT
from tokens import OPERATOR, login

STREAM = f"{ROOT}version-9"


def has_start_timeouts(node: Node) -> bool:
    """Whether the node's program has them. One that makes a recording may not."""
    return "--start-timeout" in run(node.program, ["stream", "create", "--help"]).stdout


def _create(node: Node) -> Answer:
    headers = {**TEXT, **login(OPERATOR), "Weir-Writer-Timeout": "60", "Weir-Start-Timeout": "600"}
    return send(node.client, Request("PUT", STREAM, headers))


def check_refused(node: Node) -> None:
    """Before the upgrade."""
    answer = _create(node)
    is_explained = b"unsupported-feature" in answer.body and b"cluster version 9" in answer.body
    if answer.status != 400 or not is_explained:
        raise Failure(f"a start timeout got {answer.status} before the upgrade: {answer.body!r}")


def check_accepted(node: Node) -> None:
    """After the upgrade. It leaves nothing behind."""
    answer = _create(node)
    if answer.status != 201 or answer.headers.get("weir-start-timeout") != "600":
        raise Failure(f"a start timeout got {answer.status} after the upgrade: {answer.headers} {answer.body!r}")
    send(node.client, Request("DELETE", STREAM, login(OPERATOR)))
