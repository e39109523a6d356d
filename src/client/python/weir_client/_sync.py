"""The client that blocks. It runs the one for asyncio in a thread, which also sends batches and keep-alives between calls."""

import os
import threading
import weakref
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from functools import partial
from types import TracebackType
from typing import Self, TypeVar, Unpack

import httpx

from ._client import AsyncWeir
from ._connection import ConnectionOptions
from ._follow import FollowOptions
from ._lists import ListOptions, StreamList, Usage
from ._pages import Page, PageOptions
from ._replies.api import AsyncReplies
from ._replies.blocking import Replies
from ._runner import Runner, call_in_thread
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._webhooks import Wake
from ._worker import blocking
from ._worker.api import WebhookReceiver, receiver_job
from ._worker.options import Handler, ReceiverOptions, WorkOptions
from ._writer import AsyncWriter, WriterOptions

T = TypeVar("T")


class ClientRunner(Runner):
    """A runner that disconnects its client when it stops."""

    def __init__(self, client: AsyncWeir) -> None:
        self.client = client
        super().__init__(client.disconnect)

    def disconnect(self) -> None:
        if not self.is_running():
            return
        try:
            self.run(self.client.disconnect)
        finally:
            self.stop_soon()
        self.stop()


class Writer:
    """
    See `AsyncWriter`. It queues messages only within its `with` block, whose end stores them or raises. At the program's
    exit, an error could no longer change the exit code.
    """

    def __init__(self, client: "Weir", runner: Runner, writer: AsyncWriter) -> None:
        # A client stops once nothing refers to it.
        self._client = client
        self._runner = runner
        self._writer = writer
        self._outbox = writer._outbox
        self._is_in_block = False
        self._aborted: threading.Event | None = None

    @property
    def aborted(self) -> threading.Event:
        """Set when the writer fails, as when somebody else closes or deletes the stream."""
        if self._aborted is None:
            self._runner.check()
            aborted = self._runner.threads.new_event()
            self._outbox.watch(aborted.set)
            self._aborted = aborted
        return self._aborted

    @property
    def position(self) -> Position:
        """The stream's tail when the last batch was acknowledged."""
        return self._writer.position

    def append(self, message: object) -> None:
        """Queues a message within `with`, and otherwise waits until it is stored. Raises if the writer has failed."""
        self._runner.check()
        # A change of threads costs far more than the message. With a long queue, it gives the sender time to catch up.
        if self._is_in_block and self._outbox.has_room():
            self._outbox.append_unchecked(message)
            return

        async def append() -> None:
            self._writer.append(message)
            if not self._is_in_block:
                await self._writer.flush()

        self._runner.run(append)

    def ready(self) -> None:
        """Returns at once while little is queued, and otherwise when the queue has drained. Raises if the writer has failed."""
        if not self._outbox.has_room():
            self._runner.run(self._writer.ready)

    def flush(self) -> None:
        """Returns when all messages so far are stored. Raises if the writer has failed."""
        self._runner.run(self._writer.flush)

    def close(self) -> None:
        """Flushes, and closes the stream with the last batch."""
        self._runner.run(self._writer.close)

    def release(self) -> None:
        """Flushes, and leaves the stream open."""
        self._runner.run(self._writer.release)

    def __enter__(self) -> Self:
        self._is_in_block = True
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._runner.run(lambda: self._writer.__aexit__(kind, error, traceback))


