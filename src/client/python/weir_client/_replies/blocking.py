"""Replies of any JSON events, for a client that blocks. Its loop runs those for asyncio, and a thread runs each model."""

import asyncio
from collections.abc import Awaitable, Callable, Generator, Iterable
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar, Unpack

from .._django import is_in_view, open_transaction, release_request_connections
from .._runner import Runner, call_in_thread
from .._tasks import start_task
from .api import AsyncReplies, begin, check_generate, worker_draft, write
from .backend import interrupt
from .draft import Draft
from .format import EndState
from .options import BeginReplyOptions, Reply, ReserveReplyOptions, ResumeReplyOptions, WriteReplyOptions
from .page_buffer import check_reader
from .response import RelayedResponse, Response
from .thread_model import ThreadModel

T = TypeVar("T")

CALLBACKS = ("on_end", "on_error", "on_finish", "on_unstored")
# A transaction that is rolled back tells nobody.
COMMIT_SECONDS = 10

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
        """The model runs in a thread of its own, with a copy of the caller's context variables. It waits for Django's commit."""
        check_generate(generate)
        runner, replies = self._of_process()
        committed = runner.threads.new_event()
        if transaction := open_transaction():
            transaction.on_commit(committed.set)
        else:
            committed.set()

        def wait() -> None:
            committed.wait(COMMIT_SECONDS)
            # After a rollback, the callbacks need not wait as long again.
            committed.set()

        start = ThreadModel(runner, generate, self, wait).start_in_thread
        response = runner.run(lambda: begin(replies._backend, name, start, in_threads(options, wait)))
        return self._blocking(runner, response)

    def reserve(self, name: str, **options: Unpack[ReserveReplyOptions]) -> None:
        self._run(lambda replies: replies.reserve(name, **options))

    def fail(self, name: str) -> bool:
        return self._run(lambda replies: replies.fail(name))

    def write(
        self, name: str, generate: Callable[[], Iterable[object]], **options: Unpack[WriteReplyOptions]
    ) -> EndState:
        """The model runs in the calling thread."""
        check_generate(generate)
        if options.get("on_finish") and open_transaction():
            raise ValueError("call write outside of Django's transaction, as on_finish has a connection of its own")
        runner, replies = self._of_process()
        errors: list[Exception] = []
        draft = worker_draft(replies._backend, name, in_threads(options), errors)
        model = ThreadModel(runner, generate, self)
        tasks: list[asyncio.Task[EndState]] = []

        async def start() -> None:
            tasks.append(start_task(write(draft, model.start, errors)))
            tasks[0].add_done_callback(lambda _: model.close())

        async def end_early() -> None:
            await interrupt([draft])
            await asyncio.gather(*tasks, return_exceptions=True)

        token = _writing.set(draft)
        try:
            runner.run(start)
            model.serve()
        except BaseException:
            # After Ctrl-C, or a worker's own signal handler.
            if runner.is_running():
                runner.run(end_early)
            raise
        finally:
            _writing.reset(token)
        return tasks[0].result() if tasks[0].done() else runner.run(lambda: tasks[0])

    def resume(self, name: str | None, **options: Unpack[ResumeReplyOptions]) -> BlockingResponse:
        if is_in_view():
            release_request_connections()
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
        body = self._iterate(runner, response, is_for_request=is_in_view())
        return BlockingResponse(status=response.status, headers=response.headers, body=body)

    def _iterate(self, runner: Runner, response: Response, is_for_request: bool) -> Generator[bytes, None, None]:
        """As a method, it keeps the client running."""
        runner.check()
        check_reader()
        if is_for_request and not is_in_view():
            release_request_connections()
        if isinstance(response, RelayedResponse):
            yield from response.blocking_body(runner.threads.new_latch)
        else:
            yield from runner.iterate(response.body)


def in_threads(options: Any, wait: Callable[[], object] = lambda: None) -> Any:
    """The callbacks for a reply's end run when `wait` has returned."""

    def call(name: str, argument: object) -> object:
        if name in ("on_end", "on_finish"):
            wait()
        return options[name](argument)

    return options | {name: partial(call_in_thread, partial(call, name)) for name in CALLBACKS if options.get(name)}
