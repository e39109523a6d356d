"""Sends a reply to the page as the AI SDK's own event stream."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass

from .._client import AsyncWeir
from .._errors import WeirError, is_transient
from .._messages import encode
from .._streams import Batch
from .._tasks import start_task
from ..ai._chunks import FAILURE, Rebuild, ReplyChunks
from ..ai._fields import Chunk
from ..ai._options import ReplyOptions, report
from .response import Response

HEADERS = {
    "content-type": "text/event-stream",
    # Middleware that compresses would hold the events back.
    "cache-control": "no-cache, no-transform",
    "x-vercel-ai-ui-message-stream": "v1",
    "x-accel-buffering": "no",
}
# Proxies close a silent response, and some servers send the headers only with the first bytes.
COMMENT = b":\n\n"
SILENCE_SECONDS = 10
DONE = b"data: [DONE]\n\n"
UNREACHABLE: Chunk = {"type": "error", "errorText": "The reply cannot be reached."}


@dataclass
class Relay:
    weir: AsyncWeir
    batches: AsyncGenerator[Batch, None]
    # The response ends only after this.
    work: asyncio.Task[None]
    options: ReplyOptions
    rebuild: Rebuild | None = None
    on_leave: Callable[[], None] | None = None

    async def response(self) -> Response:
        body = self._body()
        # Only a generator that has begun cleans up when it is closed or dropped.
        await anext(body)
        return Response(status=200, headers=dict(HEADERS), body=body)

    async def _body(self) -> AsyncGenerator[bytes, None]:
        """
        Another task does the reading. Once the page has left, Starlette cancels every wait of this one, also those that would
        close a connection. That task never waits for the page, as a framework may leave a body without closing it.
        """
        reply = ReplyChunks(self.rebuild)
        pieces: asyncio.Queue[bytes | None] = asyncio.Queue()
        reader = start_task(self._read(reply, pieces.put_nowait), self.weir)
        reader.add_done_callback(lambda _: pieces.put_nowait(None))
        try:
            yield b""
            yield COMMENT
            while piece := await next_piece(pieces):
                yield piece
            # A client that disconnects cancels its tasks.
            last = [UNREACHABLE] if reader.cancelled() else reader.result()
            yield as_events(reply.end_parts() + last) + DONE
        finally:
            reader.cancel()
            if self.on_leave:
                self.on_leave()

    async def _read(self, reply: ReplyChunks, send: Callable[[bytes], None]) -> list[Chunk]:
        """Returns the chunks that end the response."""
        last: list[Chunk] = []
        try:
            async with aclosing(self.batches):
                async for batch in self.batches:
                    chunks = reply.add(batch)
                    if batch.closed:
                        chunks, last = split_at_error(chunks)
                    if chunks:
                        send(as_events(chunks))
        except Exception as error:  # noqa: BLE001 (it is reported)
            await report(error, self.options)
            is_outage = isinstance(error, WeirError) and is_transient(error)
            return [UNREACHABLE if is_outage else FAILURE]
        # Unlike awaiting the task, this does not pass a cancellation on.
        await asyncio.wait([self.work])
        return last


async def next_piece(pieces: asyncio.Queue[bytes | None]) -> bytes | None:
    try:
        async with asyncio.timeout(SILENCE_SECONDS):
            return await pieces.get()
    except TimeoutError:
        return COMMENT


def split_at_error(chunks: list[Chunk]) -> tuple[list[Chunk], list[Chunk]]:
    """A page leaves at an error, which may end a serverless function before it has saved the reply."""
    index = next((index for index, chunk in enumerate(chunks) if chunk["type"] == "error"), len(chunks))
    return chunks[:index], chunks[index:]


def as_events(chunks: list[Chunk]) -> bytes:
    return b"".join(b"data: %b\n\n" % encode("json", chunk) for chunk in chunks)
