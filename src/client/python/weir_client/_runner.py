"""An event loop in a thread of its own, which goes on while the application is blocked."""

import asyncio
import atexit
import contextlib
import inspect
import os
import sys
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from concurrent.futures import CancelledError
from functools import partial
from typing import TypeVar

from ._django import closing_connections
from ._threads import Latch, call_soon, choose_threads, running_loop

T = TypeVar("T")

# So many paced requests begin together. Each makes room for the next when it ends, or after this time.
PACED_REQUESTS = 4
PACE_SECONDS = 0.01

_runners: dict[asyncio.AbstractEventLoop, "Runner"] = {}
# It also has those whose threads are about to end. Python's exit would freeze such a thread, and never free what that refers
# to. Through an error's traceback, this may include the application's unflushed files.
_stopped_at_exit: set[weakref.ref["Runner"]] = set()
# The runner that all instances of `AsyncWeir` share, by process id.
_shared: dict[int, "Runner"] = {}


def background_loop() -> asyncio.AbstractEventLoop:
    """A loop that the application cannot block: that of the calling `Weir`, or else the shared one."""
    loop = asyncio.get_running_loop()
    if is_background(loop):
        return loop
    process = os.getpid()
    if process not in _shared:
        runner = Runner()
        # Another thread may have been faster.
        if _shared.setdefault(process, runner) is not runner:
            runner.stop_soon()
    return _shared[process].loop


def is_background(loop: asyncio.AbstractEventLoop) -> bool:
    runner = _runners.get(loop)
    return runner is not None and runner.process == os.getpid()


async def result_of(work: Callable[[], Awaitable[T]]) -> T:
    return await work()


async def run_on(loop: asyncio.AbstractEventLoop, work: Callable[[], Awaitable[T]]) -> T:
    """Awaits work on a loop that may be another thread's. A cancellation is passed on."""
    if loop is asyncio.get_running_loop():
        return await work()
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(result_of(work), loop))


def call_for_future(function: Callable[[], T]) -> T:
    """A future cannot hold a `StopIteration`, as from a `next` without a match, and would never be done."""
    try:
        return function()
    except StopIteration as cause:
        raise RuntimeError("a function has raised StopIteration") from cause


async def call_in_thread(callback: Callable[[T], object], argument: T) -> None:
    """The application's function may block, and the loop has keep-alives to send."""
    result = await asyncio.to_thread(call_for_future, partial(closing_connections, callback, argument))
    if inspect.isawaitable(result):
        await result


@contextlib.asynccontextmanager
async def paced() -> AsyncIterator[None]:
    """Spreads a burst of requests on a background loop, whose turns would otherwise become too long for keep-alives."""
    loop = asyncio.get_running_loop()
    places = _runners[loop].places
    await places.acquire()
    with contextlib.ExitStack() as place:
        place.callback(places.release)
        timer = loop.call_later(PACE_SECONDS, place.close)
        place.callback(timer.cancel)
        yield


@atexit.register
def _stop_runners() -> None:
    """A daemon thread or a suspended generator may never leave its `with` block. The runner's thread prints a loss."""
    for reference in _stopped_at_exit.copy():
        runner = reference()
        # The shared runner has nothing to finish, and a later exit handler may need it.
        if runner and runner not in _shared.values():
            runner.stop()


class Runner:
    def __init__(self, finish: Callable[[], Awaitable[None]] | None = None) -> None:
        """`finish` is the loop's last work."""
        self.process = os.getpid()
        self.threads = choose_threads()
        self.places = asyncio.Semaphore(PACED_REQUESTS)
        self._finish = finish
        self._is_stopped = False
        # The calls that wait. The loop's end wakes those that have come too late.
        self._callers: set[Latch] = set()
        self._stop = asyncio.Event()
        self.loop, self._join = self.threads.start(self._run_loop)
        _runners[self.loop] = self
        _stopped_at_exit.add(weakref.ref(self, _stopped_at_exit.discard))

    def is_running(self) -> bool:
        # The thread neither survives a fork, nor runs while the interpreter is finalized.
        return not self._is_stopped and self.process == os.getpid() and not sys.is_finalizing()

    def check(self) -> None:
        if not self.is_running():
            raise ValueError("the client is disconnected, or this writer or reader belongs to the parent process")

    def run(self, work: Callable[[], Awaitable[T]]) -> T:
        """Blocks the calling thread until the work is done. It holds no lock, as a signal handler may use the client."""
        if running_loop() is self.loop:
            raise ValueError("the client cannot be used inside an async callback that the client itself runs")
        done = self.threads.new_latch()
        tasks: list[asyncio.Task[T]] = []

        def start() -> None:
            if not self._is_stopped:
                tasks.append(self.loop.create_task(result_of(work)))
                tasks[0].add_done_callback(lambda _: self._wake(done))

        self._callers.add(done)
        try:
            self.check()
            call_soon(self.loop, start)
            done.wait()
        except BaseException:
            self._callers.discard(done)
            # After Ctrl-C.
            if self.is_running():
                call_soon(self.loop, lambda: [task.cancel() for task in tasks])
            raise
        if not tasks:
            self.check()
        if tasks[0].cancelled():
            raise CancelledError
        # An error's traceback refers to this frame, which must not refer to the error in turn.
        return tasks.pop().result()

    def iterate(self, items: AsyncIterator[T]) -> Generator[T, None, None]:
        # The event loop closes `items` once nothing refers to it.
        while item := self.run(lambda: anext(items, None)):
            yield item

    def _wake(self, caller: Latch) -> None:
        self._callers.discard(caller)
        caller.open()

    def stop_soon(self) -> None:
        """Does not wait, so the garbage collector can call it in any thread."""
        if self.is_running():
            call_soon(self.loop, self._stop.set)

    def stop(self) -> None:
        self.stop_soon()
        if self.process == os.getpid():
            self._join()

    def _run_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        with contextlib.closing(loop):
            stopped = loop.create_task(self._stop.wait())
            while not stopped.done():
                # If a token function exits, its caller gets that exception, and other callers still need the loop.
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    loop.run_until_complete(stopped)
            self._is_stopped = True
            try:
                loop.run_until_complete(self._shut_down())
            finally:
                del _runners[loop]
                for caller in self._callers.copy():
                    self._wake(caller)

    async def _shut_down(self) -> None:
        try:
            if self._finish:
                await self._finish()
        finally:
            # Other threads may wait for these.
            others = asyncio.all_tasks() - {asyncio.current_task()}
            for task in others:
                task.cancel()
            await asyncio.gather(*others, return_exceptions=True)
            await self.loop.shutdown_asyncgens()
