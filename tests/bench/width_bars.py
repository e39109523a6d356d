"""The bars of width.py, and the costs that must not grow faster than their input."""

import re
from collections import defaultdict
from typing import NamedTuple

from figures import number, print_header, print_row
from width_rig import BASELINE, CLIENT_CPU, SERVER_CPU, WALL, WEIR, Medians
from width_servers import MIB

# In place of a time: how fast a side whose unit is the MiB runs.
RATE = "MB/s"


class Bar(NamedTuple):
    """A side's time as a multiple of its reference's, or its rate. The reference may be the same side of the baseline."""

    title: str
    case: str
    side: str
    reference: str
    figure: str
    # The highest multiple, or the lowest rate. Without a limit, a multiple near 1 is the aim.
    limit: float | None = None

    def value(self, medians: Medians, build: str) -> float | None:
        own = medians.get((build, self.case, self.side))
        if own and self.figure == RATE:
            return MIB / own.us[WALL]
        key = (BASELINE, self.case, self.side) if self.reference == BASELINE else (build, self.case, self.reference)
        other = medians.get(key)
        return own.us[self.figure] / other.us[self.figure] if own and other else None

    def is_missed(self, value: float | None) -> bool:
        if value is None or self.limit is None:
            return False
        return value < self.limit if self.figure == RATE else value > self.limit


BARS = [
    Bar("Python: a blocking writer's message", "writers", "py-blocking-write", "py-redis-write", CLIENT_CPU, 0.5),
    Bar("Python: `append`", "calls", "py-blocking-append", "py-official-append", CLIENT_CPU, 0.7),
    Bar("Python: a small `read`", "calls", "py-blocking-small", "py-official-small", CLIENT_CPU, 0.7),
    Bar("TypeScript: `append`", "calls", "ts-weir-append", "ts-floor-append", CLIENT_CPU, 1),
    Bar("TypeScript: `append` with TLS", "calls", "ts-weir-append-tls", "ts-floor-append-tls", CLIENT_CPU, 1),
    Bar("TypeScript: `follow` of bytes", "readers", "ts-weir-follow-bytes", "ts-floor-follow-bytes", CLIENT_CPU, 1.5),
    Bar("`stream append` from a pipe", "cli-append", "pipe-bytes", "file-bytes", WALL, 1.2),
    Bar("`restore-streams` of small streams", "restore-streams", "full-short", "restore-short", CLIENT_CPU, 8),
    Bar("A read through 500 forks", "forks", "chain-on-3", "flat-on-3", SERVER_CPU, 5),
    Bar("A page of 100, backwards", "pages", "backwards", "redis-backwards", SERVER_CPU, 2.5),
    Bar("A long read of compressed deltas", "long-reads", "deltas", "", RATE, 1000),
    Bar("A long read of compressed prose", "long-reads", "prose", "", RATE, 1000),
    Bar("A long read of data that does not compress", "long-reads", "noise", BASELINE, WALL, 1.1),
    Bar("A page of `order=updated`, with ten times the streams", "lists", "updated-many", "updated-few", SERVER_CPU),
    Bar("Catching up on a stream, with ten times the links", "backlogs", "all-many", "all-few", SERVER_CPU),
    Bar("A list with 16 groups", "lists", "groups-16", "groups-1", SERVER_CPU),
    Bar("A change of a token, with 4,900 tokens and with 100", "tokens", "change-many", "change-few", SERVER_CPU),
]


def selection() -> dict[str, re.Pattern[str]]:
    """The cases that the bars need, with a pattern for their sides."""
    sides: dict[str, list[str]] = defaultdict(list)
    for bar in BARS:
        sides[bar.case] += [bar.side, bar.reference]
    return {case: re.compile(f"^({'|'.join(names)})$") for case, names in sides.items()}


def report(bars: list[Bar], medians: Medians) -> list[str]:
    """Prints a table, and returns the titles of the bars that are missed."""
    print()
    print_header("Work", "Figure", "As a multiple of", "Baseline", "Weir", "Bar")
    missed = []
    for bar in bars:
        values = [bar.value(medians, build) for build in (BASELINE, WEIR)]
        limit = f"at {'least' if bar.figure == RATE else 'most'} {number(bar.limit)}" if bar.limit else ""
        if bar.is_missed(values[-1]):
            missed.append(bar.title)
            limit += " (missed)"
        cells = ("not measured" if value is None else number(value) for value in values)
        print_row(bar.title, bar.figure, bar.reference, *cells, limit)
    return missed
