"""Keeps the token or the link of one call or writer until it is refused."""

import asyncio
import contextvars
import inspect
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable
from typing import TypeVar

from ._runner import background_loop, call_for_future, is_background, run_on

T = TypeVar("T")

Secret = str | Callable[[], str | None | Awaitable[str | None]] | None

# A call that has timed out keeps its thread, so a function that hangs would take ever more of them.
MAX_CALLS = 8

# Within the requests of a writer, which run in the background: the loop that has opened it.
writer_loop: contextvars.ContextVar[asyncio.AbstractEventLoop] = contextvars.ContextVar("writer_loop")


def calling_loop() -> asyncio.AbstractEventLoop:
    """The loop that a request is made for. An async function must run there, as it may use that loop's connections."""
    loop = asyncio.get_running_loop()
    opener = writer_loop.get(loop)
    return opener if is_background(loop) and not opener.is_closed() else loop


async def await_on(loop: asyncio.AbstractEventLoop, value: Awaitable[T]) -> T:
    """The end of that loop fails only this attempt, whose request may carry the items of other loops' writers."""
    try:
        return await run_on(loop, lambda: value)
    except asyncio.CancelledError as cause:
        task = asyncio.current_task()
        if task and task.cancelling():
            raise
        raise RuntimeError("the function that supplies the credentials was cancelled") from cause


class Credential:
    """The application's loop and the sender share it. It is renewed in the background, where nothing blocks."""

    def __init__(self, secret: Secret) -> None:
        self._secret = secret
        self._value = None if callable(secret) else secret
        self._is_current = not callable(secret)
        # A forked process has another loop, and may have inherited a lock that is held.
        self._renewing: dict[asyncio.AbstractEventLoop, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._calls: dict[asyncio.AbstractEventLoop, asyncio.Semaphore] = {}

    def for_caller(self) -> "Credential":
        """A function may return the token of the current user, so no other caller may get its result."""
        if not callable(self._secret):
            return self
        own = Credential(self._secret)
        own._calls = self._calls
        return own

    @property
    def identity(self) -> Hashable:
        """It is equal for two credentials only if their next requests would have the same secret."""
        return self._value if self._is_current else self

    async def get(self, timeout: float | None = None) -> str | None:
        if not self._is_current and callable(self._secret):
            caller = calling_loop()
            async with asyncio.timeout(timeout):
                await run_on(background_loop(), lambda: self._renew(caller))
        return self._value.strip() if self._value else None

    async def _renew(self, caller: asyncio.AbstractEventLoop) -> None:
        loop = asyncio.get_running_loop()
        async with self._renewing[loop]:
            if self._is_current or not callable(self._secret):
                return
            # A plain function may block.
            value = await self._call_in_thread(self._secret)
            if inspect.isawaitable(value):
                self._value = await await_on(caller, value)
            else:
                self._value = value
            self._is_current = True

    async def _call_in_thread(self, function: Callable[[], T]) -> T:
        loop = asyncio.get_running_loop()
        calls = self._calls.setdefault(loop, asyncio.Semaphore(MAX_CALLS))
        await calls.acquire()
        call = loop.run_in_executor(None, contextvars.copy_context().run, call_for_future, function)
        call.add_done_callback(lambda _: calls.release())
        return await asyncio.shield(call)

    def discard(self, refused: str | None) -> bool:
        """Drops a value, unless a concurrent request has replaced it. Returns whether there can be another."""
        if refused == (self._value.strip() if self._value else None):
            self._is_current = not callable(self._secret)
        return callable(self._secret)
