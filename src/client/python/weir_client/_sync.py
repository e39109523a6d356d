"""The client that blocks. It runs the one for asyncio in a thread, which also sends batches and keep-alives between calls."""

import asyncio
import atexit
import contextlib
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
from ._follow import FollowOptions
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._writer import AsyncWriter, WriterOptions

P = ParamSpec("P")
T = TypeVar("T")


class LastingExecutor(ThreadPoolExecutor):
    """Resolves host names and gets tokens also after the main thread's end, when Python's executors take no more work."""

    def submit(self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        try:
            return super().submit(work, *args, **kwargs)
        except RuntimeError:
            future: Future[T] = Future()
            future.set_result(work(*args, **kwargs))
            return future


_runners: "weakref.WeakSet[Runner]" = weakref.WeakSet()


@atexit.register
def _stop_runners() -> None:
    """A daemon thread or a suspended generator may never leave its `with` block. The runner's thread prints a loss."""
    for runner in list(_runners):
        runner.stop()


class Runner:
    """An event loop in a thread, with its client."""

    def __init__(self, client: AsyncWeir) -> None:
        self.client = client
        self.process = os.getpid()
        self._is_stopped = False
        # No call may reach the loop after its tasks are cancelled, as it would wait for ever.
        self._submitting = threading.RLock()
        self._stop = asyncio.Event()
        self._loop = asyncio.new_event_loop()
        self._loop.set_default_executor(LastingExecutor())
        self._thread = threading.Thread(target=self._run_loop, name="weir-client", daemon=True)
        self._thread.start()
        _runners.add(self)

    def _is_running(self) -> bool:
        # The thread neither survives a fork, nor runs while the interpreter is finalized.
        return not self._is_stopped and self.process == os.getpid() and not sys.is_finalizing()

    def run(self, work: Callable[[], Awaitable[T]]) -> T:
        if not self._is_running():
            raise ValueError("the client is disconnected, or this writer or reader is the parent process's")
        if threading.current_thread() is self._thread:
            raise ValueError("on_restart cannot use the client")

        async def run() -> T:
            return await work()

        with self._submitting:
            if self._is_stopped:
                raise ValueError("the client is disconnected")
            future = asyncio.run_coroutine_threadsafe(run(), self._loop)
        try:
            return future.result()
        finally:
            # After Ctrl-C.
            future.cancel()

    def stop_soon(self) -> None:
        """Does not wait, so the garbage collector can call it in any thread."""
        if self._is_running():
            # The loop may have closed since.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._stop.set)

    def stop(self) -> None:
        self.stop_soon()
        if self.process == os.getpid():
            self._thread.join()

    def disconnect(self) -> None:
        if not self._is_running():
            return
        try:
            self.run(self.client.disconnect)
        finally:
            self.stop_soon()
        self._thread.join()

    def _run_loop(self) -> None:
        with contextlib.closing(self._loop):
            self._loop.run_until_complete(self._stop.wait())
            with self._submitting:
                self._is_stopped = True
            self._loop.run_until_complete(self._shut_down())

    async def _shut_down(self) -> None:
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
    """
    See `AsyncWriter`. It queues messages only within its `with` block, whose end stores them or raises. At the program's
    exit, an error could no longer change the exit code.
    """

    def __init__(self, client: "Weir", runner: Runner, writer: AsyncWriter) -> None:
        # A client stops once nothing refers to it.
        self._client = client
        self._runner = runner
        self._writer = writer
        self._is_in_block = False
        self._aborted: threading.Event | None = None

    @property
    def aborted(self) -> threading.Event:
        """Set when the writer fails, as when somebody else closes or deletes the stream."""
        if self._aborted is None:
            aborted = self._aborted = threading.Event()

            async def watch() -> None:
                event = self._writer.aborted
                self._writer._sender.task.add_done_callback(lambda _: aborted.set() if event.is_set() else None)

            self._runner.run(watch)
        return self._aborted

    @property
    def position(self) -> Position:
        """The stream's tail when the last batch was acknowledged."""
        return self._writer.position

    def append(self, message: object) -> None:
        """Queues a message within `with`, and otherwise waits until it is stored. Raises if the writer has failed."""

        async def append() -> None:
            self._writer.append(message)
            if not self._is_in_block:
                await self._writer.flush()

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
        self._runner = self._start_runner()
        self._replacing = threading.Lock()

    def _start_runner(self) -> Runner:
        runner = Runner(self._connect())
        weakref.finalize(self, runner.stop_soon).atexit = False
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
        self._runner.disconnect()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()
