"""Replies of any JSON events, for asyncio."""

import asyncio
from collections.abc import AsyncIterable, Awaitable, Callable
from functools import partial
from typing import Unpack

from .._connection import checked
from .._django import release_if_in_async_view
from .._streams import Batch
from .._tasks import is_being_cancelled, start_task
from .backend import Backend, call, report
from .claim import ClaimOptions, fail_unclaimed, reserve
from .draft import Draft, DraftOptions, Outcome, detached
from .events import EVENTS, UNSTORED, EventCopier, EventReader, EventView
from .format import EndState
from .model import Generate, Model, RunningModel
from .options import BeginReplyOptions, FinishedReply, Reply, ReserveReplyOptions, ResumeReplyOptions, WriteReplyOptions
from .response import Response
from .resume import resume
from .stop import stop
from .stored import read_stored

StartModel = Callable[[Draft], RunningModel]


class AsyncReplies:
    """
    Each reply has a stream of its own, and needs a new name. `generate` starts the model, which yields JSON values. It runs in a
    task of its own, which is cancelled when the reply is stopped or interrupted, or cannot be stored. Callbacks may be `async`.
    """

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def begin(
        self,
        name: str,
        generate: Callable[[], AsyncIterable[object] | Awaitable[AsyncIterable[object]]],
        **options: Unpack[BeginReplyOptions],
    ) -> Response:
        """Starts a reply, and returns it as server-sent events. It goes on without the page. Raises `stream-exists` if the name is taken."""
        check_generate(generate)
        return await begin(self._backend, name, partial(start_model, generate), options)

    async def reserve(self, name: str, **options: Unpack[ReserveReplyOptions]) -> None:
        """Creates a reply that a worker will `write`, so that pages can wait for it and stop it meanwhile."""
        options = checked(options, ReserveReplyOptions)
        lifetime = ClaimOptions(
            name=name,
            ttl_seconds=options.get("ttl_seconds"),
            writer_timeout_seconds=options.get("writer_timeout_seconds"),
        )
        await reserve(self._backend, lifetime, options.get("start_timeout_seconds"))

    async def fail(self, name: str) -> bool:
        """Ends a reserved reply as failed, as when its job will never `write` it. Returns false, and changes nothing, if it has begun or ended."""
        return await fail_unclaimed(self._backend.connection, EVENTS, name)

    async def write(
        self,
        name: str,
        generate: Callable[[], AsyncIterable[object] | Awaitable[AsyncIterable[object]]],
        **options: Unpack[WriteReplyOptions],
    ) -> EndState:
        """
        Writes a reserved reply, and returns how it has ended. Raises if the model or Weir fails. It starts no model, and raises, for
        a second attempt (`stream-exists`) and for a reply that is gone (`stream-not-found`). Cancelling the call interrupts the reply.
        """
        check_generate(generate)
        errors: list[Exception] = []
        draft = worker_draft(self._backend, name, options, errors)
        return await write(draft, partial(start_model, generate), errors)

    async def resume(self, name: str | None, **options: Unpack[ResumeReplyOptions]) -> Response:
        """Returns the events after `last_event_id` as server-sent events. The status is 204 if the page has seen the end, or there is no name."""
        await release_if_in_async_view()
        return await resume(self._backend, name, checked(options, ResumeReplyOptions))

    async def stop(self, name: str | None) -> None:
        """Ends a reply in all tabs, and cancels its model wherever that runs. A reply that has not begun yet starts no model."""
        if name:
            await stop(self._backend, name)

    async def read(self, name: str) -> Reply | None:
        """A reply as far as it is stored, or `None` if there is none. Raises if it is trimmed."""
        batch = await read_stored(self._backend.connection, name)
        return reply_of(name, batch) if batch else None

    async def drain(self, timeout: float | None = None) -> None:
        """
        Waits until the replies that this client writes have ended, also those of `weir_client.ai`. After `timeout` seconds, it
        interrupts them, and waits 3 seconds at most. Cancelling it ends only the wait.
        """
        await self._backend.drain(timeout)


def check_generate(generate: object) -> None:
    if not callable(generate):
        raise TypeError("generate must be a function that returns the events, so that a stopped reply starts no model")


async def begin(backend: Backend, name: str, model: StartModel, options: BeginReplyOptions) -> Response:
    options = checked(options, BeginReplyOptions)
    draft = Draft(backend, EVENTS, draft_options(name, options))

    async def respond() -> Response:
        page = draft.open_page(EventView(name, draft.incarnation or UNSTORED, options.get("end_event")))
        start(draft, model)
        return await draft.respond(page)

    return await detached(draft, respond)


def draft_options(name: str, options: BeginReplyOptions) -> DraftOptions:
    on_end = options.get("on_end")
    return DraftOptions(
        name=name,
        ttl_seconds=options.get("ttl_seconds"),
        writer_timeout_seconds=options.get("writer_timeout_seconds"),
        instant=options.get("instant", True),
        on_unstored=options.get("on_unstored"),
        on_end=(lambda batch: on_end(reply_of(name, batch))) if on_end else None,
        on_finish=finisher(name, options),
        on_error=options.get("on_error"),
    )


def finisher(name: str, options: WriteReplyOptions) -> Callable[[Outcome], object] | None:
    on_finish = options.get("on_finish")
    if not on_finish:
        return None

    def finish(outcome: Outcome) -> object:
        events = reply_of(name, outcome.batch).events
        return on_finish(FinishedReply(events=events, state=outcome.state, is_stored=outcome.is_stored))

    return finish


def worker_draft(backend: Backend, name: str, options: WriteReplyOptions, errors: list[Exception]) -> Draft:
    finish = finisher(name, checked(options, WriteReplyOptions))
    save = partial(with_priority, finish, errors) if finish else None
    return Draft(backend, EVENTS, DraftOptions(name=name, is_reserved=True, on_finish=save, on_error=errors.append))


async def with_priority(save: Callable[[Outcome], object], errors: list[Exception], outcome: Outcome) -> None:
    """Puts the error of a save before all others, as a queue must see it to repeat the job."""
    try:
        await call(save, outcome)
    except Exception as error:  # noqa: BLE001 (`write` raises it)
        errors.insert(0, error)


async def write(draft: Draft, model: StartModel, errors: list[Exception]) -> EndState:
    """`errors` are those that the draft has reported."""

    async def claim_and_run() -> None:
        await draft.claim()
        await start(draft, model)

    try:
        await start_task(claim_and_run(), draft.backend)
    except asyncio.CancelledError:
        # Otherwise the client has disconnected.
        if is_being_cancelled():
            raise
    for error in errors[1:]:
        await report(error, on_error=None)
    if errors:
        raise errors[0]
    return draft.require_end()


def start(draft: Draft, model: StartModel) -> asyncio.Task[None]:
    return draft.start(None if draft.aborted.is_set() else model(draft))


def start_model(generate: Generate, draft: Draft) -> Model:
    return Model(generate, draft, EventCopier(draft))


def reply_of(name: str, batch: Batch) -> Reply:
    reader = EventReader(name)
    events = reader.add(batch)
    return Reply(events=events, state=reader.state)