class Weir:
    """See `AsyncWeir`, whose methods it has. Any thread can use it, and so can a forked process."""

    def __init__(self, nodes: str | Sequence[str], **options: Unpack[ConnectionOptions]) -> None:
        self._connect: Callable[[], AsyncWeir] = lambda: AsyncWeir(nodes, **options)
        # By process id. A forked process has its parent's connections, but not its threads.
        self._runners: dict[int, ClientRunner] = {}
        self._own_runner()

    def _own_runner(self) -> ClientRunner:
        """It takes no lock, as one from before gevent's patches would block all greenlets."""
        process = os.getpid()
        if process not in self._runners:
            runner = ClientRunner(self._connect())
            weakref.finalize(self, runner.stop_soon).atexit = False
            # Another thread may have been faster.
            if self._runners.setdefault(process, runner) is not runner:
                runner.stop_soon()
        return self._runners[process]

    def _run(self, work: Callable[[AsyncWeir], Awaitable[T]]) -> T:
        runner = self._own_runner()
        return runner.run(lambda: work(runner.client))

    @property
    def replies(self) -> Replies:
        return Replies(self._replies_of_process)

    def _replies_of_process(self) -> tuple[Runner, AsyncReplies]:
        runner = self._own_runner()
        return runner, runner.client.replies

    def request(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        json: object = None,
    ) -> httpx.Response:
        return self._run(lambda weir: weir.request(method, path, headers=headers, body=body, json=json))

    def url(self, name: str) -> str:
        return self._own_runner().client.url(name)

    def create(self, name: str, **options: Unpack[CreateOptions]) -> Position:
        return self._run(lambda weir: weir.create(name, **options))

    def append(self, name: str, messages: Sequence[object], **options: Unpack[AppendOptions]) -> Position:
        return self._run(lambda weir: weir.append(name, messages, **options))

    def close(self, name: str, **conditions: Unpack[Conditions]) -> Position:
        return self._run(lambda weir: weir.close(name, **conditions))

    def delete(self, name: str, **conditions: Unpack[Conditions]) -> None:
        self._run(lambda weir: weir.delete(name, **conditions))

    def trim(self, name: str, before: str, **conditions: Unpack[Conditions]) -> str:
        return self._run(lambda weir: weir.trim(name, before, **conditions))

    def writer(self, name: str, **options: Unpack[WriterOptions]) -> Writer:
        return Writer(self, self._own_runner(), self._run(lambda weir: weir.writer(name, **options)))

    def head(self, name: str) -> StreamInfo | None:
        return self._run(lambda weir: weir.head(name))

    def read(self, name: str, *, max_bytes: int | None = None, **options: Unpack[ReadOptions]) -> Batch:
        return self._run(lambda weir: weir.read(name, max_bytes=max_bytes, **options))

    def pages_backwards(self, name: str, **options: Unpack[PageOptions]) -> Generator[Page, None, None]:
        runner = self._own_runner()
        yield from runner.iterate(runner.client.pages_backwards(name, **options))

    def follow(self, name: str, **options: Unpack[FollowOptions]) -> Generator[Batch, None, None]:
        runner = self._own_runner()
        if on_restart := options.get("on_restart"):
            options["on_restart"] = partial(call_in_thread, on_restart)
        yield from runner.iterate(runner.client.follow(name, **options))

    def list(self, **options: Unpack[ListOptions]) -> StreamList:
        return self._run(lambda weir: weir.list(**options))

    def usage(self, prefix: str) -> Usage:
        return self._run(lambda weir: weir.usage(prefix))

    def link(self, name: str, seconds: float) -> str:
        return self._run(lambda weir: weir.link(name, seconds))

    def links(self, name: str, seconds: float) -> Sequence[str]:
        return self._run(lambda weir: weir.links(name, seconds))

    def work(self, name: str, pattern: str, handler: Handler, **options: Unpack[WorkOptions]) -> None:
        """The handler runs in threads. On the main thread, SIGTERM stops the worker and raises `SystemExit`, unless it has a handler."""
        runner = self._own_runner()
        workers = runner.client._workers
        worker = workers.prepare(name, pattern, handler, options, None)
        blocking.work(runner, workers, worker, bool(options.get("until_idle")))

    def receiver(
        self, name: str, pattern: str, handler: Handler, *, url: str, **options: Unpack[ReceiverOptions]
    ) -> WebhookReceiver:
        job = receiver_job(name, pattern, handler, url, options, None)
        self._run(lambda weir: weir._workers.subscribe(job))
        # A web server may fork before the first request.
        return lambda body, headers: self._run(lambda weir: weir._workers.receive(job, body, headers))

    def verify_webhook(
        self, body: bytes, headers: Mapping[str, str], *, subscription: str, root: str | None = None
    ) -> Wake:
        return self._run(lambda weir: weir.verify_webhook(body, headers, subscription=subscription, root=root))

    def disconnect(self) -> None:
        if runner := self._runners.get(os.getpid()):
            runner.disconnect()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()
