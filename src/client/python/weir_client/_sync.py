"""The client that blocks. It runs the one for asyncio in a thread, which also sends batches and keep-alives between calls."""

import asyncio
import atexit
import logging
import multiprocessing.util
import os
import sys
import threading
import weakref
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from types import TracebackType
from typing import ParamSpec, Self, TypeVar, Unpack

import httpx

from ._client import AsyncWeir
from ._connection import ConnectionOptions
from ._errors import WeirError
from ._follow import FollowOptions
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._writer import AsyncWriter, WriterOptions

P = ParamSpec("P")
T = TypeVar("T")


# The processes in which a writer has lost messages, and no call could raise that.
_processes_with_loss: set[int] = set()


@atexit.register
def _fail_after_loss() -> None:
    """Python ignores the exceptions of exit handlers. This one runs after those that were registered since the import."""
    if os.getpid() in _processes_with_loss:
        logging.shutdown()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(1)


class LastingExecutor(ThreadPoolExecutor):
    """Resolves host names and gets tokens also at the program's exit, when Python's executors take no more work."""

    def submit(self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        try:
            return super().submit(work, *args, **kwargs)
        except RuntimeError:
            future: Future[T] = Future()
            future.set_result(work(*args, **kwargs))
            return future


class Runner:
    """An event loop in a thread, with its client."""

    def __init__(self, client: AsyncWeir) -> None:
        self.client = client
        self.process = os.getpid()
        self.is_stopped = False
        self._loop = asyncio.new_event_loop()
        self._loop.set_default_executor(LastingExecutor())
        self._thread = threading.Thread(target=self._loop.run_forever, name="weir-client", daemon=True)
        self._thread.start()
        # A program that ends without a flush must not lose its last messages.
        atexit.register(self.stop_unattended)
        if multiprocessing.parent_process():
            # Such a child may end without calling those handlers.
            multiprocessing.util.Finalize(None, self.stop_unattended, exitpriority=0)

    def run(self, work: Callable[[], Awaitable[T]]) -> T:
        if self.is_stopped or self.process != os.getpid():
            raise ValueError("the client is disconnected, or this writer or reader is the parent process's")
        if threading.current_thread() is self._thread:
            raise ValueError("on_restart cannot use the client")

        async def run() -> T:
            return await work()

        future = asyncio.run_coroutine_threadsafe(run(), self._loop)
        try:
            return future.result()
        finally:
            # After Ctrl-C.
            future.cancel()

    def stop_in_background(self) -> None:
        """For the garbage collector, which may run in any thread, and must not wait."""
        if not self.is_stopped and self.process == os.getpid():
            threading.Thread(target=self.stop_unattended, name="weir-client-stop").start()

    def stop_unattended(self) -> None:
        try:
            self.stop()
        except WeirError:
            _processes_with_loss.add(self.process)
            raise

    def stop(self) -> None:
        atexit.unregister(self.stop_unattended)
        if self.is_stopped or self.process != os.getpid():
            return
        try:
            self.run(self._disconnect)
        finally:
            self.is_stopped = True
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()

    async def _disconnect(self) -> None:
        try:
            await self.client.disconnect()
        finally:
            # Other threads may wait for these.
            others = asyncio.all_tasks() - {asyncio.current_task()}
            for task in others:
                task.cancel()
            await asyncio.gather(*others, return_exceptions=True)
            await self._loop.shutdown_asyncgens()


class Writer:
    """See `AsyncWriter`."""

    def __init__(self, client: "Weir", runner: Runner, writer: AsyncWriter) -> None:
        # A client stops once nothing refers to it.
        self._client = client
        self._runner = runner
        self._writer = writer
        self._aborted: threading.Event | None = None

    @property
    def aborted(self) -> threading.Event:
        """Set when the writer fails, as when somebody else closes or deletes the stream."""
        if self._aborted is None:
            aborted = self._aborted = threading.Event()

            async def watch() -> None:
                event = self._writer.aborted
                self._writer._task.add_done_callback(lambda _: aborted.set() if event.is_set() else None)

            self._runner.run(watch)
        return self._aborted

    @property
    def position(self) -> Position:
        """The stream's tail when the last batch was acknowledged."""
        return self._writer.position

    def append(self, message: object) -> None:
        """Queues a message. Raises if the writer has failed."""

        async def append() -> None:
            self._writer.append(message)

        self._runner.run(append)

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
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._runner.run(lambda: self._writer.__aexit__(kind, error, traceback))


class Weir:
    """See `AsyncWeir`, whose methods it has. Any thread can use it, and so can a forked process."""

    def __init__(self, nodes: str | Sequence[str], **options: Unpack[ConnectionOptions]) -> None:
        self._connect: Callable[[], AsyncWeir] = lambda: AsyncWeir(nodes, **options)
        self._runner = self._start_runner()
        self._replacing = threading.Lock()

    def _start_runner(self) -> Runner:
        runner = Runner(self._connect())
        weakref.finalize(self, runner.stop_in_background).atexit = False
        return runner

    def _own_runner(self) -> Runner:
        # A forked process has its parent's connections, but not its threads.
        if self._runner.process != os.getpid():
            with self._replacing:
                if self._runner.process != os.getpid():
                    self._runner = self._start_runner()
        return self._runner

    def _run(self, work: Callable[[AsyncWeir], Awaitable[T]]) -> T:
        runner = self._own_runner()
        return runner.run(lambda: work(runner.client))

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

    def create(self, name: str, **options: Unpack[CreateOptions]) -> Position:
        return self._run(lambda weir: weir.create(name, **options))

    def append(self, name: str, messages: Sequence[object], **options: Unpack[AppendOptions]) -> Position:
        return self._run(lambda weir: weir.append(name, messages, **options))

    def close(self, name: str, **conditions: Unpack[Conditions]) -> Position:
        return self._run(lambda weir: weir.close(name, **conditions))

    def delete(self, name: str, **conditions: Unpack[Conditions]) -> None:
        self._run(lambda weir: weir.delete(name, **conditions))

    def writer(self, name: str, **options: Unpack[WriterOptions]) -> Writer:
        return Writer(self, self._own_runner(), self._run(lambda weir: weir.writer(name, **options)))

    def head(self, name: str) -> StreamInfo | None:
        return self._run(lambda weir: weir.head(name))

    def read(self, name: str, **options: Unpack[ReadOptions]) -> Batch:
        return self._run(lambda weir: weir.read(name, **options))

    def follow(self, name: str, **options: Unpack[FollowOptions]) -> Generator[Batch, None, None]:
        runner = self._own_runner()
        batches = runner.client.follow(name, **options)
        # The event loop closes `batches` once nothing refers to it.
        while batch := runner.run(lambda: anext(batches, None)):
            yield batch

    def link(self, name: str, seconds: float) -> str:
        return self._run(lambda weir: weir.link(name, seconds))

    def disconnect(self) -> None:
        self._runner.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()
