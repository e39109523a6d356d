"""How a reply of any JSON events is stored and sent."""

import asyncio
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from .._connection import log
from .._errors import WeirError
from .._messages import Json, encode_json
from .._streams import Batch
from .format import EndState, Format, ReplyState
from .model import Sink

# The field of the package's own messages. Events are stored as they are, unless they could be taken for one of those.
MARK = "weir-reply"
QUOTED_MARK = encode_json(MARK)
STORED_STATES: tuple[EndState, ...] = ("complete", "failed", "interrupted")
# How soon an `EventSource` reconnects. Its own default is 3 s.
RETRY_MS = 500
# Stands for the incarnation in the ids of a reply without a stream.
UNSTORED = "unstored"

EVENTS = Format(claim={MARK: "begin"}, endings={state: [{MARK: state}] for state in STORED_STATES})


def message_of(event: object) -> object:
    """The message shares nothing with the event, which its model may change."""
    encoded = encode_json(event)
    return {MARK: "event", "event": json.loads(encoded)} if QUOTED_MARK in encoded else Json(encoded)


class EventCopier:
    def __init__(self, sink: Sink) -> None:
        self._sink = sink

    def add(self, event: object) -> None:
        self._sink.append(message_of(event))

    def release(self) -> None:
        """It holds nothing back."""

    def end(self) -> None:
        """The draft adds the last message."""


def mark_of(message: object) -> Any:
    return message.get(MARK) if isinstance(message, dict) else None


class EventReader:
    """Takes the events and the state of a reply from consecutive batches of its stream."""

    def __init__(self, name: str) -> None:
        self.state: ReplyState = "streaming"
        # How many events it has read.
        self.count = 0
        self._name = name
        self._has_claim = False

    def add(self, batch: Batch) -> list[Any]:
        events = []
        for message in batch.messages:
            mark = mark_of(message)
            if not self._has_claim:
                self._require_claim(mark)
            elif mark in STORED_STATES:
                self.state = mark
            else:
                events.append(message["event"] if mark == "event" else message)
        self.count += len(events)
        if batch.closed and self.state == "streaming":
            self.state = "interrupted" if batch.abandoned else "stopped"
        return events

    def _require_claim(self, mark: object) -> None:
        if mark != "begin":
            raise WeirError(f"{self._name} was not written by replies.begin or replies.write", "invalid-reply")
        self._has_claim = True


@dataclass(frozen=True)
class EventId:
    """What a page has, by the id of its last event."""

    incarnation: str
    # Absent after the end.
    number: int | None


def parse_event_id(text: str) -> EventId | None:
    match = re.fullmatch(r"([!-~]+):(end|[0-9]{1,15})", text)
    return EventId(match[1], None if match[2] == "end" else int(match[2])) if match else None


class EventView:
    """Ids count events, because an event is sent before it has an offset."""

    headers: Mapping[str, str] = {"content-type": "text/event-stream", "x-accel-buffering": "no"}
    opening = b"retry: %d\n\n" % RETRY_MS

    def __init__(
        self, name: str, incarnation: str, end_event: Callable[[EndState], object] | None, seen: int = 0
    ) -> None:
        """The page has `seen` so many events already."""
        self._reader = EventReader(name)
        self._seen = seen
        self._incarnation = incarnation.encode()
        self._end_event = end_event

    def has_ended(self) -> bool:
        return self._reader.state != "streaming"

    def is_final(self, message: object) -> bool:
        return mark_of(message) in STORED_STATES

    def events(self, batch: Batch) -> bytes:
        first = self._reader.count + 1
        fresh = ((n, event) for n, event in enumerate(self._reader.add(batch), first) if n > self._seen)
        return b"".join(b"id: %b:%d\ndata: %b\n\n" % (self._incarnation, n, encode_json(event)) for n, event in fresh)

    def closing(self, error: BaseException | None) -> bytes:
        known = self._reader.state
        # Without an end, the page reconnects to another backend.
        if known == "streaming" and isinstance(error, asyncio.CancelledError):
            return b""
        # No page has seen more than a complete reply has, unless its events were those of another.
        is_foreign = known == "complete" and self._reader.count < self._seen
        state = "interrupted" if known == "streaming" or is_foreign else known
        return b"id: %b:end\n%b\n" % (self._incarnation, self._end_fields(state))

    def is_empty(self, batch: Batch | None) -> bool:
        """Whether this last batch and the end have no data. Firefox and Safari would drop the end's id, and ask again."""
        return not (batch and self.events(batch)) and b"\ndata: " not in self.closing(None)

    def _end_fields(self, state: EndState) -> bytes:
        if self._end_event:
            try:
                event = self._end_event(state)
                return b"" if event is None else b"data: %b\n" % encode_json(event)
            except Exception:  # noqa: BLE001 (the page must still get an end)
                log.exception("end_event has failed")
        return b"event: end\ndata: %b\n" % encode_json({"state": state})
