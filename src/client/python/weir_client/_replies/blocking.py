"""Replies of any JSON events, for a client that blocks. Its loop runs those for asyncio, and a thread runs each model."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Generator, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Unpack

from .._runner import Runner, call_in_thread
from .._tasks import start_task
from .._threads import call_soon
from .api import AsyncReplies, begin, check_generate, worker_draft, write
from .draft import Draft
from .format import EndState
from .model import Generate
from .options import BeginReplyOptions, Reply, ReserveReplyOptions, ResumeReplyOptions, WriteReplyOptions
from .response import Response

CALLBACKS = ("on_end", "on_error", "on_unstored")


@dataclass(frozen=True, kw_only=True)
class BlockingResponse:
    """In Flask, return `flask.Response(response.body, response.status, response.headers)`."""

    status: int
    headers: dict[str, str]
    body: Generator[bytes, None, None]


class Replies:
    """
    See `AsyncReplies`. `generate` returns an ordinary iterable. A stop ends the reply at once, but the model learns of it only when
    it yields its next event: its generator is then closed. Callbacks run in threads, so they may block.
    """

    def __init__(self, client: object, runner: Runner, replies: AsyncReplies) -> None:
        # A client stops once nothing refers to it.
        self._client = client
        self._runner = runner
        self._replies = replies

    def begin(
        self, name: str, generate: Callable[[], Iterable[object]], **options: Unpack[BeginReplyOptions]
    ) -> BlockingResponse:
        """The model runs in a thread of its own, with a copy of the caller's context variables."""
        check_generate(generate)

        def generate_for(draft: Draft) -> Generate:
            return Feed(self._client, self._runner, draft, generate).events_of_new_thread

        backend = self._replies._backend
        return self._blocking(self._runner.run(lambda: begin(backend, name, generate_for, in_threads(options))))

    def reserve(self, name: str, **options: Unpack[ReserveReplyOptions]) -> None:
        self._runner.run(lambda: self._replies.reserve(name, **options))

    def write(
        self, name: str, generate: Callable[[], Iterable[object]], **options: Unpack[WriteReplyOptions]
    ) -> EndState:
        """The model runs in the calling thread."""
        check_generate(generate)
        errors: list[Exception] = []
        draft = worker_draft(self._replies._backend, name, options, errors.append)
        feed = Feed(self._client, self._runner, draft, generate)
        tasks: list[asyncio.Task[EndState]] = []

        async def start() -> None:
            tasks.append(start_task(write(draft, feed.events, errors)))
            tasks[0].add_done_callback(lambda _: feed.close())

        async def interrupt() -> None:
            draft.interrupt()
            await asyncio.gather(*tasks, return_exceptions=True)

        try:
            self._runner.run(start)
            feed.serve()
        except BaseException:
            # After Ctrl-C, or a worker's own signal handler.
            if self._runner.is_running():
                self._runner.run(interrupt)
            raise
        return tasks[0].result() if tasks[0].done() else self._runner.run(lambda: tasks[0])

    def resume(self, name: str | None, **options: Unpack[ResumeReplyOptions]) -> BlockingResponse:
        return self._blocking(self._runner.run(lambda: self._replies.resume(name, **in_threads(options))))

    def stop(self, name: str | None) -> None:
        self._runner.run(lambda: self._replies.stop(name))

    def read(self, name: str) -> Reply | None:
        return self._runner.run(lambda: self._replies.read(name))

    def drain(self, timeout: float | None = None) -> None:
        self._runner.run(lambda: self._replies.drain(timeout))

    def _blocking(self, response: Response) -> BlockingResponse:
        return BlockingResponse(status=response.status, headers=response.headers, body=self._iterate(response.body))

    def _iterate(self, body: AsyncGenerator[bytes, None]) -> Generator[bytes, None, None]:
        """As a method, it keeps the client running."""
        yield from self._runner.iterate(body)


def in_threads(options: Any) -> Any:
    return options | {name: partial(call_in_thread, options[name]) for name in CALLBACKS if options.get(name)}


@dataclass(frozen=True)
class End:
    """Follows a model's last event."""

    error: Exception | None = None


class Feed:
    """Hands the events of a model that blocks to the client's loop, one at a time, and only when the loop asks for one."""

    def __init__(self, client: object, runner: Runner, draft: Draft, generate: Callable[[], Iterable[object]]) -> None:
        self._client = client
        self._runner = runner
        self._draft = draft
        self._generate = generate
        self._items: asyncio.Queue[object] = asyncio.Queue()
        # True asks for an event, and False says that no more are wanted.
        self._requests: asyncio.Queue[bool] = asyncio.Queue()

    # The loop's side.

    async def events(self) -> AsyncGenerator[object, None]:
        try:
            self._requests.put_nowait(True)
            while not isinstance(item := await self._items.get(), End):
                yield item
                self._requests.put_nowait(True)
            if item.error:
                raise item.error
        finally:
            self.close()

    def events_of_new_thread(self) -> AsyncGenerator[object, None]:
        start_task(asyncio.to_thread(self._serve_in_thread))
        return self.events()

    def close(self) -> None:
        self._requests.put_nowait(False)

    async def _hand_over(self, event: object) -> bool:
        self._items.put_nowait(event)
        return await self._requests.get()

    # The model's side.

    def serve(self) -> None:
        if not self._runner.run(self._requests.get):
            return
        end = End()
        try:
            self._copy()
        except Exception as error:  # noqa: BLE001 (the loop raises it)
            end = End(error)
        self._send(end)

    def _serve_in_thread(self) -> None:
        """Python waits for this thread before it exits, so the thread waits for the reply's end."""
        try:
            # After a disconnect, nothing is left to do.
            with contextlib.suppress(ValueError):
                self.serve()
                self._runner.run(self._draft.done.wait)
        except BaseException as error:  # noqa: BLE001 (it would end only this thread, and leave the reply open)
            self._send(End(RuntimeError(f"the model has raised {error!r}")))

    def _copy(self) -> None:
        result = self._generate()
        if isinstance(result, str | bytes) or not isinstance(result, Iterable):
            raise TypeError(f"generate must return an iterable of events, not a {type(result).__name__}")
        events = iter(result)
        try:
            for event in events:
                if not self._runner.run(partial(self._hand_over, event)):
                    return
        finally:
            # A provider's response is no generator, and may hold a connection.
            for source in (events, result):
                if hasattr(source, "close"):
                    source.close()

    def _send(self, end: End) -> None:
        call_soon(self._runner.loop, partial(self._items.put_nowait, end))
