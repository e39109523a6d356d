#!/usr/bin/env python3
"""Times Weir's interfaces, each beside the least that its work can cost or beside a peer. README.md has the method."""

import argparse
import re
import signal
import sys
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import peers
import width_bars
import width_operations
import width_packages
import width_reads
import width_streams
import width_writes
from figures import number, print_header, print_row, say, with_multiple
from large_replicas import parse_scale
from options import positive, program
from processes import Home
from reply_backend import CLIENT
from reply_sides import Build
from side_by_side import FULL_RUNS, turns
from width_rig import BASELINE, TIMES, WEIR, Medians, Rig, Sample, median_of

MODULES = (width_reads, width_writes, width_packages, width_streams, width_operations)
CASES = {case.__name__.replace("_", "-"): case for module in MODULES for case in module.CASES}


def measure(options: argparse.Namespace, builds: dict[str, Build], case: str, sides: re.Pattern[str]) -> Medians:
    """The builds take turns. Each run has new servers, and measures the references too."""
    samples: dict[tuple[str, str, str], list[Sample]] = defaultdict(list)
    for build in turns(list(builds), options.runs):
        say(f"{case}: {build}")
        with Home(options.directory) as home, ExitStack() as started:
            rig = Rig(options, builds[build], sides, home, started)
            CASES[case](rig)
        for side, sample in rig.samples.items():
            samples[build, case, side].append(sample)
    return {key: median_of(runs) for key, runs in samples.items()}


def print_sides(medians: Medians) -> None:
    for (build, case, side), sample in medians.items():
        if build == WEIR:
            reference, old = medians.get((WEIR, case, sample.beside)), medians.get((BASELINE, case, side))
            times = [with_multiple(sample.us[name], reference.us[name] if reference else None) for name in TIMES]
            changes = [number(sample.us[name] / old.us[name]) if old.us[name] else "-" for name in TIMES] if old else []
            requests = number(sample.requests) if sample.requests else ""
            print_row(case, side, sample.beside, sample.unit, *times, requests, "; ".join(changes))


def parse_options() -> argparse.Namespace:
    listing = "".join(f"  {name:16}{case.__doc__}\n" for name, case in CASES.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"cases:\n{listing}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("cases", nargs="*", metavar="CASE", help="what to measure; everything when absent")
    add("--bars", action="store_true", help="measure only what has a bar, and fail if one is missed")
    add("--sides", type=re.compile, default="", metavar="PATTERN", help="measure only the sides that match")
    add("--weir", type=program, help="the program; built from this checkout when absent")
    add("--baseline", type=program, help="a build of the previous release, as a further side")
    add("--baseline-client", type=Path, metavar="CHECKOUT/src/client", help="its packages (default: this checkout's)")
    add("--minio", type=program, help="MinIO's server, for the case tier")
    add("--runs", type=positive, default=FULL_RUNS, help="runs per build (default: %(default)s)")
    add("--scale", type=parse_scale, default=1, help="a factor for the amounts of work (default: %(default)s)")
    add("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args()
    if unknown := [case for case in options.cases if case not in CASES]:
        parser.error(f"there is no case {', '.join(unknown)}")
    if options.bars and options.sides.pattern:
        parser.error("--bars chooses its own sides")
    if options.baseline_client and not (options.baseline and (options.baseline_client / "pack").is_file()):
        parser.error("--baseline-client needs --baseline, and the folder src/client of a checkout")
    return options


def main() -> None:
    options = parse_options()
    # Unwinding ends the servers.
    signal.signal(signal.SIGTERM, lambda code, _: sys.exit(128 + code))
    builds = {WEIR: Build(WEIR, options.weir or peers.weir(), CLIENT)}
    if options.baseline:
        builds[BASELINE] = Build(BASELINE, options.baseline, (options.baseline_client or CLIENT).resolve())
    plan = dict.fromkeys(options.cases or CASES, options.sides)
    if options.bars:
        plan = {case: sides for case, sides in width_bars.selection().items() if case in plan}
    times = (f"{name[0].upper()}{name[1:]}, µs" for name in TIMES)
    print_header("Case", "Side", "Beside", "Per", *times, "Requests", "As multiples of the baseline")
    medians: Medians = {}
    failed = []
    for case, sides in plan.items():
        try:
            results = measure(options, builds, case, sides)
        except (Failure, OSError) as error:
            say(f"{case} has failed: {error}")
            failed.append(case)
        else:
            print_sides(results)
            medians |= results
    if options.bars:
        failed += width_bars.report([bar for bar in width_bars.BARS if bar.case in plan], medians)
    if failed:
        raise Failure("; ".join(failed))


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"FAILED: {failure}")
