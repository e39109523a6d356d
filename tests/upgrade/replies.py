#!/usr/bin/env python3
"""Replies of a model, as a released AI adapter stored them on a released server, and what it read of them.

`replies.py make` records them anew. `replies.py check` reads them with another package and program, and compares."""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import TIMEOUT_S, Failure, Node, environment, running

from directories import DATA, Recording, pack, servers, unpack
from exchanges import covers
from filling import in_the_past

NAME = "7/replies"
FILE = DATA / f"{NAME}.jsonl"
SCRIPT = Path(__file__).with_suffix(".mjs")
SERVER = Recording("redb", nodes=1, is_killed=True)


def run_adapter(project: Path, work: str, node: Node) -> str:
    """Runs the script from stdin, so that it imports the project's packages."""
    return subprocess.check_output(
        ["node", "--input-type=module", "-", work, f"http://{node.client}"],
        input=SCRIPT.read_text(encoding="utf-8"),
        encoding="utf-8",
        cwd=project,
        env=environment(),
        timeout=TIMEOUT_S,
    )


def read(weir: Path, project: Path) -> str:
    """Opens the recording, and returns a line of JSON for each reply."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        unpack(NAME, Path(home))
        nodes = servers(SERVER, weir, Path(home))
        with running(nodes):
            return run_adapter(project, "read", nodes[0])


def make(weir: Path, project: Path) -> None:
    """Writes the replies, kills the server, and records what the same package reads."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        nodes = in_the_past(servers(SERVER, weir, Path(home)))
        with running(nodes):
            run_adapter(project, "write", nodes[0])
        pack(NAME, Path(home))
    FILE.write_text(read(weir, project), encoding="utf-8")


def check(weir: Path, project: Path) -> None:
    """Compares. New fields are allowed."""
    recorded = FILE.read_text(encoding="utf-8").splitlines()
    for wanted, found in zip(recorded, read(weir, project).splitlines(), strict=True):
        if not covers(json.loads(found), json.loads(wanted)):
            raise Failure(f"a reply differs\n  was {wanted}\n  is  {found}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["make", "check"])
    parser.add_argument("--weir", type=Path, required=True, help="the program")
    parser.add_argument("--project", type=Path, required=True, help="has weir-client and ai installed")
    options = parser.parse_args()
    try:
        (make if options.work == "make" else check)(options.weir.resolve(), options.project)
    except Failure as failure:
        print(failure, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
