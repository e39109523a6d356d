#!/usr/bin/env python3
"""Merges files of replies.py into replies.json, and writes replies.svg and the tables of the READMEs from that."""

import argparse
import json
import statistics
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

from chart import Panel, draw
from figures import DISTURBED_CORES, number, say
from peers import ROOT
from reply_backend import LANGUAGES
from reply_sides import BASELINES, KINDS, Load
from report import table
from side_by_side import FULL_RUNS

FULL_SECONDS = 10
BEGIN, END = "<!-- Written by reply_report.py. -->", "<!-- End of reply_report.py's part. -->"
COLUMNS = {
    "p50_ms": "Delay p50, ms",
    "p99_ms": "p99, ms",
    "first_ms": "First token, ms",
    "servers_us": "Servers' CPU, µs",
    "backends_us": "Backends' CPU, µs",
    "main_thread_us": "Their main thread, µs",
    "node_bytes": "Bytes between nodes",
}
SETTINGS = {True: "Modelled cloud", False: "Loopback"}
HEADLINES = {"p50_ms": "Median delay, ms", "servers_us": "Servers' CPU per token, µs"}

# A run with its conditions. Its `figures` are None if it failed.
Result = dict[str, Any]
# The runs of sides that took turns with each other.
Block = dict[str, list[Result]]


class Case(NamedTuple):
    is_cloud: bool
    source: str
    language: str
    load: Load

    def __str__(self) -> str:
        return f"{SETTINGS[self.is_cloud]}, {LANGUAGES[self.language]}, {self.load}"


def case_of(result: Result) -> Case:
    load = Load(*map(int, result["load"].split("x")))
    return Case(result.get("is_cloud", False), KINDS[result["kind"]].source, result["language"], load)


def blocks(results: list[Result]) -> dict[Case, Block]:
    found: dict[Case, Block] = {}
    for result in sorted(results, key=lambda result: list(KINDS).index(result["kind"])):
        found.setdefault(case_of(result), {}).setdefault(result["side"], []).append(result)
    cases = sorted(found, key=lambda case: (not case.is_cloud, case.language, case.load.replies, case.load))
    return {case: found[case] for case in cases}


def merge(files: Iterable[list[Result]]) -> list[Result]:
    """A later file replaces whole blocks, so that no multiple spans two invocations. Named builds are not published."""
    last: dict[Case, Block] = {}
    for results in files:
        last |= blocks([result for result in results if result["side"] == result["kind"]])
    return [result for block in last.values() for runs in block.values() for result in runs]


def check(results: list[Result]) -> None:
    for case, block in blocks(results).items():
        for side, runs in block.items():
            if len(runs) < FULL_RUNS or runs[0]["seconds"] < FULL_SECONDS:
                raise Failure(f"{case}: {side} needs {FULL_RUNS} runs of {FULL_SECONDS} s, or use --preview")
            if any(cores > DISTURBED_CORES for cores in values(runs, "other_cores")):
                say(f"warning: {case}: other work disturbed {side}")


def values(runs: list[Result], figure: str) -> list[float]:
    """There are none if a run has failed, as the other runs alone would flatter the side."""
    return [run["figures"][figure] for run in runs] if all(run["figures"] for run in runs) else []


def cell(own: list[float], baseline: list[float] | None = None) -> str:
    if not own:
        return "failed"
    median = statistics.median(own)
    divisor = statistics.median(baseline or [0])
    return f"{number(median)} ({median / divisor:.2f})" if divisor else number(median)


def title(side: str) -> str:
    return KINDS[side].title if side in KINDS else side


def row(case: Case, block: Block, side: str) -> list[str]:
    runs = block[side]
    baseline = [] if side == BASELINES[case.source] else block.get(BASELINES[case.source], [])
    compared = [cell(values(runs, figure), values(baseline, figure)) for figure in COLUMNS]
    pauses = ", ".join(f"{pause:.0f}" for pause in values(runs, "disk_pause_ms"))
    return [str(case), title(side), cell(values(runs, "tokens_per_s")), *compared, pauses]


