"""Replies of any JSON events, for a client that blocks. Its loop runs those for asyncio, and a thread runs each model."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar, Unpack

from .._runner import Runner, call_in_thread
from .._tasks import start_task
from .._threads import call_soon
from .api import AsyncReplies, check_generate, worker_draft, write
from .draft import Draft
from .format import EndState
from .options import BeginReplyOptions, Reply, ReserveReplyOptions, ResumeReplyOptions
from .response import Response

T = TypeVar("T")

CALLBACKS = ("on_end", "on_error", "on_unstored")

# The reply whose model the calling thread runs.
_writing: ContextVar[Draft] = ContextVar("weir_client_writing")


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

    def __init__(self, of_process: Callable[[], tuple[Runner, AsyncReplies]]) -> None:
        """A forked process has its own runner. The function also keeps the client, which stops once nothing refers to it."""
        self._of_process = of_process

    def begin(
        self, name: str, generate: Callable[[], Iterable[object]], **options: Unpack[BeginReplyOptions]
    ) -> BlockingResponse:
        """The model runs in a thread of its own, with a copy of the caller's context variables."""
        check_generate(generate)
        runner, replies = self._of_process()
        events = Feed(self, runner, generate).events_of_new_thread
        return self._blocking(runner, runner.run(lambda: replies.begin(name, events, **in_threads(options))))

    def reserve(self, name: str, **options: Unpack[ReserveReplyOptions]) -> None:
        self._run(lambda replies: replies.reserve(name, **options))

    def write(self, name: str, generate: Callable[[], Iterable[object]]) -> EndState:
        """The model runs in the calling thread."""
        check_generate(generate)
        runner, replies = self._of_process()
        errors: list[Exception] = []
        draft = worker_draft(replies._backend, name, errors.append)
        feed = Feed(self, runner, generate)
        tasks: list[asyncio.Task[EndState]] = []

        async def start() -> None:
            tasks.append(start_task(write(draft, feed.events, errors)))
            tasks[0].add_done_callback(lambda _: feed.close())

        async def interrupt() -> None:
            draft.interrupt()
            await asyncio.gather(*tasks, return_exceptions=True)

        token = _writing.set(draft)
        try:
            runner.run(start)
            feed.serve()
        except BaseException:
            # After Ctrl-C, or a worker's own signal handler.
            if runner.is_running():
                runner.run(interrupt)
            raise
        finally:
            _writing.reset(token)
        return tasks[0].result() if tasks[0].done() else runner.run(lambda: tasks[0])

    def resume(self, name: str | None, **options: Unpack[ResumeReplyOptions]) -> BlockingResponse:
        runner, replies = self._of_process()
        return self._blocking(runner, runner.run(lambda: replies.resume(name, **in_threads(options))))

    def stop(self, name: str | None) -> None:
        self._run(lambda replies: replies.stop(name))

    def read(self, name: str) -> Reply | None:
        return self._run(lambda replies: replies.read(name))

    def drain(self, timeout: float | None = None) -> None:
        """In a signal handler, it interrupts the `write` that the handler has suspended, as that could never end."""
        suspended = _writing.get(None)

        async def drain(replies: AsyncReplies) -> None:
            if suspended:
                suspended.interrupt()
            await replies.drain(timeout)

        self._run(drain)

    def _run(self, work: Callable[[AsyncReplies], Awaitable[T]]) -> T:
        runner, replies = self._of_process()
        return runner.run(lambda: work(replies))

    def _blocking(self, runner: Runner, response: Response) -> BlockingResponse:
        return BlockingResponse(
            status=response.status, headers=response.headers, body=self._iterate(runner, response.body)
        )

    def _iterate(self, runner: Runner, body: AsyncGenerator[bytes, None]) -> Generator[bytes, None, None]:
        """As a method, it keeps the client running."""
        yield from runner.iterate(body)


def in_threads(options: Any) -> Any:
    return options | {name: partial(call_in_thread, options[name]) for name in CALLBACKS if options.get(name)}


@dataclass(frozen=True)
class End:
    """Follows a model's last event."""

    error: Exception | None = None


class Feed:
    """Hands the events of a model that blocks to the client's loop, one at a time, and only when the loop asks for one."""

    def __init__(self, replies: Replies, runner: Runner, generate: Callable[[], Iterable[object]]) -> None:
        # It keeps the client running.
        self._replies = replies
        self._runner = runner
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
        try:
            self.serve()
        except BaseException as error:  # noqa: BLE001 (it would end only this thread, and leave the reply open)
            self._send(End(RuntimeError(f"the model has raised {error!r}")))

    def _copy(self) -> None:
        result = self._generate()
        if isinstance(result, str | bytes | Mapping) or not isinstance(result, Iterable):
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
