"""
Decides how many rounds of requests may be under way at once.

A round that waits for the previous one is fuller, which saves CPU time on both sides. That is worth it while rounds are short, or
while the nodes are busy. But where a round is spent waiting for disks and links, a message would only wait twice as long.
"""

import asyncio
import math
from dataclasses import dataclass, field

# A round counts as ended after this time, so that a slow group does not hold up the streams of the others.
MAX_ROUND_SECONDS = 0.025
# With a shorter round, waiting for it costs less than a further request.
MIN_OVERLAPPED_SECONDS = 0.0015
MAX_ROUNDS = 4
# All rounds may overlap until they take this many times as long as the shortest. The rest is spent in queues, which more requests
# lengthen.
TOLERATED_SLOWDOWN = 2
# The shortest round is that of the current period and the one before.
PERIOD_SECONDS = 30


@dataclass(eq=False)
class Round:
    began: float
    # Those that are under way, and hold later rounds back.
    requests: set[asyncio.Task[None]] = field(default_factory=set)
    # Only such a round has waited for the disks.
    has_written: bool = False


class Rounds:
    def __init__(self) -> None:
        # The oldest comes first.
        self._open: list[Round] = []
        self._usual = 0.0
        self._shortest = math.inf
        self._earlier_shortest = math.inf
        self._period_began = -math.inf

    def free_at(self) -> float:
        """When the next round may begin, unless one ends before."""
        allowed = self._allowed()
        return self._open[-allowed].began + MAX_ROUND_SECONDS if len(self._open) >= allowed else -math.inf

    def begin(self, round_: Round) -> None:
        self._open = [other for other in self._open if other.began + MAX_ROUND_SECONDS > round_.began]
        self._open.append(round_)

    def end(self, round_: Round, now: float) -> None:
        self._open = [other for other in self._open if other is not round_]
        if round_.has_written:
            self._record(now - round_.began, now)

    def _record(self, seconds: float, now: float) -> None:
        if now >= self._period_began + PERIOD_SECONDS:
            self._period_began = now
            self._earlier_shortest = self._shortest
            self._shortest = math.inf
        self._shortest = min(self._shortest, seconds)
        self._usual += (seconds - self._usual) / 8

    def _allowed(self) -> int:
        shortest = min(self._shortest, self._earlier_shortest)
        # Rounds that always outlast their limit overlap anyway.
        if not MIN_OVERLAPPED_SECONDS <= shortest < MAX_ROUND_SECONDS:
            return 1
        slowdown = max(1, self._usual / (shortest * TOLERATED_SLOWDOWN))
        return max(1, math.floor(MAX_ROUNDS / slowdown))
