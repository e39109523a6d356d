"""Takes streams, gives each a turn, and gives it back."""

import asyncio
import math
import time
from functools import partial
from typing import Literal

from .._bulk import MAX_ITEMS
from .._connection import Connection, log
from .._credential import writer_loop
from .._errors import MISSING, WeirError, is_transient
from .._repeat import backoff
from .._tasks import is_being_cancelled, start_task
from .host import Host
from .leases import Lease, Leases
from .options import Job, StopEvent
from .places import Places
from .reads import Messages, Reads
from .subscription import Subscription, Taken
from .turn import Turn

# The longest wait of a take. A stop waits for its response, as an aborted take could lease streams to nobody.
WAIT_SECONDS = 1
# The wait of a worker that ends by itself.
SHORT_WAIT_SECONDS = 0.25
# After a stop, a take or a read gets this long.
STOP_GRACE_SECONDS = 5
# The application's event may belong to any thread, loop or process, so the worker can only ask it.
STOP_POLL_SECONDS = 0.1
# A stream that cannot be read just now goes back after this pause.
UNREADABLE_PAUSE_SECONDS = 0.5
# After these errors of a read, the stream is no longer what the take has said.
CHANGED = MISSING | {"incarnation-mismatch", "offset-gone", "offset-trimmed"}

# When a worker ends by itself: never, when no stream is ready for it, or when all messages are handled.
Until = Literal["stopped", "none-ready", "idle"]


