"""Turns what a model yields into chunks."""

import json
from collections.abc import Callable

from .._follow import EventParser
from .._messages import to_plain
from ._chunks import FAILURE
from ._fields import Chunk, without_nulls

EVENT_FIELDS = (b"data:", b"event:", b"id:", b"retry:", b":")
EXPECTED = 'generate must yield chunks such as {"type": "text-delta", "id": "1", "delta": "Hi"}, or their event stream'
# The SDK refuses a chunk without its value, which an encoder that drops each `None` leaves out.
REQUIRED_VALUES = {
    "tool-input-available": "input",
    "tool-input-error": "input",
    "tool-output-available": "output",
    "message-metadata": "messageMetadata",
}


class Decoder:
    """Takes dicts, Pydantic models, and an event stream in pieces of any size."""

    def __init__(self, on_error: Callable[[Exception], object]) -> None:
        self._on_error = on_error
        self._events = EventParser()
        self._first_bytes = b""

    def feed(self, item: object) -> list[Chunk]:
        if isinstance(item, str):
            item = item.encode(errors="backslashreplace")
        values = self._parse(item) if isinstance(item, bytes) else [to_plain(item)]
        chunks = [as_chunk(value) for value in values]
        if not isinstance(item, dict):
            chunks = [self._hide_error(chunk) for chunk in chunks]
        # This is how Pydantic AI represents `[DONE]`.
        return [chunk for chunk in chunks if chunk["type"] != "done"]

    def finish(self) -> list[Chunk]:
        """The last event may lack its empty line."""
        return self.feed(b"\n\n")

    def _hide_error(self, chunk: Chunk) -> Chunk:
        """A framework such as Pydantic AI yields an exception's text instead of raising it. Only a dict has the application's words."""
        if chunk["type"] != "error":
            return chunk
        self._on_error(RuntimeError(f"the model has failed: {chunk.get('errorText')}"))
        return FAILURE

    def _parse(self, piece: bytes) -> list[object]:
        # A model's plain text would otherwise pass for a stream without events.
        first = (self._first_bytes + piece).lstrip()[: max(map(len, EVENT_FIELDS))]
        if not any(field.startswith(first[: len(field)]) for field in EVENT_FIELDS):
            raise TypeError(f"{EXPECTED}, not plain text")
        self._first_bytes = first
        # JSON escapes a CR, so this is part of a line's end.
        events = self._events.feed(piece.replace(b"\r", b""))
        return [json.loads(data) for _, data in events if data not in (b"", b"[DONE]")]


def as_chunk(value: object) -> Chunk:
    if not isinstance(value, dict) or not isinstance(value.get("type"), str):
        raise TypeError(f"{EXPECTED}, not this {type(value).__name__}")
    chunk = without_nulls(value)
    required = "data" if chunk["type"].startswith("data-") else REQUIRED_VALUES.get(chunk["type"])
    if required:
        chunk.setdefault(required, None)
    return chunk
