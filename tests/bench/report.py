#!/usr/bin/env python3
"""Merges files of `run.py --json` into results.json, and writes the tables of README.md and results.svg from that."""

import argparse
import json
import statistics
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import alone
from chart import Panel, draw
from figures import DISTURBED_CORES, Run, errors, median, number, p99_ms, say, server_us, spread
from lines import LINES, SEARCHED, SIDES
from side_by_side import FULL_RUNS, FULL_SECONDS
from tokens import LIMIT_MS, runs_at

BEGIN, END = "<!-- Written by report.py. -->", "<!-- End of report.py's part. -->"

# A `Figure` as JSON, with the `conditions` of its invocation.
Result = dict[str, Any]


def is_limited(result: Result) -> bool:
    return "limit_mib" in result["more"]


def check(result: Result) -> None:
    """Refuses what README.md does not describe: short runs, and other than default settings."""
    conditions = result["conditions"]
    is_repeated = conditions["runs"] >= FULL_RUNS or is_limited(result)
    if conditions["quick"] or conditions["seconds"] < FULL_SECONDS or not is_repeated:
        raise Failure(f"{result['line']} is from a short run")
    if conditions.get("remote"):
        raise Failure(f"{result['line']} is from other machines: use --preview")
    if not conditions["default_groups"]:
        raise Failure(f"{result['line']} did not have the default number of groups")
    if result["line"] in LINES:
        for side, runs in result["more"]["runs"].items():
            if disturbed := sum(run["other_cores"] > DISTURBED_CORES for run in runs):
                say(f"warning: {result['line']}: other work disturbed {disturbed} of {len(runs)} runs of {side}")


def without_earlier_build(result: Result) -> Result:
    if result["line"] not in LINES:
        return result
    sides = {name: value for name, value in result["more"].items() if name in ("runs", "held")}
    kept = {name: {side: value[side] for side in value if side != "before"} for name, value in sides.items()}
    return result | {"more": result["more"] | kept}


def merge(results: list[Result]) -> list[Result]:
    """Keeps the last result of each line, with and without a memory limit. An earlier build of Weir is not published."""
    order = [*LINES, *alone.LINES]
    last = {(is_limited(result), order.index(result["line"])): result for result in results}
    return [without_earlier_build(last[key]) for key in sorted(last)]


def table(header: str, rows: list[list[str]]) -> str:
    lines = [f"| {header} |", "|---" * (header.count("|") + 1) + "|", *(f"| {' | '.join(row)} |" for row in rows)]
    return "\n".join(lines) if rows else ""


def counts(named: dict[str, int]) -> str:
    return ", ".join(f"{count:,} x {name}" for name, count in sorted(named.items())) or "none"


def cpu(runs: list[Run]) -> str:
    return f"{number(median(runs, server_us))} µs" if runs[0]["server_us"] else ""


def comparisons(results: list[Result]) -> tuple[str, list[Panel]]:
    # Only sides that took turns with each other share a block, so no ratio spans two invocations.
    blocks: dict[tuple[Any, str], dict[str, list[Run]]] = {}
    for result in results:
        block = blocks.setdefault((LINES[result["line"]].workload, result["conditions"]["started"]), {})
        block.update({SIDES[side]: runs for side, runs in result["more"]["runs"].items()})
    rows = []
    panels: list[Panel] = []
    for (workload, _), block in blocks.items():
        values = {side: [workload.pick(run) for run in runs] for side, runs in block.items()}
        weir = values[SIDES["weir"]]
        title = f"{workload.heading()} ({workload.unit}{', lower is better' if workload.is_lower_better() else ''})"
        if any(panel.title == title for panel in panels):
            title += ", in other runs"
        panels.append(Panel(title, values))
        for side, runs in block.items():
            own = values[side]
            overlap = "~" if min(own) <= max(weir) and min(weir) <= max(own) else ""
            ratio = f"{overlap}{workload.ratio(statistics.median(weir), statistics.median(own)):.2f}"
            name = f"{side} (errors: {counts(errors(runs))})" if errors(runs) else side
            cells = [title, name, spread(own), ""] if own is weir else ["", name, spread(own), ratio]
            peak = max(run["peak_mib"] for run in runs)
            rows.append([*cells, f"{number(median(runs, p99_ms))} ms", cpu(runs), f"{peak:,} MiB"])
    return table(
        "Workload | Side | Median (range) | Weir's ratio | p99 | CPU per operation | Peak memory", rows
    ), panels


