"""Makes sure that a reply begins with its message's id, by which a page replaces a copy that it has, and ends."""

import asyncio
import contextlib
import re
import secrets
from collections.abc import Callable
from typing import Literal

from .._connection import warn_once
from .._errors import WeirError
from ._decoder import Decoder
from ._fields import Chunk, snapshot, without_nulls

# What an application yields before the model's chunks, whose `start` has the message's id.
EARLY_TYPES = re.compile(r"data-.*|source-.*|file|message-metadata")
HOLD_SECONDS = 0.1
MAX_HELD_CHUNKS = 100
LATE_ID = 'a reply announced its id only after its first part was sent: yield the chunk "start" before any other'


class Framer:
    def __init__(
        self, decoder: Decoder, append: Callable[[Chunk], None], continued_id: str | None, has_on_end: bool
    ) -> None:
        self._decoder = decoder
        self._append = append
        self._continued_id = continued_id
        self._has_on_end = has_on_end
        self._id: Literal["missing", "provisional", "final"] = "missing"
        self._has_end = False
        # Early chunks that wait for the id.
        self._held: list[Chunk] = []

    def add(self, item: object) -> None:
        for chunk in self._decoder.feed(item):
            self._add(chunk)

    def _add(self, chunk: Chunk) -> None:
        if chunk["type"] == "start":
            self._start(chunk)
            return
        self._has_end = chunk["type"] == "finish"
        # Transient data is no part of the message, so it needs no id.
        if self._id != "missing" or (chunk.get("transient") and not self._held):
            self._append(chunk)
            return
        self._held.append(snapshot(chunk))
        if self._continued_id or not EARLY_TYPES.fullmatch(chunk["type"]) or len(self._held) >= MAX_HELD_CHUNKS:
            self.release()
        elif len(self._held) == 1:
            asyncio.get_running_loop().call_later(HOLD_SECONDS, self.release)

    def release(self) -> None:
        """Stops waiting for the application's id."""
        if not self._held:
            return
        # A writer that has failed raises its error again when it is closed.
        with contextlib.suppress(WeirError):
            self._start({"type": "start"})
        self._held.clear()
        if not self._continued_id:
            self._id = "provisional"

    def end(self) -> None:
        for chunk in self._decoder.finish():
            self._add(chunk)
        self.release()
        if not self._has_end:
            self._append({"type": "finish"})

    def _start(self, chunk: Chunk) -> None:
        self._append(without_nulls(chunk | {"messageId": self._choose_id(chunk.get("messageId"))}))
        self._id = "final"
        for held in self._held:
            self._append(held)
        self._held.clear()

    def _choose_id(self, own: str | None) -> str | None:
        """A page takes a second id for a second message. That is the lesser evil only if the application saves under its own."""
        if self._id == "missing":
            return own or self._continued_id or secrets.token_hex(16)
        if self._id == "final" or not own:
            return None
        warn_once(LATE_ID)
        return None if self._has_on_end else own
