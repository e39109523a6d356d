#!/usr/bin/env python3
"""What programs, scripts and dashboards that were written against an older Weir rely on: interface.txt has it line by line.

`interface.py check --weir PROGRAM` asks a program for all of it and fails for all that is gone, unless the changelog names
it. What is new is fine.
`interface.py make --weir PROGRAM` writes the file anew: for a release, never to make a test pass."""

from __future__ import annotations

import argparse
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Node, cluster_of, free_addresses, running, settle
from weir_kit.bucket import serving

import answers
import changelog
import commands
import tier
import tokens
import version6
from changelog import Break
from directories import NODES, RECORDINGS, servers
from listing import Parts, grouped, parse, render

FILE = Path(__file__).parent / "interface.txt"
REFERENCE = Path(__file__).parents[2] / "src" / "docs" / "reference"

# A name, how it is found, and what it has.
Section = tuple[str, str, Iterable[commands.Item]]


def sections(weir: Path, home: Path) -> Iterator[Section]:
    """All sections. In this order: each finds what the ones before it left."""
    yield "commands", "weir help, command by command", commands.flags(weir)
    yield "configuration", "weir config --json, told each key in turn", commands.configuration(weir)
    node = Node(weir, ["dev", *answers.SETTINGS, "--data-dir", str(home / "data")], home / "weir.log")
    with running([node]):
        answers.wait_for_sizes(node)
        yield "printed JSON", "the fields of what --json prints", printed(node)
        yield "exit codes", "commands that end with them", commands.exit_codes(node, home / "data")
        yield "clients' port", "requests with their answers' statuses, headers and problems", answers.clients(node)
        yield "admin port", "the same with the fields of the answers", answers.operators(node)
        yield (
            "subscriptions",
            "the same for the paths below __ds, with the fields of the answers",
            answers.subscribers(node),
        )
        yield "metrics", "GET /metrics after all that", answers.metrics(node)
    operator = home / "operator"
    operator.write_text(tokens.OPERATOR)
    arguments = ["dev", "--data-dir", str(home / "other")]
    node = Node(weir, arguments, home / "logins.log", {"WEIR_AUTH": "on", "WEIR_AUTH_TOKEN_FILE": str(operator)})
    with running([node]):
        yield "printed JSON of tokens", "the fields of what --json prints", commands.printed_of_tokens(node)
        yield "logins", "requests to both ports of a server that needs them", answers.logins(node)
    node = Node(weir, ["dev", "--data-dir", str(home / "tiered")], home / "tiered.log")
    with serving(home / "bucket") as bucket:
        tier.connect([node], bucket, tier.AT_ONCE)
        with running([node]):
            yield "retention", "requests to both ports of a server with a cold tier", answers.extensions(node)
            yield "printed JSON of retention", "the fields of what --json prints", commands.printed_of_retention(node)
            metrics = (item for item in answers.metrics(node) if item[0].startswith("weir_tier_"))
            yield "metrics of the cold tier", "GET /metrics after that", metrics
            yield "recall", "requests to the admin port", answers.recall(node)
        arguments = ["dev", *answers.SETTINGS, "--data-dir", str(home / "split")]
        node = Node(weir, arguments, home / "split.log", {"WEIR_STREAM_ROOTS": version6.STREAM_ROOTS})
        tier.connect([node], bucket, tier.NEVER)
        with running([node]):
            yield "routes", "GET /openapi.json", answers.routes(node)
            yield "version 6", "requests to both ports of a server with a root", answers.version_6(node)
            yield "printed JSON of version 6", "the fields of what --json prints", commands.printed_of_version_6(node)
            yield "splits", "requests to the admin port after that", answers.splits(node)
    (node,) = servers(RECORDINGS["7/redb-killed"], weir, home)
    with running([node]):
        yield "version 7", "requests to both ports of a server with logins", answers.version_7(node)
        yield "printed JSON of version 7", "the fields of what --json prints", commands.printed_of_version_7(node)
    nodes = cluster_of(weir, Path(tempfile.mkdtemp(dir=home)), free_addresses(NODES), ["--groups", 1])
    with running(nodes):
        settle(nodes)
        # Before the cordons of version 8, which change leaders.
        yield "version 9", "requests to the clients' port of a cluster's node", answers.version_9(nodes[0])
        yield "version 8", "requests to both ports of a cluster's node", answers.version_8(nodes[0])
        yield "printed JSON of version 8", "the fields of what --json prints", commands.printed_of_version_8(nodes[0])
    more = "the tables of the reference, which the program's own tests compare with it: not all can be had at will"
    yield "all codes of src/server", more, answers.documented(REFERENCE / "admin.md", REFERENCE / "commands.md")
    yield "all codes of src/http", more, answers.documented(REFERENCE / "errors.md")


def printed(node: Node) -> Iterator[commands.Item]:
    """Of all commands that one node is enough for."""
    cluster = (("status",), ("nodes",), ("groups",), ("groups", "--hash"), ("add",), ("transfer", "1", "--to", "1"))
    leave = (("decommission", "1"), ("nodes",), ("activate", "1"))
    return chain(
        commands.printed_of_streams(node),
        commands.printed_of_subscriptions(node),
        commands.printed_of_load(node),
        commands.printed_of_cluster(node, (*cluster, ("upgrade",), *leave)),
        commands.printed_of_backup(node),
    )


def make(weir: Path, home: Path) -> None:
    """Writes the file: each thing on a line, its parts behind it, indented."""
    text = ["# See interface.py. What is gone from here breaks somebody's program, and must be named in the changelog."]
    for name, source, items in sections(weir, home):
        text += ["", f"[{name}]", f"# {source}"]
        text += render(grouped(items))
    FILE.write_text("\n".join(text) + "\n")


def recorded() -> dict[str, Parts]:
    """What the file has, by section."""
    _, *pieces = re.split(r"^\[(.*)\]$", FILE.read_text(), flags=re.MULTILINE)
    return {name: parse(text.splitlines()) for name, text in zip(pieces[::2], pieces[1::2], strict=True)}


def check(weir: Path, home: Path) -> None:
    """Compares."""
    known = recorded()
    breaks: list[Break] = []
    for name, _, items in sections(weir, home):
        found = grouped(items)
        for thing, parts in known.pop(name, {}).items():
            if thing not in found:
                breaks.append(Break([thing], f"{name}: {thing} is gone"))
            elif missing := sorted(parts - found[thing]):
                new = " | ".join(sorted(found[thing] - parts)) or "nothing"
                description = f"{name}: {thing}\n    lacks {' | '.join(missing)}\n    new is {new}"
                breaks.append(Break([thing, *(part.removeprefix("by default ") for part in missing)], description))
    if known:
        raise Failure(f"nothing looks for these sections of {FILE.name}: {', '.join(known)}")
    if complaint := changelog.complaint(FILE, breaks):
        raise Failure(complaint)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["make", "check"])
    parser.add_argument("--weir", type=Path, required=True, help="the program")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        try:
            (make if options.work == "make" else check)(options.weir.resolve(), Path(home))
        except Failure as failure:
            print(failure, file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
