"""
Decides when the items of a client's writers leave, and which of them travel together.

They leave in rounds of requests, which wait for earlier ones (`_rounds`). So a lone message waits for nothing, and a busy node gets
fewer and fuller requests.
"""

import asyncio
import math
import random
import time
from collections import defaultdict, deque
from collections.abc import Coroutine, Iterator
from functools import partial

from . import _bulk as bulk
from ._connection import Connection
from ._delivery import Delivery
from ._errors import WeirError
from ._items import Item
from ._outbox import Outbox
from ._rounds import MAX_ROUND_SECONDS, Round, Rounds
from ._threads import call_soon, running_loop

# A larger batch goes as a single append, so that small ones do not wait for its upload.
MAX_ITEM_BYTES = 32 * 1024
# Idle writers are served together: keep-alives on any tick, and checks on every second one.
TICK_SECONDS = 0.2
TICKS_PER_CHECK = 2
# The pauses before repetitions end on multiples of this, so that their items travel together.
REPEAT_STEP_SECONDS = 0.05
# Without the bulk route, batches grow beyond this rate, so that the application keeps some CPU time. It bounds how many
# requests begin, not how many are open, because those of an unavailable group would take all places.
SINGLES_PER_SECOND = 300

# An outbox cuts its batch only when it has its turn. It may be in several queues, and is skipped if it has no item then.
Queue = deque[Outbox | Item]


