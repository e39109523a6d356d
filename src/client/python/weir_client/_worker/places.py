"""Limits how many streams a worker handles at once, and says how many it should take."""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable

from .._bulk import MAX_ITEMS

# Beyond its free places, a worker takes the streams that it can handle in this time. So short turns need few requests.
LOOKAHEAD_SECONDS = 0.5
# It looks ahead by at most this many streams for each that it has handled since its last take.
LOOKAHEAD_GROWTH = 4
# After this time, a stream that has found no place goes back, and a stream makes room if no place is free.
TURN_SECONDS = 1


class Places:
    def __init__(self, count: int) -> None:
        self.count = count
        # The result of each says whether it has got a place.
        self._waiting: OrderedDict[asyncio.Future[bool], None] = OrderedDict()
        self._occupied = 0
        self._turns = 0
        self._turn_seconds = 0.0

    @property
    def are_full(self) -> bool:
        return self._occupied >= self.count

    async def occupy(self, turn: Callable[[], Awaitable[None]]) -> None:
        """Runs `turn` once a place is free. Returns without it if the stream should go to another worker instead."""
        if not self.are_full:
            self._occupied += 1
        elif not await self._wait():
            return
        began = time.monotonic()
        try:
            await turn()
        finally:
            self._turns += 1
            self._turn_seconds += time.monotonic() - began
            if self._waiting:
                self._tell(next(iter(self._waiting)), True)
            else:
                self._occupied -= 1

    def dismiss_waiting(self) -> None:
        for waiter in list(self._waiting):
            self._tell(waiter, False)

    def next_take(self, unfinished: int) -> int:
        """The size of the next take, if the worker still has `unfinished` streams."""
        growth = self.count * LOOKAHEAD_SECONDS / self._turn_seconds if self._turn_seconds else LOOKAHEAD_GROWTH
        lookahead = int(self._turns * min(growth, LOOKAHEAD_GROWTH))
        self._turns, self._turn_seconds = 0, 0.0
        return min(self.count - unfinished + lookahead, MAX_ITEMS)

    async def _wait(self) -> bool:
        waiter: asyncio.Future[bool] = asyncio.Future()
        self._waiting[waiter] = None
        timer = asyncio.get_running_loop().call_later(TURN_SECONDS, self._tell, waiter, False)
        try:
            return await waiter
        finally:
            timer.cancel()

    def _tell(self, waiter: asyncio.Future[bool], has_place: bool) -> None:
        self._waiting.pop(waiter, None)
        if not waiter.done():
            waiter.set_result(has_place)
