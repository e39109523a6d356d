"""Sends a reply to one page, from the memory of its writer or from Weir."""

import asyncio
import json
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Any

from .._messages import to_json
from .._streams import Batch
from .._tasks import start_task
from .backend import OnError, report
from .format import View, batch_of
from .page_buffer import PageBuffer
from .response import RelayedResponse, Response

# Proxies close a silent response, and a blocking web server notices only by a write that its page has left.
COMMENT = b":\n\n"
COMMENT_SECONDS = 5
# A page whose buffer stays full for so long is disconnected. A framework may also leave a body without closing it.
STALL_SECONDS = 60


class Relay:
    """
    Reading from Weir takes a task of its own. Once the page has left, Starlette cancels every wait of the body's task, also those
    that would close a connection. Nothing here refers to the body, so that one which is dropped is closed.
    """

    def __init__(
        self,
        view: View,
        owner: object,
        on_error: OnError | None,
        *,
        follow: Callable[[], AsyncGenerator[Batch, None]] | None,
        work: Callable[[], Awaitable[object]] | None = None,
        on_leave: Callable[[], None] | None = None,
    ) -> None:
        """
        `follow` reads the reply's stream from its beginning, if there is one. The response ends only after `work`, as
        its end may end a serverless function too.
        """
        self._view = view
        self._owner = owner
        self._on_error = on_error
        self._follow = follow
        # How many messages the page has got from memory.
        self._given = 0
        self._work = work
        self._on_leave = on_leave
        self._buffer = PageBuffer()
        # Final messages, which the page gets only once they are stored, or others follow.
        self._held: list[Any] = []
        self._takes_messages = True
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def response(self) -> Response:
        self._plan_comment()
        opening = self._view.opening
        body = await self._buffer.body(opening, self._leave)
        # Middleware that compresses would hold the events back. That of Django skips only a response with an encoding.
        headers = {**self._view.headers, "cache-control": "no-cache, no-transform", "content-encoding": "identity"}
        blocking_body = partial(self._buffer.blocking_body, opening)
        return RelayedResponse(status=200, headers=headers, body=body, blocking_body=blocking_body)

    def is_full(self) -> bool:
        return self._buffer.is_full()

    def show(self, message: object) -> None:
        """Sends a message that may not be stored yet. A page that is too far behind continues from Weir instead."""
        if not self._takes_messages:
            return
        if self._follow and self.is_full():
            self.read_stored()
        elif self._view.is_final(message):
            # The source may change an object that it has yielded.
            self._held.append(json.loads(to_json(message)))
        else:
            messages = [*self._held, message]
            self._held.clear()
            self._given += len(messages)
            self._buffer.add(self._view.events(batch_of(messages)))

    def show_end(self, last: Batch) -> None:
        """Sends the last batch, once the whole reply is stored."""

        async def send() -> None:
            self._buffer.add(self._view.events(replace(last, messages=self._held + last.messages)))

        self._finish(send)

    def read_stored(self) -> None:
        """Sends the rest of the reply from Weir."""
        self._finish(self._send_stored)

    def fail(self, error: Exception) -> None:
        """Ends the response at once, as Weir cannot be reached. A page that reads from Weir finds that out for itself."""
        if self._takes_messages:
            self._close(error)

    async def ready(self) -> None:
        """Returns when the page can take more, or is gone."""
        if not self.is_full():
            return
        try:
            async with asyncio.timeout(STALL_SECONDS):
                await self._buffer.until_room()
        except TimeoutError:
            self._leave(TimeoutError("the page has stopped reading its reply"))

    def _plan_comment(self) -> None:
        if not self._buffer.has_ended:
            self._timer = asyncio.get_running_loop().call_later(COMMENT_SECONDS, self._comment)

    def _comment(self) -> None:
        self._buffer.add_if_empty(COMMENT)
        self._plan_comment()

    def _finish(self, send_rest: Callable[[], Awaitable[None]]) -> None:
        if self._takes_messages:
            self._takes_messages = False
            self._task = start_task(self._run(send_rest), self._owner)
            # A client that disconnects cancels its tasks, perhaps before they have begun.
            self._task.add_done_callback(lambda _: self._close(asyncio.CancelledError()))

    async def _run(self, send_rest: Callable[[], Awaitable[None]]) -> None:
        try:
            await send_rest()
        except Exception as error:  # noqa: BLE001 (it is reported)
            await report(error, self._on_error)
            self._close(error)
            return
        if self._work:
            await self._work()
        self._close(None)

    async def _send_stored(self) -> None:
        if not self._follow:
            return
        known = self._given
        await self.ready()
        async with aclosing(self._follow()) as batches:
            async for batch in batches:
                messages = batch.messages
                # The page may have seen more than was stored, and then still needs the message that says how the reply has ended.
                ends_reply = bool(messages) and self._view.is_final(messages[-1])
                fresh = messages[min(known, len(messages) - ends_reply) :]
                known = max(known - len(messages), 0)
                self._buffer.add(self._view.events(replace(batch, messages=fresh)))
                if self._view.has_ended():
                    return
                await self.ready()

    def _close(self, error: BaseException | None) -> None:
        if not self._buffer.has_ended:
            self._buffer.add(self._view.closing(error))
            self._end()

    def _leave(self, error: Exception | None = None) -> None:
        self._buffer.discard(error)
        self._end()
        if self._task:
            self._task.cancel()
        if self._on_leave:
            self._on_leave()

    def _end(self) -> None:
        self._buffer.end()
        self._takes_messages = False
        if self._timer:
            self._timer.cancel()
