"""The bytes that a page has not read yet. The loop adds them, and a task or a thread takes them."""

import asyncio
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import aclosing

from .._connection import log_error_once
from .._django import release_if_sent_by_django
from .._threads import Latch, call_soon

# While a page is this far behind, nothing more is kept for it.
BUFFER_BYTES = 1024 * 1024

ENDED_LOOP = (
    "the event loop of this reply has ended before its response was sent. A WSGI server, such as Django's runserver, ends "
    "the loop with the async view: use the blocking client Weir there, or an ASGI server such as Uvicorn"
)
HELD_BACK = (
    "Django under ASGI reads a blocking response to its end before it sends any of it, so the page gets its reply in one "
    "piece: use AsyncWeir in an async view"
)


class PageBuffer:
    """It has no lock. Each counter is changed by one side, and each side announces its wait before it checks for the last time."""

    def __init__(self) -> None:
        self.has_ended = False
        self._loop = asyncio.get_running_loop()
        self._pieces: deque[bytes] = deque()
        self._added_bytes = 0
        self._taken_bytes = 0
        self._error: Exception | None = None
        self._reader_wakes: deque[Callable[[], object]] = deque()
        self._has_bytes = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()

    # The loop's side.

    def is_full(self) -> bool:
        return self._added_bytes - self._taken_bytes >= BUFFER_BYTES and not self.has_ended

    def add(self, piece: bytes) -> None:
        if piece and not self.has_ended:
            self._added_bytes += len(piece)
            self._pieces.append(piece)
            self._wake_reader()

    def add_if_empty(self, piece: bytes) -> None:
        if not self._pieces:
            self.add(piece)

    async def until_room(self) -> None:
        while True:
            self._has_room.clear()
            if not self.is_full():
                break
            await self._has_room.wait()
        self._has_room.set()

    def end(self) -> None:
        self.has_ended = True
        self._has_room.set()
        self._wake_reader()

    def discard(self, error: Exception | None = None) -> None:
        """Ends without the rest. The reader gets the error."""
        self._error = self._error or error
        self._pieces.clear()
        self.end()

    def _wake_reader(self) -> None:
        self._has_bytes.set()
        while self._reader_wakes:
            self._reader_wakes.pop()()

    # The reader's side.

    async def body(self, opening: bytes, on_leave: Callable[[], None]) -> AsyncGenerator[bytes, None]:
        """`on_leave` is called also if the body is dropped unread."""
        pieces = self._pieces_until_left(opening, on_leave)
        # Only a generator that has begun cleans up when it is dropped. But the loop's end closes it silently.
        await anext(pieces)
        return self._unless_loop_has_ended(pieces)

    async def _unless_loop_has_ended(self, pieces: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
        if self._loop.is_closed():
            raise RuntimeError(ENDED_LOOP)
        async with aclosing(pieces):
            await release_if_sent_by_django()
            async for piece in pieces:
                yield piece

    async def _pieces_until_left(self, opening: bytes, on_leave: Callable[[], None]) -> AsyncGenerator[bytes, None]:
        try:
            yield b""
            yield opening
            while self._has_more():
                if piece := self._take():
                    yield piece
                else:
                    self._has_bytes.clear()
                    await self._has_bytes.wait()
        finally:
            on_leave()

    def blocking_body(self, opening: bytes, new_latch: Callable[[], Latch]) -> Generator[bytes, None, None]:
        """Reads in place of `body`, without a turn of the loop for each piece."""
        yield opening
        while self._has_more():
            if piece := self._take():
                yield piece
                continue
            latch = new_latch()
            self._reader_wakes.append(latch.open)
            if not self._pieces and not self.has_ended:
                latch.wait()

    def _has_more(self) -> bool:
        # In this order, as the last piece is added before the end.
        has_more = not self.has_ended or bool(self._pieces)
        if self._error:
            raise self._error
        return has_more

    def _take(self) -> bytes:
        pieces = []
        try:
            for _ in range(len(self._pieces)):
                pieces.append(self._pieces.popleft())
        except IndexError:
            return b""
        taken = b"".join(pieces)
        self._taken_bytes += len(taken)
        if not self._has_room.is_set():
            call_soon(self._loop, self._has_room.set)
        return taken


def check_reader() -> None:
    """Call it in a blocking body. Only Django lets asgiref itself iterate one, as `list`."""
    if sys._getframe(2).f_globals.get("__name__") == "asgiref.sync":
        log_error_once(HELD_BACK)
