#!/usr/bin/env python3
"""Measures a chat application's replies through Weir, NATS, Redis and resumable-stream. README.md has the method."""

import argparse
import hashlib
import itertools
import platform
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import machine
import peers
import reply_run
from figures import DISTURBED_CORES, number, say
from options import positive, program
from readers import raise_file_limit
from reply_backend import CLIENT, LANGUAGES, PROJECT, command
from reply_report import FULL_SECONDS, Result, save, tables
from reply_sides import KINDS, Build, Load, Side
from side_by_side import FULL_RUNS, turns

DEFAULT_LOADS = [Load(1, 20), Load(20, 20), Load(4, 40)]


def parse_load(text: str) -> Load:
    match = re.fullmatch(r"(\d+)x(\d+)", text)
    if not match or not 0 < int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"{text} is not BACKENDSxREPLIES, with a reply or more for each backend")
    return Load(int(match[1]), int(match[2]))


def parse_build(text: str) -> Build:
    match = re.fullmatch(r"(?:([\w.-]+)=)?([^,]+)(?:,(.+))?", text)
    if not match:
        raise argparse.ArgumentTypeError(f"{text} is not [NAME=]PROGRAM[,CLIENT]")
    client = Path(match[3] or CLIENT).resolve()
    if not (client / "pack").is_file():
        raise argparse.ArgumentTypeError(f"{client} is not the src/client of a checkout")
    return Build(match[1] or "weir", program(match[2]), client)


def names(text: str) -> list[str]:
    return list(dict.fromkeys(text.split(",")))


def choose_sides(builds: list[Build], wanted: list[str] | None) -> list[Side]:
    sides = [Side(kind, build) for build in builds for kind in KINDS if KINDS[kind].server == "weir"]
    sides += [Side(kind) for kind in KINDS if KINDS[kind].server != "weir"]
    known = {side.name: side for side in sides}
    if len(known) < len(sides):
        raise Failure("two sides have the same name: use --weir NAME=PROGRAM")
    if not wanted:
        return [side for side in sides if side.name in KINDS or side.kind == "weir"]
    if not known.keys() >= set(wanted):
        raise Failure(f"--sides takes {', '.join(known)}")
    return [known[name] for name in wanted]


def program_of(side: Side) -> str:
    return str(side.build.program) if side.build else f"{KINDS[side.kind].server}-server"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    loads_help = f"4x40 is four backends with 40 replies in all (default: {' '.join(map(str, DEFAULT_LOADS))})"
    add("loads", nargs="*", type=parse_load, default=DEFAULT_LOADS, metavar="LOAD", help=loads_help)
    weir_help = "a build, and the src/client of its packages; repeat it for more sides (default: this checkout)"
    add("--weir", type=parse_build, action="append", metavar="[NAME=]PROGRAM[,CLIENT]", help=weir_help)
    add("--sides", type=names, help=f"default: {','.join(KINDS)} and each NAME")
    add("--cloud", action="store_true", help="give the servers modelled cloud disks and links; needs root")
    add("--languages", type=names, default=",".join(LANGUAGES), help="default: %(default)s")
    add("--runs", type=positive, default=FULL_RUNS, help="runs per side (default: %(default)s)")
    add("--seconds", type=positive, default=FULL_SECONDS, help="measured length of a run (default: %(default)s)")
    add("--warm-up", type=positive, default=3, help="seconds of load before that (default: %(default)s)")
    add("--json", type=Path, help="where the runs are saved (default: a new file in target/replies)")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    if not LANGUAGES.keys() >= set(options.languages):
        parser.error(f"--languages takes {', '.join(LANGUAGES)}")
    if options.json and not options.json.parent.is_dir():
        parser.error(f"there is no directory {options.json.parent}")
    options.sides = choose_sides(options.weir or [Build("weir", peers.TARGET / "release/weir", CLIENT)], options.sides)
    if not any(sides_in(options, language) for language in options.languages):
        parser.error("these sides run only in another language")
    for needed in ["node", "npm", "ss", *(program_of(side) for side in options.sides if not side.build)]:
        if not shutil.which(needed):
            parser.error(f"{needed} is not on the PATH")
    return options


def sides_in(options: argparse.Namespace, language: str) -> dict[str, Side]:
    return {side.name: side for side in options.sides if KINDS[side.kind].runs_in(language)}


def install(options: argparse.Namespace) -> None:
    """Builds and installs everything before the first run, which it would disturb."""
    if not options.weir and any(side.build for side in options.sides):
        peers.weir()
    command("node", "pages")
    for language in options.languages:
        for side in sides_in(options, language).values():
            reply_run.backend_command(side, language)


def version(executable: str) -> str:
    output = subprocess.run([executable, "--version"], check=True, capture_output=True, text=True).stdout
    match = re.search(r"\d+\.\d+\.\d+", output)
    return match[0] if match else output.strip()


def describe(side: Side) -> str:
    text = f"{KINDS[KINDS[side.kind].server].title} {version(program_of(side))}"
    if side.build:
        text += f" (SHA-256 {hashlib.sha256(side.build.program.read_bytes()).hexdigest()[:12]})"
    return text


def measure(options: argparse.Namespace, language: str, load: Load) -> Iterator[Result]:
    """A run that fails, as an overloaded side's may, does not stop the others."""
    sides = sides_in(options, language)
    for index, name in enumerate(turns(list(sides), options.runs)):
        result: Result = {"language": language, "load": str(load), "side": name, "kind": sides[name].kind}
        result["is_cloud"] = options.cloud
        try:
            figures = reply_run.run(options, sides[name], language, load, index // len(sides))
        except (Failure, OSError) as failure:
            say(f"{language} {load} {name}: FAILED: {failure}")
            yield result | {"figures": None}
        else:
            text = " ".join(f"{figure}={number(value)}" for figure, value in figures.items())
            say(f"{language} {load} {name}: {text}{' DISTURBED' if figures['other_cores'] > DISTURBED_CORES else ''}")
            yield result | {"figures": {figure: round(value, 3) for figure, value in figures.items()}}


def main() -> int:
    options = parse_options()
    # Unwinding ends the servers, and removes their directories.
    signal.signal(signal.SIGTERM, lambda code, _: sys.exit(128 + code))
    raise_file_limit()
    install(options)
    programs = {side.name: describe(side) for side in options.sides}
    runtimes = {"node": f"Node.js {version('node')}", "python": f"Python {platform.python_version()}"}
    for side in options.sides:
        say(f"{side.name}: {programs[side.name]}. A token that a page shows {KINDS[side.kind].promise}.")
    started = f"{datetime.now(UTC):%Y-%m-%dT%H%M%S}"
    conditions = {"started": started, "machine": machine.name(), "seconds": options.seconds, "warm_up": options.warm_up}
    file = options.json or PROJECT / f"{started}.json"
    say(f"The runs are saved in {file}.")
    results = []
    for language, load in itertools.product(options.languages, options.loads):
        for result in measure(options, language, load):
            results.append(result | conditions | {"program": programs[result["side"]], "runtime": runtimes[language]})
            save(results, file)
    print(tables(results))
    return 0 if all(result["figures"] for result in results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, OSError) as error:
        sys.exit(f"replies.py: {error}")
