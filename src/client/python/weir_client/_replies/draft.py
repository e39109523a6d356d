"""Writes one reply, from its claim to `on_end`. Each message goes to Weir, and to the page that has asked if that reads from memory."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextvars import Context, copy_context
from dataclasses import dataclass, replace
from functools import partial

from .._connection import log
from .._errors import MISSING, WeirError, closed_error, is_transient
from .._messages import encode_json, join
from .._streams import Batch, append
from .._tasks import start_task, wait_despite_cancellation
from .._threads import call_soon, running_loop
from .._writer import AsyncWriter
from .backend import GRACE_SECONDS, Backend, OnError, call, report
from .claim import ClaimOptions, EarlyEnd, claim, claim_quickly, withdraw
from .format import EndState, Format, View, batch_of
from .model import RunningModel
from .relay import Relay
from .response import Response
from .stop import until_marked
from .stored import follow_reply, read_claimed, until_closed


@dataclass(frozen=True, kw_only=True)
class Outcome:
    """A reply as its writer has it in the end."""

    batch: Batch
    state: EndState
    is_stored: bool


@dataclass(frozen=True, kw_only=True)
class DraftOptions(ClaimOptions):
    on_unstored: Callable[[WeirError], object] | None = None
    # Gets all messages of the reply, once it has ended.
    on_end: Callable[[Batch], object] | None = None
    # Is called once for each reply that has started, whatever Weir does.
    on_finish: Callable[[Outcome], object] | None = None
    on_error: OnError | None = None


class Draft:
    """After `claim`, its user must call `start` or `withdraw`."""

    def __init__(self, backend: Backend, format: Format, options: DraftOptions) -> None:
        self.backend = backend
        self.options = options
        self.name = options.name
        # Set when the reply has ended, and its callbacks have returned.
        self.done = asyncio.Event()
        self.is_unstored = False
        self._format = format
        self._aborted = asyncio.Event()
        # The JSON of all messages, if a callback needs it.
        self._kept = [encode_json(format.claim)] if options.on_end or options.on_finish else []
        # Absent if the reply is not stored, or has ended before its claim.
        self._writer: AsyncWriter | None = None
        self._page: Relay | None = None
        # Why the model was aborted, unless that was a failure of the writer.
        self._early_end: EarlyEnd | None = None
        # How the model has ended, once it has.
        self._model_end: EndState | None = None
        # How the reply ends if its task is cancelled now. Absent while that depends on a request to Weir.
        self._known_end: EndState | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        # The context of the reply's task, once that has started.
        self._context: Context | None = None
        self._has_run = False
        self._on_finish_task: asyncio.Task[None] | None = None
        self._mark_watch: asyncio.Task[None] | None = None

    @property
    def aborted(self) -> asyncio.Event:
        """Set when the model should end: the reply is stopped or interrupted, or cannot be stored."""
        # The loop may have had no turn since the failure.
        if self._writer and self._writer._outbox.failure:
            self._aborted.set()
        return self._aborted

    def is_aborted(self) -> bool:
        """As `aborted`, for any thread."""
        return self._aborted.is_set() or bool(self._writer and self._writer._outbox.failure)

    def is_full(self) -> bool:
        """Whether the model should wait for `ready`."""
        if self._writer:
            return not self._writer._outbox.is_ready()
        return bool(self._page and self._page.is_full())

    @property
    def incarnation(self) -> str | None:
        return self._writer.position.incarnation if self._writer else None

    async def claim(self) -> None:
        """Raises if the name is taken."""
        self._loop = asyncio.get_running_loop()
        self.backend.drafts.add(self)
        try:
            await self._claim()
        except BaseException:
            self._finish()
            raise

    def append(self, message: object) -> None:
        if self._early_end:
            raise closed_error(self.options.name, abandoned=False)
        encoded = encode_json(message)
        if self._writer:
            self._writer._outbox.append_encoded(encoded)
        if self._kept:
            self._kept.append(encoded)
        if self._page:
            self._page.show(message)

    async def ready(self) -> None:
        """Only a reply that is not stored waits for its page."""
        if sink := self._writer or self._page:
            await sink.ready()

    def open_page(self, view: View) -> Relay:
        """The page that has asked. Open it before the model begins, and `respond` to it after."""
        name = self.options.name
        follow = partial(follow_reply, self.backend.connection, name, self.incarnation) if self._writer else None
        # A page that leaves stops an unstored reply, which it could not resume.
        on_leave = self.stop if self.is_unstored else None
        page = Relay(view, self.backend, self.options.on_error, follow=follow, work=self.done.wait, on_leave=on_leave)
        if self.options.instant or not self._writer:
            self._page = page
            page.show(self._format.claim)
        return page

    async def respond(self, page: Relay) -> Response:
        if page is not self._page:
            page.read_stored()
        return await page.response()

    def start(self, model: RunningModel | None) -> asyncio.Task[None]:
        """Ends the reply after its model. The task passes all errors to `on_error`."""
        self._context = copy_context()
        self._known_end = self._early_end or "interrupted"
        task = start_task(self._run(model), self.backend)
        task.add_done_callback(partial(self._on_done, model))
        return task

    async def withdraw(self) -> None:
        """Frees the name of a reply whose model has not begun."""
        try:
            if self._writer:
                await withdraw(self.backend, self.options.name, self._writer)
        finally:
            self._finish()

    def interrupt(self) -> None:
        self._end_early("interrupted")

    def stop(self) -> None:
        """The client may be in use on several loops."""
        if self._loop is None or self._loop is running_loop():
            self._end_early("stopped")
        else:
            call_soon(self._loop, self.stop)

    async def stop_waiting(self) -> None:
        """Calls `on_finish` without waiting for Weir any longer, and then waits for the end."""
        await self._call_on_finish(self._model_end or "interrupted", is_stored=False)
        await self.done.wait()

    def require_end(self) -> EndState:
        """Returns how the reply has ended. Raises if a disconnect has left that open, or if `on_finish` has not returned."""
        save = self._on_finish_task
        has_saved = save is not None and save.done() and not save.cancelled()
        if self._known_end in (None, "failed") or (self.options.on_finish and not has_saved):
            raise WeirError(f"{self.name} is unfinished: the client is disconnected", "unavailable")
        if save and (cause := save.exception()):
            raise RuntimeError(f"on_finish has ended with {cause!r}") from cause
        return self._known_end

    def abandon(self) -> None:
        """Ends a reply whose task is cancelled. The sender stores the rest, and `disconnect` or the end of the loop waits for that."""
        self._abort()
        self._finish()

    def _abort(self) -> None:
        if self._writer:
            self._writer._outbox.begin_abort()
        if self._page:
            self._page.fail(WeirError(f"{self.options.name} is interrupted", "unavailable"))

    async def _claim(self) -> None:
        on_unstored = self.options.on_unstored
        begin = partial(claim_quickly, ended=self.done) if on_unstored else claim
        try:
            claimed = await begin(self.backend, self._format.claim, self.options)
        except WeirError as error:
            if not on_unstored or not is_transient(error):
                raise
            await call(on_unstored, error)
            self.is_unstored = True
            self._mark_watch = start_task(self._stop_when_marked())
            return
        if isinstance(claimed, str):
            self._end_early(claimed)
            return
        self._writer = claimed
        claimed._outbox.watch(partial(call_soon, asyncio.get_running_loop(), self._aborted.set))
        for message in self._format.endings.get("interrupted", []):
            claimed._outbox.set_abort_message(message)

    async def _stop_when_marked(self) -> None:
        await until_marked(self.backend.connection, self.name)
        self.stop()

    def _end_early(self, state: EarlyEnd) -> None:
        if not self.aborted.is_set():
            self._early_end = state
            self._aborted.set()

    async def _run(self, model: RunningModel | None) -> None:
        self._has_run = True
        try:
            await self._end(model)
        except GeneratorExit:
            raise
        except BaseException:
            self._abort()
            # The loop may end with this task.
            if on_finish := self._start_on_finish(self._model_end or "interrupted", is_stored=False):
                await wait_despite_cancellation(on_finish, GRACE_SECONDS)
            raise

    async def _end(self, model: RunningModel | None) -> None:
        failure = await model.end() if model else None
        # A writer that has failed refuses the end too.
        state: EndState = "failed" if failure else self._early_end or "complete"
        # A model that the writer has aborted did not complete.
        model_end = self._model_end = "interrupted" if state == "complete" and self.is_aborted() else state
        self._known_end = None if model_end == "complete" else model_end
        if failure:
            await report(failure, self.options.on_error)
        try:
            await self._store(self._last_batch(state))
        except Exception as cause:  # noqa: BLE001 (it is reported)
            error = as_weir_error(cause)
            self._known_end = state_after(error)
            await self._reporting(self._end_as_stored(error, model_end))
            await self._call_on_finish(state_after(error), is_stored=False)
            return
        self._known_end = state
        await self._reporting(self._end_from_memory(state))

    def _last_batch(self, state: EndState) -> Batch:
        is_left_open = state == "interrupted" and state not in self._format.endings
        return batch_of(self._format.endings.get(state, []), closed=True, abandoned=is_left_open)

    def _in_memory(self, state: EndState) -> Batch:
        last = self._last_batch(state)
        return replace(last, messages=json.loads(join("json", self._kept)) + last.messages)

    async def _call_on_finish(self, state: EndState, is_stored: bool) -> None:
        if task := self._start_on_finish(state, is_stored):
            await asyncio.wait([task])

    def _start_on_finish(self, state: EndState, is_stored: bool) -> asyncio.Task[None] | None:
        """Only the first call counts. The callback has a task of its own, which a cancelled caller leaves running."""
        on_finish = self.options.on_finish
        if not on_finish or self._context is None:
            return None
        if not self._on_finish_task:
            outcome = Outcome(batch=self._in_memory(state), state=state, is_stored=is_stored)
            save = self._reporting(call(on_finish, outcome))
            self._on_finish_task = self._context.run(start_task, save, self.backend.saves)
            self._on_finish_task.add_done_callback(self._log_unless_returned)
        return self._on_finish_task

    def _log_unless_returned(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            log.error("on_finish of %s was cancelled: await replies.drain() before the event loop ends", self.name)
        elif error := task.exception():
            log.error("on_finish of %s has failed", self.name, exc_info=error)

    async def _reporting(self, work: Awaitable[None]) -> None:
        try:
            await work
        except Exception as error:  # noqa: BLE001 (it is reported)
            await report(error, self.options.on_error)

    async def _store(self, last: Batch) -> None:
        if not self._writer:
            return
        if last.abandoned:
            await self._writer.release()
            return
        for message in last.messages:
            self._writer.append(message)
        await self._writer.close()

    async def _end_from_memory(self, state: EndState) -> None:
        if self._page:
            self._page.show_end(self._last_batch(state))
        await self._call_on_finish(state, is_stored=not self.is_unstored)
        if self.options.on_end:
            await call(self.options.on_end, self._in_memory(state))

    async def _end_as_stored(self, error: WeirError, model_end: EndState) -> None:
        """After a failure of the writer, only Weir knows what the reply has, and how it has ended."""
        state, on_end = state_after(error), self.options.on_end
        final_state = model_end if is_transient(error) or error.abandoned else state
        if self._page and is_transient(error):
            self._page.fail(error)
        elif self._page:
            self._page.read_stored()
        if state == "failed":
            # What follows may take as long again as Weir has been down.
            await self._call_on_finish(final_state, is_stored=False)
        try:
            if state == "failed":
                await self._close_as_failed(error)
            # Unlike a stop, this is a fault: the backend was blocked or cut off for the whole writer timeout.
            if error.abandoned:
                await report(error, self.options.on_error)
            if not on_end and (not self.options.on_finish or self._on_finish_task):
                return
            batch = await read_claimed(self.backend.connection, self.name, self.incarnation or "")
        except WeirError as failure:
            await self._call_on_finish(final_state, is_stored=False)
            # An application with `on_unstored` expects `on_end` to get replies that are not stored.
            if on_end and self.options.on_unstored and is_transient(failure):
                await self._reporting(call(on_end, self._in_memory(final_state)))
            raise
        has_all = batch is not None and len(batch.messages) == len(self._kept)
        await self._call_on_finish(final_state, is_stored=has_all and final_state == state)
        if on_end and batch:
            await call(on_end, batch)

    async def _close_as_failed(self, error: WeirError) -> None:
        """Pages would otherwise wait for the writer timeout. If this fails too, they do."""
        connection, name = self.backend.connection, self.options.name
        endings = self._format.endings
        ending = endings["interrupted" if is_transient(error) and "interrupted" in endings else "failed"]
        is_over_quota = False
        try:
            await append(connection, name, ending, {"incarnation": self.incarnation or "", "close": True})
        except WeirError as refusal:
            is_over_quota = refusal.type == "quota-exceeded"
            if not is_over_quota and refusal.type != "stream-closed":
                raise error from refusal
        await report(error, self.options.on_error)
        # A bare close would fit, but would pass the reply off as stopped.
        if is_over_quota:
            await until_closed(connection, name)

    def _on_done(self, model: RunningModel | None, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            self.abandon()
        elif error := task.exception():
            # `on_error` takes no `SystemExit`, and a reply of `begin` has no caller who would get it.
            log.error("%s has ended with an exception", self.name, exc_info=error)
            self.abandon()
        if not self._has_run:
            start_task(self._wind_down(model), self.backend)
        self._finish()

    async def _wind_down(self, model: RunningModel | None) -> None:
        """Stands in for a task that was cancelled before its first step."""
        self._aborted.set()
        if model:
            await model.end()
        await self._call_on_finish("interrupted", is_stored=False)

    def _finish(self) -> None:
        self.backend.drafts.discard(self)
        if self._mark_watch:
            self._mark_watch.cancel()
        self.done.set()


def as_weir_error(cause: Exception) -> WeirError:
    """A writer also fails with what the application's token or TLS settings cause."""
    if isinstance(cause, WeirError):
        return cause
    error = WeirError(f"the reply cannot be stored: {cause!r}")
    error.__cause__ = cause
    return error


def state_after(error: WeirError) -> EndState:
    if error.type == "stream-closed":
        return "interrupted" if error.abandoned else "stopped"
    return "interrupted" if error.type in MISSING | {"incarnation-mismatch"} else "failed"


async def detached(draft: Draft, begin: Callable[[], Awaitable[Response]]) -> Response:
    """Claims a reply and begins it in a task of its own, so that a stored reply goes on even if its handler is cancelled."""

    async def claim_and_begin() -> Response:
        await draft.claim()
        try:
            return await begin()
        except asyncio.CancelledError:
            draft.abandon()
            raise

    async def discard() -> None:
        """Ends a response that no page will read."""
        response = await begun
        await response.body.aclose()

    begun = start_task(claim_and_begin(), draft.backend)
    try:
        # Unlike awaiting the task, this does not pass a cancellation on.
        await asyncio.wait([begun])
    except asyncio.CancelledError:
        draft.backend.start_work(discard, draft.options.on_error)
        raise
    if begun.cancelled():
        raise WeirError(f"{draft.options.name} has not begun: the client is disconnected", "unavailable")
    return begun.result()