class Sender:
    """It works in rounds, on a background loop. Other threads may only call `enlist` and `hurry`."""

    def __init__(self, connection: Connection, loop: asyncio.AbstractEventLoop, interval: float) -> None:
        """`interval` is the least time between two rounds."""
        self.loop = loop
        self._least_interval = interval
        self._connection = connection
        self._delivery = Delivery(connection, self._repeat)
        self._outboxes: list[Outbox] = []
        # These do not wait for the interval.
        self._urgent: Queue = deque()
        self._fresh: Queue = deque()
        self._checks: Queue = deque()
        self._repeats: Queue = deque()
        self._singles: Queue = deque()
        self._queues = [self._urgent, self._fresh, self._checks, self._repeats, self._singles]
        # Whether the sender will look at its queues, or at the urgent one, without being woken.
        self._is_awake = False
        self._is_hurried = False
        self._interval_began = -math.inf
        self._rounds = Rounds()
        self._last_round = Round(-math.inf)
        self._tasks: set[asyncio.Task[None]] = set()
        self._singles_allowed = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._ticker: asyncio.TimerHandle | None = None

    def add(self, outbox: Outbox) -> None:
        self._outboxes.append(outbox)
        if self._ticker is None:
            self._ticker = self.loop.call_later(TICK_SECONDS, self._tick, 1)

    def enlist(self, outbox: Outbox) -> None:
        """Gives the outbox a place in the next round. That wakes the sender's thread at most once per round."""
        self._fresh.append(outbox)
        if self._is_awake:
            return
        self._is_awake = True
        if loop := running_loop():
            # The other messages of this turn can join. If it blocks, the next tick finds the outbox.
            loop.call_soon(self._wake)
        else:
            self._wake()

    def hurry(self, outbox: Outbox) -> None:
        self._urgent.append(outbox)
        self._wake_once()

    async def stop(self) -> None:
        """Ends the keep-alives and checks that are still under way, once all writers have ended."""
        for outbox in self._outboxes:
            outbox.fail(WeirError("the client is disconnected"))
        self._outboxes.clear()
        for queue in self._queues:
            queue.clear()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _wake(self) -> None:
        call_soon(self.loop, self._advance)

    def _wake_once(self) -> None:
        if not self._is_hurried:
            self._is_hurried = True
            self._wake()

    def _tick(self, number: int) -> None:
        now = time.monotonic()
        self._outboxes = [outbox for outbox in self._outboxes if not outbox.has_ended()]
        enlisted = {entry for entry in self._fresh + self._urgent if isinstance(entry, Outbox)}
        for outbox in self._outboxes:
            # A call may have been interrupted before it could enlist the outbox.
            if outbox.needs_turn() and outbox not in enlisted:
                self._fresh.append(outbox)
            if outbox.plan_keep_alive(due_by=now + TICK_SECONDS):
                self._urgent.append(outbox)
            elif overdue := outbox.take_overdue_keep_alive(now):
                self._urgent.append(overdue)
            elif number % TICKS_PER_CHECK == 0 and outbox.plan_check(idle_since=now - TICK_SECONDS):
                self._checks.append(outbox)
        self._ticker = self.loop.call_later(TICK_SECONDS, self._tick, number + 1) if self._outboxes else None
        self._advance()

    def _repeat(self, item: Item, pause: float, is_single: bool) -> None:
        def enqueue() -> None:
            (self._singles if is_single else self._repeats).append(item)
            self._wake_once()

        if pause:
            steps = math.ceil((self.loop.time() + pause) / REPEAT_STEP_SECONDS)
            self.loop.call_at(steps * REPEAT_STEP_SECONDS, enqueue)
        else:
            enqueue()

    def _advance(self) -> None:
        """Begins a round if one is due, and sets the timer for the next."""
        # Other threads fill a queue before they read these flags, so either they wake the sender, or it sees their entry.
        self._is_awake = False
        self._is_hurried = False
        now = time.monotonic()
        if any(self._queues) and now >= self._next_round_at():
            self._begin_round(now)
        if now < self._rounds.free_at() or any(self._queues):
            self._is_awake = True
            self._advance_within(max(0, self._next_round_at() - time.monotonic()))

    def _advance_within(self, seconds: float) -> None:
        """A timer that is due earlier stays, as moving it for each round would cost more than a needless call."""
        due = self.loop.time() + seconds
        if self._timer and self._timer.when() <= due:
            return
        if self._timer:
            self._timer.cancel()
        self._timer = self.loop.call_at(due, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._advance()

    def _interval(self) -> float:
        return max(self._least_interval, self._connection.slowdown.seconds())

    def _next_round_at(self) -> float:
        free_at = self._rounds.free_at()
        if self._urgent or self._repeats or self._singles or not (self._fresh or self._checks):
            return free_at
        return max(free_at, self._interval_began + self._interval())

    def _begin_round(self, now: float) -> None:
        """Before the interval is over, a bulk request takes only what cannot wait."""
        interval = self._interval()
        is_full = now >= self._interval_began + interval and bool(self._fresh or self._checks)
        # A round that is late does not catch up, so the rate falls when the process is short of CPU time.
        burst = SINGLES_PER_SECOND * max(MAX_ROUND_SECONDS, interval)
        earned = SINGLES_PER_SECOND * (now - self._last_round.began)
        self._singles_allowed = min(self._singles_allowed + earned, burst)
        round_ = self._last_round = Round(now)
        if is_full:
            self._interval_began = now
        if self._connection.may_share and self._delivery.routes[self._connection.nodes.current].works:
            first_attempts = [self._urgent, self._fresh, self._checks] if is_full else [self._urgent]
            self._send_together(first_attempts, now, round_)
            # Behind a proxy that buffers responses, they would hold up the fresh items.
            self._send_together([self._repeats], now, None)
            self._send_singly([self._singles], round_)
        else:
            self._send_singly(self._queues, round_)
        if round_.requests:
            self._rounds.begin(round_)

    def _send_together(self, queues: list[Queue], now: float, round_: Round | None) -> None:
        """The bulk requests become part of the round."""
        by_node_and_token = defaultdict(list)
        for queue in queues:
            for item in drain(queue, now):
                node = self._connection.nodes.choose(item.outbox.detour)
                if len(item.body) > MAX_ITEM_BYTES:
                    self._start(self._send_single(item), [item])
                elif self._delivery.routes[node].works:
                    by_node_and_token[node, item.outbox.connection.credential().identity].append(item)
                else:
                    self._singles.append(item)
        for (node, _), small in by_node_and_token.items():
            for items, call in bulk.pack(small):
                self._start(self._delivery.send_bulk(node, items, call), items, round_)
                if round_ and any(item.kind != "check" for item in items):
                    round_.has_written = True

    def _send_singly(self, queues: list[Queue], round_: Round) -> None:
        """Any round may have one request, so the rate does not limit a writer that flushes after each message."""
        while any(queues) and (self._singles_allowed >= 1 or not round_.requests):
            # No queue can starve the others, be it that of an unavailable group or that of idle writers.
            if item := next(drain(random.choice(queues), round_.began), None):
                self._singles_allowed = max(self._singles_allowed - 1, 0)
                self._start(self._send_single(item), [item], round_)

    async def _send_single(self, item: Item) -> None:
        node = self._connection.nodes.choose(item.outbox.detour)
        # Only a success shows that a probe is worth it. So an outage does not lengthen the pause between probes.
        if await self._delivery.send_single(node, item) and self._delivery.routes[node].begin_probe():
            self._start(self._delivery.probe(node, item), [])

    def _start(self, request: Coroutine[None, None, None], items: list[Item], round_: Round | None = None) -> None:
        # The current context is that of whoever woke the sender. A probe inherits that of its single request.
        context = items[0].outbox.context.copy() if items else None
        task = self.loop.create_task(request, context=context)
        self._tasks.add(task)
        if round_:
            round_.requests.add(task)
        task.add_done_callback(partial(self._finish, items, round_))

    def _finish(self, items: list[Item], round_: Round | None, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if error := asyncio.CancelledError() if task.cancelled() else task.exception():
            if not isinstance(error, Exception):
                error = WeirError(f"the request was interrupted: {error!r}", is_outcome_unknown=True)
            for item in items:
                item.outbox.fail(error)
        if round_:
            round_.requests.remove(task)
            if not round_.requests:
                self._rounds.end(round_, time.monotonic())
                self._advance()


def drain(queue: Queue, now: float) -> Iterator[Item]:
    while queue:
        entry = queue.popleft()
        if isinstance(entry, Outbox):
            if item := entry.take(now):
                yield item
        elif entry.outbox.awaits(entry):
            yield entry
