"""A series of backups, as `weir cluster backup --keep` writes it."""

from __future__ import annotations

import json
from pathlib import Path

from weir_kit import Failure, Node, run

from exchanges import Recorded, lasting

KEEP = 2
# Fields that depend on where and when a recording is read.
VARYING = ("location", "dir", "age_seconds")


def add(node: Node, series: Path) -> None:
    """Makes the next backup."""
    node.require("cluster", "backup", str(series), "--keep", str(KEEP))


def describe(weir: Path, series: Path) -> Recorded:
    """Lists the backups, and verifies each of them. For the series itself, that is the latest."""
    listed = printed(weir, "backups", series)
    folders = [series, *(series / backup["name"] for backup in listed["backups"])]
    return {**listed, "verified": [printed(weir, "verify", folder) for folder in folders]}


def extend(node: Node, series: Path) -> None:
    """Checks that a backup of the restored cluster becomes the latest, and removes none of the original's."""
    before = _names(node.program, series)
    add(node, series)
    after = _names(node.program, series)
    if after[:-1] != before:
        raise Failure(f"a new backup changed the series from {before} to {after}")


def _names(weir: Path, series: Path) -> list[str]:
    return [backup["name"] for backup in printed(weir, "backups", series)["backups"] if backup["state"] == "complete"]


def printed(weir: Path, command: str, folder: Path) -> Recorded:
    """What a command that only reads backups prints."""
    done = run(weir, ["cluster", command, str(folder), "--json"])
    if done.returncode != 0:
        raise Failure(f"weir cluster {command} {folder} ended with {done.returncode}: {done.stderr}")
    found: Recorded = lasting(json.loads(done.stdout), VARYING)
    return found
