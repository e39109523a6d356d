"""A writer's queue, which the application fills in its thread, and the sender empties in another."""

import asyncio
import atexit
import contextvars
import math
import os
import weakref
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Literal

from ._connection import Connection, log, warn_once
from ._errors import MISSING, WeirError, closed_error, is_transient
from ._items import Item, Producer
from ._messages import Encoder, join
from ._nodes import Detour
from ._runner import is_background
from ._streams import post, tail_of
from ._threads import call_soon

if TYPE_CHECKING:
    from ._sender import Sender

# A batch ends at this size. A larger message is sent alone.
BATCH_BYTES = 256 * 1024
# `ready` waits while so much is queued.
READY_BYTES = 4 * BATCH_BYTES
# After these errors, the stream has ended, or belongs to another writer.
LOST_STREAM = MISSING | {"stream-closed", "incarnation-mismatch", "offset-mismatch", "producer-fenced"}
LEFT_OPEN = (
    "a writer has failed without closing its stream, whose readers keep waiting: create it with writer_timeout_seconds"
)

# Those of the application's loops, which may stop without cancelling their tasks. A `Weir` flushes its own at the exit.
# The callbacks of a `WeakSet` run Python code, where the exception of a signal handler would be ignored.
_checked_at_exit: set[weakref.ref["Outbox"]] = set()


@atexit.register
def _log_losses() -> None:
    for reference in _checked_at_exit.copy():
        if outbox := reference():
            outbox._log_loss()


@dataclass(slots=True)
class Entry:
    """A message, or the close."""

    body: bytes = b""
    # A running total of bytes, so that the queue's size follows from its first and last entries.
    end: int = 0
    is_stored: bool = False


NO_ENTRY = Entry(is_stored=True)


