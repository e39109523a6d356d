"""A series of backup points, as `weir cluster backup --point` writes it."""

from __future__ import annotations

from pathlib import Path

from weir_kit import Failure, Node

import series
from exchanges import Recorded, describe, record
from nodes import Request, send
from story import ROOT, TEXT, put
from version7 import UNDONE

# The recorded full copy is ten years old, and must not be due for replacement.
FULL_EVERY = "36500d"


def add(node: Node, location: Path) -> None:
    """Takes the next point."""
    node.require("cluster", "backup", str(location), "--point", "--full-every", FULL_EVERY)


def first(node: Node, location: Path) -> Recorded:
    """The point from before the second chapter."""
    (backup,) = series.printed(node.program, "backups", location)["backups"]
    point: Recorded = backup["points"][0]
    return point


def bring_back(node: Node, location: Path) -> Recorded:
    """Restores a deleted stream by the time of the first point, and reads it."""
    _restore(node, location, first(node, location), UNDONE, "new/undone")
    requests = [Request("HEAD", f"{ROOT}new/undone"), Request("GET", f"{ROOT}new/undone?offset=-1&tail=2")]
    return {request.method: describe(send(node.client, request), request) for request in requests}


def extend(node: Node, location: Path) -> None:
    """Checks that the cluster adds a point to its recorded full copy, and that this point has both old and new data."""
    record(node, [(put("new/after-points", TEXT, b"after the recorded points").request, 201)])
    add(node, location)
    backups = series.printed(node.program, "backups", location)["backups"]
    if len(backups) != 1:
        raise Failure(f"the new point does not build on the recorded full copy: {backups}")
    series.printed(node.program, "verify", location)
    last = backups[0]["points"][-1]
    for name in ("text", "new/after-points"):
        _restore(node, location, last, name, f"new/copy/{name}")
        if _read(node, f"new/copy/{name}") != _read(node, name):
            raise Failure(f"{name} is different in the new point")


def _restore(node: Node, location: Path, point: Recorded, name: str, to: str) -> None:
    selection = (name, "--at", point["completed_at"], "--to", to)
    node.require("cluster", "restore-streams", str(location), *selection)


def _read(node: Node, name: str) -> bytes:
    return send(node.client, Request("GET", f"{ROOT}{name}?offset=-1")).body