def tables(results: list[Result]) -> str:
    header = " | ".join(["Load", "Side", "Tokens/s", *COLUMNS.values(), "Disk pauses, ms"])
    parts = []
    for source, baseline in BASELINES.items():
        cases = {case: block for case, block in blocks(results).items() if case.source == source}
        if rows := [row(case, block, side) for case, block in cases.items() for side in block]:
            parts.append(f"**Pages that read from the {source}.** Brackets have the multiple of {title(baseline)}.")
            parts.append(table(header, rows))
    return "\n\n".join(parts)


def beside_nats(results: list[Result]) -> dict[Case, Block]:
    return {case: block for case, block in blocks(results).items() if {"weir", "nats"} <= block.keys()}


def summary(results: list[Result]) -> str:
    """The table of the project's README."""
    measured = {result["side"] for result in results}
    sides = [side for side, kind in KINDS.items() if kind.source == "servers" and side in measured]
    headings = [f"{heading}: {' / '.join(map(title, sides))}" for heading in HEADLINES.values()]
    rows = []
    for case, block in beside_nats(results).items():
        cells = [[cell(values(block[side], each)) if side in block else "-" for side in sides] for each in HEADLINES]
        backends = f"{case.load.backends} in {LANGUAGES[case.language]}"
        rows.append([SETTINGS[case.is_cloud], backends, str(case.load.replies), *map(" / ".join, cells)])
    return table(" | ".join(["Setting", "Backends", "Replies", *headings]), rows)


def chart(results: list[Result]) -> str:
    panels = []
    for figure, heading in HEADLINES.items():
        for case, block in beside_nats(results).items():
            bars = {title(side): own for side, runs in block.items() if (own := values(runs, figure))}
            if title("weir") in bars:
                panels.append(Panel(f"{case}: {heading} (lower is better)", bars))
    return draw(panels)


def provenance(results: list[Result]) -> str:
    def distinct(template: str, separator: str = " or ") -> str:
        return separator.join(dict.fromkeys(template.format_map(result) for result in results))

    return (
        f"Measured on {distinct('{started:.10}')}, in runs of {distinct('{seconds} s after a warm-up of {warm_up} s')}.\n"
        f"All processes shared {distinct('{machine}')}, and one disk.\n"
        f"The programs were {distinct('{program}', ', ')}, with {distinct('{runtime}', ' and ')}."
    )


def save(results: list[Result], file: Path) -> None:
    file.write_text("[\n" + ",\n".join(map(json.dumps, results)) + "\n]\n")


def load(file: Path) -> list[Result]:
    try:
        results: list[Result] = json.loads(file.read_bytes())
        # Finds missing and mistyped values while the file is still known.
        tables(results)
        provenance(results)
    except (ValueError, KeyError, TypeError) as error:
        raise Failure(f"{file} is not from replies.py: {error!r}") from error
    return results


def with_part(page: Path, text: str) -> str:
    before, _, rest = page.read_text("utf-8").partition(BEGIN)
    _, found, after = rest.partition(END)
    if not found:
        raise Failure(f"{page} lacks {BEGIN} or {END}")
    return f"{before}{BEGIN}\n\n{text}\n\n{END}{after}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help="later results replace earlier ones")
    parser.add_argument("--preview", action="store_true", help="only print the files' tables, with all their sides")
    options = parser.parse_args()
    if options.preview:
        print(*(tables(load(file)) for file in options.files), sep="\n\n")
        return
    here = Path(__file__).parent
    results = merge(map(load, [*here.glob("replies.json"), *options.files]))
    if not results:
        raise Failure("there are no results")
    check(results)
    text = f"{provenance(results)}\n\n{tables(results)}\n\n![Delay and CPU time as a bar chart](replies.svg)"
    contents = {
        here / "README.md": with_part(here / "README.md", text),
        ROOT / "README.md": with_part(ROOT / "README.md", summary(results)),
        here / "replies.svg": chart(results),
    }
    for file, content in contents.items():
        file.write_text(content, "utf-8")
    save(results, here / "replies.json")
    print(text)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"reply_report.py: {failure}")