def resolve(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class Outbox:
    """
    The sender refers only to this, so that a writer that is dropped can be collected. It has one item in flight.

    A signal handler may raise anywhere on the application's side. So each call there takes effect in one operation: it adds
    an entry to the queue, or sets the end. What remains to be stored follows from these two. There is no lock,
    which such an exception could leave held.
    """

    def __init__(self, sender: "Sender", connection: Connection, producer: Producer, error_message: object) -> None:
        # It has the token of the call that opens the writer.
        self.connection = connection
        self.producer = producer
        self._encoder = Encoder(producer.format)
        self._error_body: bytes | None = None
        if error_message is not None:
            self.set_abort_message(error_message)
        self._refusal_body = self._error_body
        # The request that stores the error message after a refusal.
        self._farewell: Future[None] | None = None
        self.failure: Exception | None = None
        # All its items share it, so that they go to a node that reaches its group.
        self.detour = Detour()
        # That of the call that opens the writer. A token function may look up its user there.
        self.context = contextvars.copy_context()
        self._sender = sender
        self._process = os.getpid()
        # A message stays here until it is stored.
        self._queue: deque[Entry] = deque()
        self._close = Entry()
        # Until this is stored, batches do not wait for the interval.
        self._awaited = NO_ENTRY
        self._end: Literal["close", "release"] | None = None
        self._in_flight: Item | None = None
        # An idle check does not make it busy: any other item replaces that, as it may be slow or repeated.
        self._is_busy = False
        # Most of the writer timeout may have passed already.
        self._keep_alive_at = 0 if producer.keep_alive_seconds < math.inf else math.inf
        self._idle_item: Literal["keep-alive", "check"] | None = None
        # The latest keep-alive that was sent beside the item in flight.
        self._overdue: Item | None = None
        self._sent_at = 0.0
        self._waiters: dict[asyncio.Future[None], Callable[[], bool]] = {}
        self._watchers: list[Callable[[], object]] = []
        self._is_dropped = False
        self._is_aborted = False
        self._is_released_by_user = False
        self._has_raised = False
        self._has_logged = False

    # The application's side.

    def set_abort_message(self, message: object) -> None:
        """It is encoded now, as a message that does not suit the stream would otherwise show only after the first error."""
        encoder = Encoder(self.producer.format)
        self._error_body = encoder.encode(message) + encoder.finish()

    def append(self, message: object) -> None:
        self._check()
        self.append_unchecked(message)

    def append_unchecked(self, message: object) -> None:
        """For a caller that has checked the process, which takes a system call, and `has_room`."""
        self._enqueue(self._encoder.encode(message))

    def append_encoded(self, encoded: bytes) -> None:
        self._check()
        self._enqueue(encoded)

    def _enqueue(self, encoded: bytes, is_error: bool = False) -> None:
        entry = Entry(encoded, self._newest().end + len(encoded))
        # No call may come between this check and the append: threads switch at calls, and a close could miss the entry.
        if self._end or (self._is_aborted and not is_error):
            raise ValueError(f"the writer of {self.producer.name} has ended")
        if not encoded:
            return
        self._queue.append(entry)
        if len(self._queue) == 1:
            self._sender.enlist(self)

    def has_room(self) -> bool:
        """Whether it is running, and little is queued. It neither raises nor checks the process."""
        return self.failure is None and self._end is None and self._queued_bytes() < READY_BYTES

    def is_ready(self) -> bool:
        self._check()
        return self._queued_bytes() < READY_BYTES

    async def ready(self) -> None:
        if not self.is_ready():
            self._sender.hurry(self)
            await self._until(lambda: self._queued_bytes() < READY_BYTES)
            self._check()

    async def flush(self) -> None:
        self._check_process()
        if self.failure or not await self._store_queued():
            await self.await_farewell()
            self._check()

    async def _store_queued(self) -> bool:
        """Returns false if the writer fails before the last entry so far is stored."""
        last = self._close if self._end == "close" else self._newest()
        if last.is_stored:
            return True
        self._awaited = last
        self._sender.hurry(self)
        await self._until(lambda: last.is_stored)
        return last.is_stored

    async def _store_all(self) -> None:
        while self._has_work() and not self.failure:
            await self._store_queued()

    async def close(self) -> None:
        if self._end == "release":
            raise ValueError(f"the writer of {self.producer.name} was released")
        if self._is_aborted:
            raise ValueError(f"the writer of {self.producer.name} has ended with its error message")
        self._set_end("close")
        await self.flush()

    async def release(self) -> None:
        self._is_released_by_user = True
        self._set_end("release")
        await self.flush()

    async def abort(self) -> None:
        """Ends a writer that the application has not ended. Its `with` block then fails, as that was meant to close the stream."""
        self.begin_abort()
        await self.flush()

    def begin_abort(self) -> None:
        """Without a last message, readers would take a closed stream for a complete one."""
        self._check_process()
        if self._error_body is None or self._end or self.failure:
            self._set_end("release")
            return
        self._is_aborted = True
        self._enqueue(self._encoder.finish() + self._error_body, is_error=True)
        self._set_end("close")
        self._sender.hurry(self)

    def abort_soon(self) -> None:
        """Does not wait, so the garbage collector can call it in any thread."""
        self._is_dropped = True
        if self._process != os.getpid():
            return
        if self.has_ended() or not call_soon(self._sender.loop, self.begin_abort):
            self._log_loss()

    async def end_block(self, error: BaseException | None) -> None:
        await self.await_farewell()
        if error is None:
            await (self.release() if self._is_released_by_user else self.close())
        elif not self.is_settled():
            try:
                await self._end_after_error()
            except WeirError as failure:
                # The block's own exception goes first, unless it could end the program as a success.
                if isinstance(error, SystemExit):
                    raise
                log.error("the writer of %s has failed: %s", self.producer.name, failure)
                # A generator's caller sees neither exception, so the client's end raises this one.
                self._has_raised = not isinstance(error, GeneratorExit)

    async def _end_after_error(self) -> None:
        if self._error_body is None and not self._end:
            self._warn_if_left_open()
        await self.abort()

    def _warn_if_left_open(self) -> None:
        if not self.producer.has_writer_timeout:
            warn_once(LEFT_OPEN)

    def end_with_loop(self) -> None:
        """The sender outlives the application's loop. A loop that ends cancels its tasks, so a task can notice that."""

        async def flush_when_cancelled() -> None:
            try:
                await self._until(self.has_ended)
            except asyncio.CancelledError:
                if self._process == os.getpid():
                    # Other tasks may still append while they are cancelled.
                    await self._store_all()
                    if self._error_body is not None:
                        await asyncio.sleep(0)
                        self.begin_abort()
                        await self._store_all()
                    self._log_loss()
                raise

        def on_done(_: object) -> None:
            if self._process == os.getpid() and not self.has_ended():
                self._log_loss()
                self.fail(WeirError(f"the writer of {self.producer.name} was cancelled", is_outcome_unknown=True))

        if not is_background(asyncio.get_running_loop()):
            _checked_at_exit.add(weakref.ref(self, _checked_at_exit.discard))
        asyncio.create_task(flush_when_cancelled()).add_done_callback(on_done)

    async def await_farewell(self) -> None:
        """A call raises the writer's error only after this, as its caller may exit."""
        if self._farewell and self._process == os.getpid():
            await asyncio.wait([asyncio.shield(asyncio.wrap_future(self._farewell))])

    def watch(self, on_failure: Callable[[], object]) -> None:
        """Turns on the checks while the writer is idle. `on_failure` may be called in any thread."""
        self._watchers.append(on_failure)
        if self.failure:
            on_failure()

    def has_ended(self) -> bool:
        return self.failure is not None or (self._end is not None and not self._has_work())

    def is_settled(self) -> bool:
        """Whether it has ended, and nothing is lost that its user does not know of."""
        if self._process != os.getpid():
            return True
        return self.has_ended() and (self._has_raised or not self._has_work())

    def _has_work(self) -> bool:
        return bool(self._queue) or (self._end == "close" and not self._close.is_stored)

    def _newest(self) -> Entry:
        try:
            return self._queue[-1]
        except IndexError:
            return NO_ENTRY

    def _queued_bytes(self) -> int:
        try:
            first = self._queue[0]
            return self._queue[-1].end - first.end + len(first.body)
        except IndexError:
            return 0

    def _check(self) -> None:
        self._check_process()
        if self.failure:
            self._has_raised = True
            raise self.failure

    def _check_process(self) -> None:
        if self._process != os.getpid():
            raise ValueError(f"the writer of {self.producer.name} belongs to the parent process")

    def _set_end(self, end: Literal["close", "release"]) -> None:
        self._check_process()
        if not self._end and (half := self._encoder.finish()):
            self._enqueue(half)
        self._end = self._end or end
        self._wake_waiters()

    async def _until(self, condition: Callable[[], bool]) -> None:
        """Also returns when the writer fails."""
        future = asyncio.get_running_loop().create_future()
        try:
            # In this order, either the sender sees the waiter, or the waiter sees the change.
            self._waiters[future] = condition
            if not self.failure and not condition():
                await future
        finally:
            self._waiters.pop(future, None)

    def _wake_waiters(self) -> None:
        for future, condition in self._waiters.copy().items():
            if self.failure or condition():
                call_soon(future.get_loop(), partial(resolve, future))
                self._waiters.pop(future, None)

    def _log_loss(self) -> None:
        """For when no call is left that could raise."""
        if self._process == os.getpid() and self._has_work() and not self._has_raised and not self._has_logged:
            reason = self.failure or "flush or close it first"
            log.error("the writer of %s has unsent messages: %s", self.producer.name, reason)
            self._has_logged = True

    # The sender's side.

    def needs_turn(self) -> bool:
        return not self._is_busy and self._has_work()

    def plan_keep_alive(self, due_by: float) -> bool:
        """Returns whether it has become due."""
        if self._keep_alive_at > due_by or self._is_busy or self._idle_item == "keep-alive":
            return False
        self._idle_item = "keep-alive"
        return True

    def take_overdue_keep_alive(self, now: float) -> Item | None:
        """One that does not wait for the item in flight. If Weir only delays or refuses that, it would add to the load."""
        if not (self._is_busy and self._in_flight and self._in_flight.has_timed_out):
            return None
        if now < max(self._keep_alive_at, self._sent_at + self.producer.overdue_seconds):
            return None
        self._sent_at = now
        self._overdue = Item(self, "keep-alive", now)
        return self._overdue

    def plan_check(self, idle_since: float) -> bool:
        """Returns whether it has become due."""
        if not self._watchers or self._sent_at > idle_since or self._in_flight or self._idle_item:
            return False
        self._idle_item = "check"
        return True

    def take(self, now: float) -> Item | None:
        """The next item, if there is one. It is in flight until `accept` or `reject`, or until it is replaced."""
        if self._is_busy or self.has_ended():
            return None
        if self._has_work():
            item = self._cut_batch(now)
        elif self._idle_item:
            item = Item(self, self._idle_item, now)
        else:
            return None
        # A failure in another thread empties the entries, so the batch may lack messages.
        if self.failure:
            return None
        self._in_flight = item
        self._is_busy = item.kind != "check"
        self._idle_item = None
        self._sent_at = now
        return item

    def awaits(self, item: Item) -> bool:
        return (item is self._in_flight or item is self._overdue) and not self.has_ended()

    def _cut_batch(self, now: float) -> Item:
        batch: list[bytes] = []
        size = 0
        for entry in self._queue.copy():
            size += len(entry.body)
            if batch and size > BATCH_BYTES:
                break
            batch.append(entry.body)
        closes = self._end == "close" and len(batch) == len(self._queue)
        return Item(self, "batch", now, join(self.producer.format, batch), len(batch), closes)

    def accept(self, item: Item, status: int, headers: Mapping[str, str]) -> None:
        """Takes the successful response to an item."""
        if item.kind != "check":
            self._keep_alive_at = max(self._keep_alive_at, item.began + self.producer.keep_alive_seconds)
        if item is not self._in_flight:
            return
        try:
            if item.kind == "batch":
                self.producer.acknowledge(item, status, headers)
            elif item.kind == "check":
                self._require_open(headers)
        except WeirError as error:
            self.fail(error)
            return
        self._go_on(item)

    def _require_open(self, headers: Mapping[str, str]) -> None:
        if "stream-closed" in headers:
            raise closed_error(self.producer.name, "weir-abandoned" in headers)
        # It raises for a response that is not Weir's.
        tail_of(headers)

    def reject(self, item: Item, error: WeirError) -> None:
        """Takes the error of the item in flight, which is not repeated any more."""
        if item is not self._in_flight:
            return
        if error.abandoned:
            self.fail(closed_error(self.producer.name, True, error))
        elif item.kind != "batch" and is_transient(error):
            self._go_on(item)
        else:
            self._close_after(error)
            self.fail(error)

    def _close_after(self, error: WeirError) -> None:
        """Tells the readers if Weir has refused a batch for what it is, for example for its size."""
        body = self._refusal_body
        if body is None or self._is_released_by_user or is_transient(error) or error.type in LOST_STREAM:
            return

        async def close() -> None:
            producer = self.producer
            last = join(producer.format, [body])
            try:
                await post(self.connection, producer.name, last, producer.close_options(), producer.close_headers())
            except WeirError:
                # The first error is the one to report.
                self._warn_if_left_open()

        self._farewell = asyncio.run_coroutine_threadsafe(close(), self._sender.loop)

    def _go_on(self, item: Item) -> None:
        """Ends the item in flight, whose entries are stored if it has any."""
        self._in_flight = None
        self._overdue = None
        self._is_busy = False
        for _ in range(item.messages):
            entry = self._queue.popleft()
            entry.is_stored = True
            entry.body = b""
        self._close.is_stored |= item.closes
        self._wake_waiters()
        if not self._awaited.is_stored or self._queued_bytes() >= BATCH_BYTES:
            self._sender.hurry(self)
        elif self._has_work():
            self._sender.enlist(self)

    def fail(self, error: Exception) -> None:
        if self.has_ended():
            return
        self.failure = error
        # The entries stay, as they show that something is lost.
        for entry in self._queue.copy():
            entry.body = b""
        # A waiter may exit the process as soon as it is woken.
        if self._is_dropped:
            self._log_loss()
        for on_failure in self._watchers:
            on_failure()
        self._wake_waiters()
