"""Stands in for the stream of a reply that Weir does not store."""

import asyncio
from collections.abc import AsyncGenerator

from .._errors import closed_error
from .._streams import Batch
from ._fields import Chunk, snapshot


class MemoryStream:
    """It has one follower."""

    def __init__(self, name: str, claim: Chunk) -> None:
        self.aborted = asyncio.Event()
        """Set once the stream is closed."""
        self._name = name
        self._messages = [claim]
        self._changed = asyncio.Event()

    def append(self, chunk: Chunk) -> None:
        if self.aborted.is_set():
            raise closed_error(self._name, abandoned=False)
        self._messages.append(snapshot(chunk))
        self._changed.set()

    async def ready(self) -> None:
        """It never waits, as `on_end` needs all messages anyway."""

    def close(self) -> None:
        self.aborted.set()
        self._changed.set()

    def read(self, first: int = 0) -> Batch:
        # The application may change the reply that it gets.
        messages = [snapshot(message) for message in self._messages[first:]]
        closed = self.aborted.is_set()
        return Batch(messages=messages, closed=closed, abandoned=False, up_to_date=True, offset="", incarnation="")

    async def follow(self) -> AsyncGenerator[Batch, None]:
        count = 0
        while True:
            self._changed.clear()
            batch = self.read(count)
            count += len(batch.messages)
            yield batch
            if batch.closed:
                return
            await self._changed.wait()