class Worker:
    """Only `stop` and `is_stopping` may be used outside the background loop."""

    leases: Leases

    def __init__(self, connection: Connection, job: Job, until: Until, stop: StopEvent | None = None) -> None:
        self.job = job
        self.host = Host(job.loop)
        self.places = Places(job.concurrency)
        self._subscription = Subscription(connection, job)
        self._reads = Reads(self._subscription)
        self._until = until
        self._stop_event = stop
        self._was_stopped = False
        # The streams that are not yet handled and reported.
        self._tasks: set[asyncio.Task[None]] = set()
        # The latest of them for each path.
        self._latest: dict[str, tuple[Lease, asyncio.Task[None]]] = {}
        # How many of them are not yet handled.
        self._unfinished = 0
        self._may_have_room = asyncio.Event()
        self._error_calls: set[asyncio.Task[None]] = set()
        self._unreadable_logged_at = -math.inf

    @property
    def is_stopping(self) -> bool:
        return self._was_stopped or (self._stop_event is not None and self._stop_event.is_set())

    def stop(self) -> None:
        """Lets the running handlers finish, and begins no others. It takes no lock, so a signal handler may call it."""
        self._was_stopped = True

    async def run(self) -> None:
        """Returns when it has given all streams back. If it is cancelled, their leases run out instead."""
        if self.job.loop:
            writer_loop.set(self.job.loop)
        self.leases = Leases(self._subscription, self.job.lease_seconds, self._log_error)
        taking = start_task(self._take_streams())
        try:
            while not (taking.done() or self.is_stopping or self.host.is_gone):
                await asyncio.wait([taking], timeout=STOP_POLL_SECONDS)
            await self._wind_down(taking)
        finally:
            self.stop()
            for task in [taking, *self._tasks, *self._error_calls]:
                task.cancel()
            self._reads.abort()
            self.leases.close()
            self.host.close()
        if taking.done() and not taking.cancelled():
            taking.result()

    async def _wind_down(self, taking: asyncio.Task[None]) -> None:
        self.stop()
        self.places.dismiss_waiting()
        self._may_have_room.set()
        await asyncio.wait([taking, *self._tasks], timeout=STOP_GRACE_SECONDS)
        taking.cancel()
        self._reads.abort()
        while tasks := self._tasks | self._error_calls:
            await asyncio.wait(tasks)

    async def _take_streams(self) -> None:
        # Most of a lease must be left after the wait.
        wait = min(WAIT_SECONDS if self._until == "stopped" else SHORT_WAIT_SECONDS, self.job.lease_seconds / 4)
        # A webhook shows that it exists.
        exists = self._until == "none-ready"
        waits = False
        failures = 0
        while not self.is_stopping:
            # If reports are what is slow, more streams would only wait for them, until their leases end.
            if self._unfinished >= self.places.count or len(self._tasks) - self._unfinished > MAX_ITEMS:
                self._may_have_room.clear()
                await self._may_have_room.wait()
                continue
            try:
                if not exists:
                    await self._subscription.create()
                    exists = True
                # Only a take that does not wait sees every append, so a worker that ends by itself alternates.
                is_last_look = not waits and not self._tasks
                taken = await self._take(wait if waits else 0)
            except WeirError as error:
                if self.is_stopping:
                    return
                if error.type == "subscription-not-found":
                    # Somebody has deleted it, so that all messages are handled again.
                    exists = False
                elif is_transient(error):
                    self._log_error(error)
                else:
                    raise
                failures += 1
                await asyncio.sleep(backoff(failures))
                continue
            is_done = self._until == "none-ready" or (self._until == "idle" and taken["idle"])
            if is_done and is_last_look and not taken["streams"]:
                return
            waits = self._until == "stopped" or not (taken["streams"] or waits)
            failures = 0

    async def _take(self, wait_seconds: float) -> Taken:
        sent_at = time.monotonic()
        taken = await self._subscription.take(self.places.next_take(self._unfinished), wait_seconds)
        streams = taken["streams"]
        reads = [None] * len(streams) if self.is_stopping else self._reads.start(streams)
        for stream, read in zip(streams, reads, strict=True):
            self._unfinished += 1
            lease = self.leases.add(stream, sent_at)
            # After an outage, or a delete of the subscription, a stream can come back while its handler still runs here.
            earlier_lease, earlier = self._latest.get(stream["path"], (None, None))
            if earlier_lease:
                earlier_lease.lose()
            task = asyncio.create_task(self._process(lease, read, taken["fence"], earlier))
            self._latest[stream["path"]] = (lease, task)
            self._tasks.add(task)
            task.add_done_callback(partial(self._forget, stream["path"]))
        return taken

    def _forget(self, path: str, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if path in self._latest and self._latest[path][1] is task:
            del self._latest[path]
        self._may_have_room.set()

    async def _process(
        self, lease: Lease, read: asyncio.Future[Messages] | None, fence: str, earlier: asyncio.Task[None] | None
    ) -> None:
        if earlier:
            await asyncio.wait([earlier])
        stream = self._subscription.name_of(lease.taken)
        try:
            messages = await self._messages(read, stream) if read else None
            if messages and not self.is_stopping:
                await self.places.occupy(lambda: Turn(self, lease, stream, fence, messages).run())
        except BaseException as error:
            if is_being_cancelled() or isinstance(error, GeneratorExit):
                raise
            # The end of the application's loop cancels its handlers, which is no fault of their streams.
            if not lease.is_lost and not (self.is_stopping and isinstance(error, asyncio.CancelledError)):
                lease.fail(error)
                self._log_error(error, stream)
        self._unfinished -= 1
        self._may_have_room.set()
        await self.leases.end(lease, may_wait=self._unfinished >= self.places.count and not self.is_stopping)

    async def _messages(self, read: asyncio.Future[Messages], stream: str) -> Messages | None:
        """Raises if a failure is the stream's own. Otherwise Weir looks at the stream when it comes back, and the next take says more."""
        try:
            return await read
        except WeirError as error:
            if self.is_stopping:
                return None
            if error.type not in CHANGED and not is_transient(error):
                raise
            # An outage fails many reads at once.
            if error.type not in CHANGED and time.monotonic() > self._unreadable_logged_at + UNREADABLE_PAUSE_SECONDS:
                self._unreadable_logged_at = time.monotonic()
                self._log_error(error, stream)
        await asyncio.sleep(UNREADABLE_PAUSE_SECONDS)
        return None

    def _log_error(self, error: BaseException, stream: str | None = None) -> None:
        """Does not wait for `on_error`, which must not hold up a renewal."""
        task = asyncio.create_task(self._call_on_error(error, stream))
        self._error_calls.add(task)
        task.add_done_callback(self._error_calls.discard)

    async def _call_on_error(self, error: BaseException, stream: str | None) -> None:
        if on_error := self.job.on_error:
            try:
                return await self.host.call(partial(on_error.function, error, stream), on_error.is_async)
            except Exception as failure:  # noqa: BLE001 (it is logged)
                error = failure
        where = f" at {stream}" if stream else ""
        log.error("the worker %s has failed%s, and will try again", self.job.name, where, exc_info=error)
