"""Replies of any JSON events, for asyncio."""

import asyncio
from collections.abc import AsyncIterable, Awaitable, Callable
from functools import partial
from typing import Unpack, cast

from .._connection import checked
from .._streams import Batch, head
from .._tasks import start_task
from .backend import Backend, OnError
from .claim import ClaimOptions, reserve
from .draft import Draft, DraftOptions, detached
from .events import EVENTS, UNSTORED, EventCopier, EventReader, EventView, parse_event_id
from .format import EndState
from .model import Generate, Model
from .options import BeginReplyOptions, Reply, ReserveReplyOptions, ResumeReplyOptions
from .relay import Relay
from .response import Response, body_of, no_content
from .stop import stop
from .stored import follow_reply, read_stored

BAD_EVENT_ID = b"Last-Event-ID is not the id of an event of a reply.\n"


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
        options = checked(options, BeginReplyOptions)
        draft = Draft(self._backend, EVENTS, draft_options(name, options))

        async def respond() -> Response:
            page = draft.open_page(EventView(name, draft.incarnation or UNSTORED, options.get("end_event")))
            start(draft, generate)
            return await draft.respond(page)

        return await detached(draft, respond)

    async def reserve(self, name: str, **options: Unpack[ReserveReplyOptions]) -> None:
        """Creates a reply that a worker will `write`, so that pages can wait for it and stop it meanwhile. It needs cluster version 9."""
        options = checked(options, ReserveReplyOptions)
        lifetime = ClaimOptions(
            name=name,
            ttl_seconds=options.get("ttl_seconds"),
            writer_timeout_seconds=options.get("writer_timeout_seconds"),
        )
        await reserve(self._backend, lifetime, options.get("start_timeout_seconds"))

    async def write(
        self,
        name: str,
        generate: Callable[[], AsyncIterable[object] | Awaitable[AsyncIterable[object]]],
    ) -> EndState:
        """
        Writes a reserved reply, and returns how it has ended. Raises if the model or Weir fails. It starts no model, and raises, for
        a second attempt (`stream-exists`) and for a reply that is gone (`stream-not-found`). Cancelling the call interrupts the reply.
        """
        check_generate(generate)
        errors: list[Exception] = []
        draft = worker_draft(self._backend, name, errors.append)
        return await write(draft, generate, errors)

    async def resume(self, name: str | None, **options: Unpack[ResumeReplyOptions]) -> Response:
        """Returns the events after `last_event_id` as server-sent events. The status is 204 if the page has seen the end, or there is no name."""
        options = checked(options, ResumeReplyOptions)
        last_event_id = options.get("last_event_id")
        last = parse_event_id(last_event_id) if last_event_id else None
        if last_event_id and not last:
            return Response(status=400, headers={"content-type": "text/plain"}, body=body_of(BAD_EVENT_ID))
        if last and last.number is None:
            return no_content()
        if not name and not last:
            return no_content()
        connection = self._backend.connection
        stream = await head(connection, name) if name else None
        known = last or stream
        incarnation = known.incarnation if known else UNSTORED
        seen = last.number if last and last.number else 0
        view = EventView(name or "", incarnation, options.get("end_event"), seen)
        # If the page's reply is gone or another has taken its place, the page gets only an end.
        is_there = stream and stream.incarnation == incarnation
        follow = partial(follow_reply, connection, name, incarnation) if name and is_there else None
        page = Relay(view, self._backend.resumable, options.get("on_error"), follow=follow)
        page.read_stored()
        return await page.response()

    async def stop(self, name: str | None) -> None:
        """Ends a reply in all tabs, and cancels its model wherever that runs. A reply that has not begun yet starts no model."""
        if name:
            await stop(self._backend.connection, name, leaves_mark=True)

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


def draft_options(name: str, options: BeginReplyOptions) -> DraftOptions:
    on_end = options.get("on_end")
    return DraftOptions(
        name=name,
        ttl_seconds=options.get("ttl_seconds"),
        writer_timeout_seconds=options.get("writer_timeout_seconds"),
        instant=options.get("instant", True),
        on_unstored=options.get("on_unstored"),
        on_end=(lambda batch: on_end(reply_of(name, batch))) if on_end else None,
        on_error=options.get("on_error"),
    )


def worker_draft(backend: Backend, name: str, on_error: OnError) -> Draft:
    return Draft(backend, EVENTS, DraftOptions(name=name, is_reserved=True, on_error=on_error))


async def write(draft: Draft, generate: Generate, errors: list[Exception]) -> EndState:
    """`errors` are those that the draft has reported."""

    async def claim_and_run() -> EndState:
        await draft.claim()
        return await start(draft, generate)

    try:
        state = await start_task(claim_and_run(), draft.backend)
    except asyncio.CancelledError:
        if cast(asyncio.Task[object], asyncio.current_task()).cancelling():
            raise
        # The client has disconnected.
        return "interrupted"
    if errors:
        raise errors[0]
    return state


def start(draft: Draft, generate: Generate) -> asyncio.Task[EndState]:
    return draft.start(None if draft.aborted.is_set() else Model(generate, draft, EventCopier(draft)))


def reply_of(name: str, batch: Batch) -> Reply:
    reader = EventReader(name)
    events = reader.add(batch)
    return Reply(events=events, state=reader.state)
