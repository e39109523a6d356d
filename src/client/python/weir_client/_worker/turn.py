"""Passes what one lease of a stream brings to the application: the missed messages, each message, the close and the delete."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Iterator
from typing import Literal, NamedTuple, Protocol

from .._producer import LeasedFence
from .host import Host
from .leases import Lease, Leases
from .options import Callback, Delivery, Job
from .places import TURN_SECONDS, Places
from .reads import Messages

# A lease has this many epochs for its writes. No step begins with less than half of them.
EPOCHS_PER_LEASE = 1000
# The other tasks of the application's loop get a turn this often, also if the handler never waits.
BLOCKING_SECONDS = 0.05


class Crew(Protocol):
    """What the turns of one worker share."""

    job: Job
    host: Host
    leases: Leases
    places: Places

    @property
    def is_stopping(self) -> bool: ...


class Step(NamedTuple):
    kind: Literal["missed", "message", "closed", "deleted"]
    callback: Callback | None
    offset: str
    # Those before the delivery.
    arguments: tuple[object, ...] = ()


def steps_of(job: Job, lease: Lease, read: Messages) -> Iterator[Step]:
    offset = lease.taken["offset"]
    if lease.taken.get("missed"):
        yield Step("missed", job.on_missed, offset)
    for message, offset in zip(read.messages, read.offsets, strict=True):
        yield Step("message", job.handler, offset, (message,))
    if read.is_closed:
        yield Step("closed", job.on_close, offset)
    if lease.taken.get("deleted"):
        yield Step("deleted", job.on_delete, offset)


class Turn:
    """It runs in one place at a time: on the background loop, in a thread, or on the application's loop."""

    def __init__(self, crew: Crew, lease: Lease, stream: str, fence_prefix: str, read: Messages) -> None:
        self._crew = crew
        self._lease = lease
        self._stream = stream
        self._fence = LeasedFence(f"{fence_prefix}/{stream}", self._next_epoch, stream, lease.taken.get("incarnation"))
        self._began = time.monotonic()
        self._steps = steps_of(crew.job, lease, read)
        self._next = next(self._steps, None)
        self._is_first = True
        self._needs_report = False
        self._epochs = 0

    async def run(self) -> None:
        """Raises the application's error. The lease's report has the progress until then."""
        while (step := self._next) and not self._is_over():
            if self._needs_report or not self._lease.holds():
                await self._crew.leases.report(self._lease)
                self._needs_report = False
                if not self._lease.holds():
                    return
            elif not step.callback:
                self._complete(step)
            elif step.callback.is_async:
                await self._crew.host.call(self._run_async_steps, is_async=True)
            else:
                await self._crew.host.call(self._run_plain_steps, is_async=False)

    def _run_plain_steps(self) -> Awaitable[None] | None:
        while step := self._ready_step(is_async=False):
            result = self._call(step)
            if result is not None and inspect.isawaitable(result):
                return self._complete_after(step, result)
            self._complete(step, result)
        return None

    async def _run_async_steps(self) -> None:
        paused_at = time.monotonic()
        while step := self._ready_step(is_async=True):
            await self._complete_after(step, self._call(step))
            if time.monotonic() > paused_at + BLOCKING_SECONDS:
                await asyncio.sleep(0)
                paused_at = time.monotonic()

    def _ready_step(self, is_async: bool) -> Step | None:
        """The next step, unless that needs the background loop first, or another kind of function."""
        step = self._next
        if not step or self._needs_report or self._is_over() or not self._lease.holds():
            return None
        return step if not step.callback or step.callback.is_async == is_async else None

    def _is_over(self) -> bool:
        if self._crew.is_stopping or self._lease.is_lost:
            return True
        if self._is_first:
            return False
        # A new lease also ends the reports after each step.
        should_make_room = self._crew.places.are_full or self._lease.taken["attempt"] > 1
        is_long = time.monotonic() > self._began + TURN_SECONDS
        return self._epochs > EPOCHS_PER_LEASE // 2 or (should_make_room and is_long)

    def _call(self, step: Step) -> object:
        if not step.callback:
            return None
        incarnation = self._lease.taken.get("incarnation")
        key = f"{self._crew.job.name}/{self._stream}@{step.offset}"
        if step.kind != "message":
            # Two streams of one name may end at the same offset. The incarnation's second part tells them apart, and outlasts a restore.
            key += f"/{step.kind}/{(incarnation or '').split('.')[-1]}"
        delivery = Delivery(
            stream=self._stream,
            incarnation=incarnation,
            offset=step.offset,
            attempt=self._lease.taken["attempt"] if self._is_first else 1,
            key=key,
            fence=self._fence,
            _aborted=self._lease.aborted,
        )
        return step.callback.function(*step.arguments, delivery)

    async def _complete_after(self, step: Step, result: object) -> None:
        # A handler may return a coroutine that it has forgotten to await.
        while result is not None and inspect.isawaitable(result):
            result = await result
        self._complete(step, result)

    def _complete(self, step: Step, result: object = None) -> None:
        if result is not None and (inspect.isgenerator(result) or inspect.isasyncgen(result)):
            raise TypeError("a handler cannot be a generator, as its body would never run")
        report = self._lease.report
        report["offset"] = step.offset
        if step.kind == "closed" or step.kind == "deleted":
            report[step.kind] = True
        self._is_first = False
        # If a message is what ends the process, an operator must find the cursor right before it.
        self._needs_report = self._lease.taken["attempt"] > 1
        self._next = next(self._steps, None)

    def _next_epoch(self) -> int:
        if self._epochs >= EPOCHS_PER_LEASE:
            raise ValueError(f"a handler can use its fence at most {EPOCHS_PER_LEASE // 2} times for one message")
        self._epochs += 1
        return self._lease.taken["epoch"] + self._epochs - 1
