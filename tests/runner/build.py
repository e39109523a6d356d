"""Builds the test binaries, and lists their tests."""

import json
import os
import resource
import subprocess
import sys
import time
import tomllib
from pathlib import Path

from jobs import Job, Result

# Debug information takes time to write. Panics name their lines without it.
SETTINGS = {
    "CARGO_PROFILE_DEV_DEBUG": "false",
    "RUSTC_WORKSPACE_WRAPPER": str(Path(__file__).resolve().with_name("rustc")),
}


def build(arguments: list[str], is_incremental: bool) -> tuple[list[Job], Result]:
    """Runs Cargo with these arguments. Returns a job for each test, and the time of the build."""
    print("== building the tests", flush=True)
    started = time.monotonic()
    command = ["cargo", *arguments, "--locked", "--no-run", "--message-format=json-render-diagnostics"]
    environment = SETTINGS | {"CARGO_INCREMENTAL": str(int(is_incremental))} | os.environ
    built = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=False)
    if built.returncode:
        sys.exit(built.returncode)
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    job = Job("build", "", command, Path.cwd())
    result = Result(job, 0, "", time.monotonic() - started, usage.ru_utime + usage.ru_stime)
    tests = []
    for artifact in map(json.loads, built.stdout.splitlines()):
        if not artifact.get("executable"):
            continue
        target, manifest = artifact["target"], Path(artifact["manifest_path"])
        if artifact["profile"]["test"]:
            package = tomllib.loads(manifest.read_text())["package"]["name"]
            name = target["name"] if target["kind"] == ["test"] else target["kind"][0]
            tests += tests_of(f"{package}/{name}", artifact["executable"], manifest.parent)
        elif target["name"] == "weir":
            os.environ["JEPSEN_BINARY"] = artifact["executable"]
    return tests, result


def tests_of(binary: str, program: str, directory: Path) -> list[Job]:
    listed = subprocess.check_output([program, "--list", "--format=terse"], text=True)
    names = [line.removesuffix(": test") for line in listed.splitlines()]
    return [Job(binary, name, [program, "--exact", name], directory) for name in names]
