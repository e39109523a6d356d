#!/usr/bin/env python3
"""What programs that were written against the released client packages rely on: clients.txt has it item by item.

`clients.py check` fails for each change that can break such a program, unless the changelog names it. Additions are fine.
`clients.py make` writes the file anew: for a release, never to make the check pass."""

from __future__ import annotations

import argparse
import importlib.util
import json
import subprocess
import sys
from pathlib import Path

import changelog
import listing
import python_items
from listing import Parts

HERE = Path(__file__).resolve().parent
FILE = HERE / "clients.txt"
HEADING = "# See clients.py. What is gone from here breaks somebody's program, and so does a new `requires`."
EXAMPLES = HERE.parents[1] / "src" / "docs" / "examples"
PYTHON = HERE.parents[1] / "src" / "client" / "python"
PYTHON_MODULES = ["weir_client", "weir_client.ai"]


def typescript(project: Path) -> Parts:
    """The items of the package that is installed in an npm project."""
    done = subprocess.run(["node", HERE / "declarations.mjs"], cwd=project, stdout=subprocess.PIPE, check=True)
    return listing.grouped(json.loads(done.stdout))


def python(folder: Path) -> Parts:
    """The items of the package in a folder."""
    sys.path.insert(0, str(folder))
    # An older release lacks some of them.
    modules = [importlib.import_module(name) for name in PYTHON_MODULES if importlib.util.find_spec(name)]
    return listing.grouped(fact for module in modules for fact in python_items.facts(module))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["make", "check"])
    parser.add_argument("--project", type=Path, default=EXAMPLES, help="has weir-client, ai and typescript installed")
    parser.add_argument("--python", type=Path, default=PYTHON, help="the folder that has weir_client")
    options = parser.parse_args()
    found = typescript(options.project) | python(options.python)
    if options.work == "make":
        FILE.write_text("\n".join([HEADING, *listing.render(found)]) + "\n")
        return 0
    released = listing.parse(FILE.read_text().splitlines())
    if complaint := changelog.complaint(FILE, listing.breaks(released, found)):
        print(complaint, file=sys.stderr)
        return 1
    print(f"all {len(released)} items of {FILE.name} are compatible, or the changelog names them")
    return 0


if __name__ == "__main__":
    sys.exit(main())