def token_streams(result: Result) -> tuple[str, Panel]:
    rows, bars = [], {}
    for side, runs in result["more"]["runs"].items():
        streams = result["more"]["held"][side]
        held = runs_at(runs, streams)
        step = min((run["settings"]["streams"] for run in runs if run["settings"]["streams"] > streams), default=0)
        beyond = "none: the search ends here"
        if failed := runs_at(runs, step):
            beyond = f"{step:,}: " + ("errors" if errors(failed) else f"p99 {number(median(failed, p99_ms))} ms")
        cells = [spread([p99_ms(run) for run in held]), cpu(held)] if held else ["", ""]
        rows.append([SIDES[side], f"{streams:,}", *cells, beyond])
        bars[SIDES[side]] = [streams]
    title = f"{LINES[result['line']].workload.heading()} with p99 under {LIMIT_MS} ms"
    return table(f"{title} | Streams | p99 in ms (range) | CPU per token | Next step", rows), Panel(title, bars)


def limited_row(result: Result) -> list[str]:
    workload, more = LINES[result["line"]].workload, result["more"]
    runs, others = more["runs"]["weir"], dict(more["weir_errors"])
    refusals = sum(others.pop(name) for name in list(others) if name.endswith(("429", "503")))
    return [
        workload.heading(),
        f"{more['limit_mib']:,} MiB",
        f"{result['weir']:,} MiB" if runs else "",
        f"{refusals:,}",
        counts(others),
        "yes" if result["met"] else "no: out of memory" if more["oom_kills"] else "no",
    ]


def provenance(results: list[Result]) -> str:
    def distinct(texts: Iterable[str]) -> str:
        return " or ".join(dict.fromkeys(texts))

    every = [result["conditions"] for result in results]
    compared = [result["conditions"] for result in results if result["line"] in LINES and not is_limited(result)]
    lengths = distinct(f"{each['runs']} runs of {each['seconds']} s" for each in compared)
    return (
        f"Measured on {distinct(each['started'][:10] for each in every)}. All nodes and the load generator shared\n"
        f"{distinct(each['machine'] for each in every)}, and one disk."
    ) + (f" Each side had {lengths}." if lengths else "")


def render(results: list[Result]) -> tuple[str, str]:
    """Returns the Markdown and the chart."""
    free = {result["line"]: result for result in results if not is_limited(result)}
    searched = [name for name in free if name in LINES and LINES[name].workload in SEARCHED]
    tokens = [token_streams(free[name]) for name in searched]
    compared, panels = comparisons([result for name, result in free.items() if name in LINES and name not in searched])
    parts = [provenance(results), *(text for text, _ in tokens), compared]
    panels = [panel for _, panel in tokens] + panels
    rows = [limited_row(result) for result in results if is_limited(result)]
    parts.append(table("Workload | Limit per node | Peak memory | Refusals | Other errors | Survived", rows))
    rows = [[f"`{name}`", f"{number(each['weir'])} {each['unit']}"] for name, each in free.items() if name not in LINES]
    parts.append(table("Weir alone | Result", rows))
    parts.append("![The comparisons above as a bar chart](results.svg)")
    return "\n\n".join(filter(None, parts)), draw(panels)


def load(file: Path, preview: bool) -> list[Result]:
    try:
        results = merge(json.loads(file.read_bytes()))
        # Finds missing and mistyped values while the file is still known.
        render(results)
        if not preview:
            for result in results:
                check(result)
    except (ValueError, KeyError, TypeError) as error:
        raise Failure(f"{file} is not from run.py --json: {error!r}") from error
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help="later results replace earlier ones")
    parser.add_argument("--preview", type=Path, metavar="DIR", help="write to this directory, and accept short runs")
    options = parser.parse_args()
    here = Path(__file__).parent
    files = [*here.glob("results.json"), *options.files]
    results = merge([result for file in files for result in load(file, bool(options.preview))])
    if not results:
        raise Failure("there are no results")
    before, _, rest = (here / "README.md").read_text("utf-8").partition(BEGIN)
    _, found, after = rest.partition(END)
    if not found:
        raise Failure(f"README.md lacks {BEGIN} or {END}")
    text, chart = render(results)
    out = options.preview or here
    out.mkdir(parents=True, exist_ok=True)
    (out / "results.json").write_text("[\n" + ",\n".join(map(json.dumps, results)) + "\n]\n")
    (out / "results.svg").write_text(chart, "utf-8")
    (out / "README.md").write_text(f"{before}{BEGIN}\n\n{text}\n\n{END}{after}", "utf-8")
    print(text)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as failure:
        sys.exit(f"report.py: {failure}")
