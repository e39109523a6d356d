"""Keeps a worker's leases, and reports its progress."""

import asyncio
import threading
import time
import traceback
from collections.abc import Callable

from .._bulk import in_requests
from .._errors import WeirError, is_transient
from .._messages import encode_json, utf8
from .._tasks import start_task
from .._threads import choose_threads
from .subscription import StreamReport, Subscription, TakenStream

# After a crash, about this much work is done again.
PROGRESS_INTERVAL_SECONDS = 1
# How long the end of a lease may wait for those of the other streams in a backlog.
GATHER_SECONDS = 0.5
# So several renewals can fail, each at another node, before a lease ends.
RENEWALS_PER_LEASE = 6
# Weir keeps no more of an error.
MAX_ERROR_CHARACTERS = 500


class Lease:
    """A handler's thread writes the progress into `report`, and only reads the rest."""

    def __init__(self, taken: TakenStream, valid_until: float) -> None:
        self.taken = taken
        self.report = StreamReport(path=taken["path"], epoch=taken["epoch"])
        # The lease time after the request was sent that has begun or renewed it.
        self.valid_until = valid_until
        self.reported_offset = taken["offset"]
        self.is_lost = False
        self._aborted: threading.Event | None = None

    def holds(self) -> bool:
        """Whether it certainly does. A process that was frozen learns it here, before its timers fire."""
        return not self.is_lost and time.monotonic() < self.valid_until

    def aborted(self) -> threading.Event:
        """Most handlers never ask for it."""
        self._aborted = self._aborted or choose_threads().new_event()
        self.abort_if_overdue()
        return self._aborted

    def abort_if_overdue(self) -> None:
        """Unless a handler has its event, an overdue lease can still be renewed, as Weir keeps it until another worker takes the stream."""
        if self._aborted and not self.holds():
            self.lose()

    def fail(self, error: BaseException) -> None:
        """Makes the next report say that the next step has failed."""
        text = "".join(traceback.format_exception_only(error)).strip()
        # Weir would refuse the whole report for half of a surrogate pair.
        self.report["error"] = utf8(text[:MAX_ERROR_CHARACTERS]).decode()

    def lose(self) -> None:
        self.is_lost = True
        if self._aborted:
            self._aborted.set()


class Leases:
    def __init__(self, subscription: Subscription, seconds: float, on_error: Callable[[Exception], None]) -> None:
        self._subscription = subscription
        self._seconds = seconds
        self._on_error = on_error
        self._all: set[Lease] = set()
        self._due: dict[Lease, None] = {}
        self._has_due = asyncio.Event()
        self._gathering: asyncio.TimerHandle | None = None
        # Set when those that are due now have been reported.
        self._reported = asyncio.Event()
        self._tasks = [start_task(self._renew()), start_task(self._send_due())]

    def add(self, taken: TakenStream, sent_at: float) -> Lease:
        lease = Lease(taken, sent_at + self._seconds)
        self._all.add(lease)
        return lease

    async def report(self, lease: Lease) -> None:
        """Reports on a stream, together with all others that are due by the time that the running request ends. Never raises."""
        self._make_due(lease)
        await self._reported.wait()

    async def end(self, lease: Lease, may_wait: bool) -> None:
        """One that seemed lost is reported too, as Weir takes its progress until another worker has the stream."""
        lease.report["done"] = True
        if may_wait:
            self._due[lease] = None
            self._gathering = self._gathering or asyncio.get_running_loop().call_later(
                GATHER_SECONDS, self._has_due.set
            )
            await self._reported.wait()
        else:
            await self.report(lease)
        self._all.discard(lease)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        for lease in self._all:
            lease.lose()

    def _make_due(self, lease: Lease) -> None:
        self._due[lease] = None
        self._has_due.set()

    async def _renew(self) -> None:
        interval = self._seconds / RENEWALS_PER_LEASE
        while True:
            await asyncio.sleep(min(PROGRESS_INTERVAL_SECONDS, interval))
            renew_before = time.monotonic() + self._seconds - interval
            for lease in self._all:
                lease.abort_if_overdue()
                has_progress = lease.report.get("offset", lease.reported_offset) != lease.reported_offset
                has_ended = lease.is_lost or "done" in lease.report
                if not has_ended and (has_progress or lease.valid_until < renew_before):
                    self._make_due(lease)

    async def _send_due(self) -> None:
        while await self._has_due.wait():
            self._has_due.clear()
            if self._gathering:
                self._gathering.cancel()
                self._gathering = None
            due, reported = self._due, self._reported
            self._due, self._reported = {}, asyncio.Event()
            # A handler's thread may change the original meanwhile.
            copies = [(lease, lease.report.copy()) for lease in due]
            entries = [(lease, report.get("offset"), encode_json(report)) for lease, report in copies]
            for request in in_requests(entries, lambda entry: len(entry[2])):
                await self._send(request)
            reported.set()

    async def _send(self, entries: list[tuple[Lease, str | None, bytes]]) -> None:
        """Each entry has the offset that is reported, and the whole report."""
        sent_at = time.monotonic()
        try:
            async with asyncio.timeout(self._seconds):
                lost = set(await self._subscription.report([report for _, _, report in entries]))
        except Exception as error:  # noqa: BLE001 (the worker must go on)
            self._on_error(error)
            if isinstance(error, WeirError) and not is_transient(error):
                for lease, _, _ in entries:
                    lease.lose()
            return
        for lease, offset, _ in entries:
            if lease.taken["path"] in lost:
                lease.lose()
            lease.valid_until = sent_at + self._seconds
            lease.reported_offset = offset or lease.reported_offset
