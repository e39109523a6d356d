"""Runs a model that blocks, and hands its events to the client's loop."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Self

from .._django import closing_connections
from .._messages import encode_json
from .._runner import Runner
from .._tasks import first_of, start_task
from .._threads import call_soon
from .draft import Draft
from .events import message_of

# The model goes on without waiting for the loop, until it has handed over this much.
AHEAD_BYTES = 32 * 1024


class ThreadModel:
    """The loop runs what it is handed in order, so the model's end comes after its events."""

    def __init__(
        self,
        runner: Runner,
        generate: Callable[[], Iterable[object]],
        client: object,
        wait: Callable[[], object] = lambda: None,
    ) -> None:
        """The model begins when `wait` has returned."""
        self._runner = runner
        self._generate = generate
        # A client stops once nothing refers to it.
        self._client = client
        self._wait = wait
        self._draft: Draft | None = None
        self._is_decided = asyncio.Event()
        self._has_ended = asyncio.Event()
        self._error: Exception | None = None

    # The loop's side.

    def start(self, draft: Draft) -> Self:
        """Lets a thread that waits in `serve` begin."""
        self._draft = draft
        self._is_decided.set()
        return self

    def start_in_thread(self, draft: Draft) -> Self:
        start_task(asyncio.to_thread(closing_connections, self._serve_in_thread, draft))
        return self.start(draft)

    def close(self) -> None:
        """No more events are wanted."""
        self._is_decided.set()
        self._has_ended.set()

    async def end(self) -> Exception | None:
        try:
            if self._draft:
                await first_of(self._has_ended.wait(), self._draft.aborted.wait())
        finally:
            self.close()
        return None if self._draft and self._draft.is_aborted() else self._error

    def _add(self, draft: Draft, message: object) -> None:
        if not self._has_ended.is_set():
            try:
                draft.append(message)
            except Exception as error:  # noqa: BLE001 (`end` returns it)
                self._finish(error)

    async def _ready(self, draft: Draft) -> None:
        if draft.is_full():
            await first_of(self._has_ended.wait(), draft.ready())

    def _finish(self, error: Exception | None) -> None:
        if not self._has_ended.is_set():
            self._error = error
            self._has_ended.set()

    # The model's side.

    def serve(self) -> None:
        """Runs the model in the calling thread, unless it is closed before it is started."""
        self._runner.run(self._is_decided.wait)
        if self._draft:
            self._serve(self._draft)

    def _serve(self, draft: Draft) -> None:
        failure = None
        try:
            self._copy(draft)
        except Exception as error:  # noqa: BLE001 (`end` returns it)
            failure = error
        call_soon(self._runner.loop, partial(self._finish, failure))

    def _serve_in_thread(self, draft: Draft) -> None:
        try:
            self._serve(draft)
        except BaseException as error:  # noqa: BLE001 (it would end only this thread, and leave the reply open)
            call_soon(self._runner.loop, partial(self._finish, RuntimeError(f"the model has raised {error!r}")))

    def _copy(self, draft: Draft) -> None:
        self._wait()
        if draft.is_aborted():
            return
        result = self._generate()
        if isinstance(result, str | bytes | Mapping) or not isinstance(result, Iterable):
            raise TypeError(f"generate must return an iterable of events, not a {type(result).__name__}")
        events = iter(result)
        ahead_bytes = 0
        try:
            for event in events:
                message = message_of(event)
                call_soon(self._runner.loop, partial(self._add, draft, message))
                ahead_bytes += len(encode_json(message))
                if ahead_bytes >= AHEAD_BYTES:
                    self._runner.run(partial(self._ready, draft))
                    ahead_bytes = 0
                if self._has_ended.is_set() or draft.is_aborted():
                    return
        finally:
            # A provider's response is no generator, and may hold a connection.
            for source in (events, result):
                if hasattr(source, "close"):
                    source.close()
