#!/usr/bin/env python3
"""What Rust programs that were written against released crates rely on: api.txt has it item by item.

`api.py check` documents the crates, and fails for each change that can break such a program; additions are fine.
`api.py make` writes the file anew: for a release, never to make the check pass."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import listing
from items import REQUIRES, Api
from launcher import Failure
from listing import Parts
from signatures import Json

HERE = Path(__file__).resolve().parent
FILE = HERE / "api.txt"
RUSTDOC = HERE / "rustdoc"
# The generated protobuf types, and the crates of the fault tests.
EXEMPT = ("weir-proto", "weir-jepsen", "weir-mutant", "weir-sim-disk")


def document(workspace: Path) -> Mapping[str, Json]:
    """Returns rustdoc's JSON of each published library that is not exempt."""
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    metadata = json.loads(subprocess.run(command, cwd=workspace, stdout=subprocess.PIPE, check=True).stdout)
    files = {
        package["name"]: Path(metadata["target_directory"], "doc", f"{target['name']}.json")
        for package in metadata["packages"]
        for target in package["targets"]
        if "lib" in target["kind"] and package["publish"] != [] and package["name"] not in EXEMPT
    }
    for file in files.values():
        file.unlink(missing_ok=True)
    # With these targets, dependencies have the same features as for Clippy, so that none is compiled again.
    command = ["cargo", "doc", "--locked", "--no-deps", "--quiet", "--workspace", "--lib", "--examples"]
    if subprocess.run(command, cwd=workspace, env=os.environ | {"RUSTDOC": str(RUSTDOC)}, check=False).returncode:
        raise Failure("cargo doc failed")
    return {name: json.loads(file.read_text()) for name, file in files.items()}


def breaks(released: Parts, documents: Mapping[str, Json]) -> Iterator[str]:
    """Describes each item that has changed incompatibly."""
    found = Api(documents, released).facts()
    for path, facts in released.items():
        if path not in found:
            yield f"{path} is gone"
            continue
        new = sorted(found[path] - facts)
        lost = sorted(fact for fact in facts - found[path] if not fact.startswith(REQUIRES))
        if lost or any(fact.startswith(REQUIRES) for fact in new):
            yield "\n    ".join([path, *(f"- {fact}" for fact in lost), *(f"+ {fact}" for fact in new)])


def make(documents: Mapping[str, Json]) -> None:
    """Writes the file."""
    heading = "# See api.py. What is gone from here breaks somebody's program, and so does a new `requires`."
    FILE.write_text("\n".join([heading, *listing.render(Api(documents, ()).facts())]) + "\n")


def check(documents: Mapping[str, Json]) -> None:
    """Compares."""
    released = listing.parse(FILE.read_text().splitlines())
    broken = list(breaks(released, documents))
    if broken:
        raise Failure("\n".join([f"incompatible changes to {len(broken)} items of {FILE.name}:", *broken]))
    print(f"all {len(released)} items of {FILE.name} are compatible")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["make", "check"])
    parser.add_argument("--workspace", type=Path, default=HERE.parents[1], help="another work tree than this one")
    options = parser.parse_args()
    try:
        (make if options.work == "make" else check)(document(options.workspace))
    except Failure as failure:
        print(failure, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
