"""Sends a reply to the page as the AI SDK's own event stream."""

import asyncio
from collections.abc import Mapping

from .._errors import WeirError, is_transient
from .._messages import encode_json
from .._replies.relay import COMMENT
from .._streams import Batch
from ._chunks import FAILURE, Rebuild, ReplyChunks
from ._fields import Chunk, without_nulls

DONE = b"data: [DONE]\n\n"
UNREACHABLE: Chunk = {"type": "error", "errorText": "The reply cannot be reached."}


class ChunkView:
    headers: Mapping[str, str] = {
        "content-type": "text/event-stream",
        "x-vercel-ai-ui-message-stream": "v1",
        "x-accel-buffering": "no",
    }
    opening = COMMENT

    def __init__(self, rebuild: Rebuild | None = None) -> None:
        self._reply = ReplyChunks(rebuild)
        # A page leaves at an error, which may end a serverless function before it has saved the reply.
        self._from_error: list[Chunk] = []

    def has_ended(self) -> bool:
        return self._reply.state != "streaming"

    def is_final(self, chunk: Chunk) -> bool:
        return chunk["type"] in ("finish", "error")

    def events(self, batch: Batch) -> bytes:
        chunks = self._reply.add(batch)
        if batch.closed:
            index = next((index for index, chunk in enumerate(chunks) if chunk["type"] == "error"), len(chunks))
            chunks, self._from_error = chunks[:index], chunks[index:]
        if self._reply.state == "stopped":
            index = len(chunks) - (bool(chunks) and chunks[-1]["type"] == "abort")
            chunks[index:index] = self._empty_step()
        return as_events(chunks)

    def closing(self, error: BaseException | None) -> bytes:
        if error is None:
            return as_events(self._from_error) + DONE
        is_outage = isinstance(error, asyncio.CancelledError) or (isinstance(error, WeirError) and is_transient(error))
        return as_events([*self._reply.end_parts(), UNREACHABLE if is_outage else FAILURE]) + DONE

    def _empty_step(self) -> list[Chunk]:
        """
        `useChat` ignores `abort`, and its rules for `sendAutomaticallyWhen` would continue a stopped reply whose last step has a
        tool's result or an approval. An empty step prevents that in all versions of the SDK. The page sees it only with the next change.
        """
        if not self._reply.step_has_calls:
            return []
        return [{"type": "start-step"}, without_nulls({"type": "start", "messageId": self._reply.message_id})]


def as_events(chunks: list[Chunk]) -> bytes:
    return b"".join(b"data: %b\n\n" % encode_json(chunk) for chunk in chunks)
