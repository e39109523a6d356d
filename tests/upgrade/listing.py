"""The format of interface.txt and clients.txt: each thing on a line, and its parts below it, indented."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from changelog import Break

WIDTH = 120
REQUIRES = "requires "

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


def breaks(released: Parts, found: Parts) -> Iterator[Break]:
    """Describes each item of an API that has lost a fact, or requires more. One that is gone stands for its members."""
    gone = released.keys() - found.keys()
    for path, facts in released.items():
        if path in gone:
            if not any(path.startswith((f"{owner}.", f"{owner}(", f"{owner}<")) for owner in gone):
                yield Break([path], f"{path} is gone")
            continue
        new = sorted(found[path] - facts)
        lost = sorted(fact for fact in facts - found[path] if not fact.startswith(REQUIRES))
        if lost or any(fact.startswith(REQUIRES) for fact in new):
            lines = [path, *(f"- {fact}" for fact in lost), *(f"+ {fact}" for fact in new)]
            yield Break([path], "\n    ".join(lines))
