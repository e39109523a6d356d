"""Runs the application's functions away from the background loop: plain ones in threads, and `async` ones on their own loop."""

import asyncio
import contextvars
import inspect
import queue
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import ParamSpec, TypeVar

from .._django import closing_connections
from .._runner import call_for_future, run_on

P = ParamSpec("P")
T = TypeVar("T")


class Host:
    def __init__(self, loop: asyncio.AbstractEventLoop | None) -> None:
        self._loop = loop
        self._threads = ReusedThreads()

    @property
    def is_gone(self) -> bool:
        return self._loop is not None and self._loop.is_closed()

    async def call(self, function: Callable[[], object], is_async: bool) -> None:
        """A plain function may return an awaitable, as `lambda` does around an `async` one."""
        result = function() if is_async else await self._in_thread(function)
        if inspect.isawaitable(result):
            await self._on_loop(result)

    def close(self) -> None:
        self._threads.shutdown()

    async def _in_thread(self, function: Callable[[], object]) -> object:
        call = partial(contextvars.copy_context().run, closing_connections, call_for_future, function)
        return await asyncio.get_running_loop().run_in_executor(self._threads, call)

    async def _on_loop(self, result: Awaitable[object]) -> None:
        if not self._loop:
            raise TypeError("the function has returned an awaitable, which needs AsyncWeir")
        await run_on(self._loop, lambda: result)


class ReusedThreads(Executor):
    """
    A thread lasts as long as the worker, and with it a connection that the handler keeps there. Python's own pool would take no
    more work after the main thread's end.
    """

    def __init__(self) -> None:
        self._work: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._count = 0
        # Its operations are atomic.
        self._idle: list[None] = []

    def submit(self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()

        def run() -> None:
            try:
                settle = partial(future.set_result, work(*args, **kwargs))
            except BaseException as error:  # noqa: BLE001 (the future raises it)
                settle = partial(future.set_exception, error)
            # The caller may submit more at once.
            self._idle.append(None)
            settle()

        if self._idle:
            self._idle.pop()
        else:
            threading.Thread(target=self._serve, name="weir-worker", daemon=True).start()
            self._count += 1
        self._work.put(run)
        return future

    def shutdown(self, wait: bool = False, *, cancel_futures: bool = False) -> None:
        """It never waits."""
        for _ in range(self._count):
            self._work.put(None)

    def _serve(self) -> None:
        while run := self._work.get():
            run()
