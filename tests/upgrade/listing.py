"""The format of interface.txt and api.txt: each thing on a line, and its parts below it, indented."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

WIDTH = 120

Parts = dict[str, set[str]]


def grouped(items: Iterable[tuple[str, str]]) -> Parts:
    """The parts of each thing."""
    parts: Parts = defaultdict(set)
    for thing, part in items:
        parts[thing].add(part)
    return parts


def render(things: Parts) -> Iterator[str]:
    """Lines of no more than `WIDTH` characters where that is possible."""
    for thing, parts in sorted(things.items()):
        yield thing
        line = ""
        for part in sorted(parts):
            if line and len(line) + len(part) + 3 > WIDTH:
                yield line
                line = ""
            line = f"{line} | {part}" if line else f"    {part}"
        yield line


def parse(lines: Iterable[str]) -> Parts:
    """The reverse of `render`. Skips comments."""
    things: Parts = {}
    thing = ""
    for line in lines:
        if line.startswith("    "):
            things.setdefault(thing, set()).update(part.strip() for part in line.split(" | "))
        elif not line.startswith("#"):
            thing = line
    return things
