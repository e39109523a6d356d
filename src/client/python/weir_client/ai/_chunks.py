"""Turns a reply's stream into the chunks that the AI SDK reads."""

from collections.abc import Callable
from itertools import groupby

from .._replies.format import ReplyState
from .._streams import Batch
from ._fields import Chunk, Message, current_step, is_tool, pick

INTERRUPTED = "The reply was interrupted."
"""The message of `useChat`'s error for a reply whose backend is gone."""

# The message of the error itself may have secrets.
FAILURE: Chunk = {"type": "error", "errorText": "An error occurred."}

Rebuild = Callable[[Message], list[Chunk]]


class ReplyChunks:
    """Follows the chunks of one reply, and gives it a proper end however its stream ends."""

    def __init__(self, rebuild: Rebuild | None = None) -> None:
        """Without `rebuild`, the reader must have the message that the reply continues."""
        self.state: ReplyState = "streaming"
        self.message_id: str | None = None
        # Whether the message's last step has any tool call.
        self.step_has_calls = False
        self._rebuild = rebuild
        # The state that the writer has announced.
        self._announced: ReplyState | None = None
        # The chunks that would end the parts in progress, by their type and id.
        self._ends: dict[tuple[str, object], Chunk] = {}

    def add(self, batch: Batch) -> list[Chunk]:
        chunks: list[Chunk] = []
        for chunk in join_texts(join_inputs(with_last_id(batch.messages))):
            if is_claim(chunk):
                chunks += self._continue(chunk["continues"])
                continue
            # `useChat` reads nothing after an error.
            if chunk["type"] == "error":
                chunks += self.end_parts()
            self._track(chunk)
            chunks.append(chunk)
        if batch.closed:
            chunks += self.end_parts()
            self.state = self._announced or ("interrupted" if batch.abandoned else "stopped")
            if not self._announced:
                chunks.append({"type": "error", "errorText": INTERRUPTED} if batch.abandoned else {"type": "abort"})
        return chunks

    def end_parts(self) -> list[Chunk]:
        ends = list(self._ends.values())
        self._ends.clear()
        return ends

    def _continue(self, message: Message | None) -> list[Chunk]:
        """Returns the chunks that the reader needs of the message."""
        if not message:
            return []
        parts = message["parts"]
        self.message_id = message["id"]
        self.step_has_calls = any(map(is_tool, parts[current_step(parts) :]))
        return self._rebuild(message) if self._rebuild else []

    def _track(self, chunk: Chunk) -> None:
        self.step_has_calls |= chunk["type"].startswith("tool-")
        match chunk["type"]:
            case "start":
                self.message_id = chunk.get("messageId") or self.message_id
            case "text-start" | "reasoning-start":
                end = chunk["type"].replace("-start", "-end")
                self._ends[end, chunk.get("id")] = {"type": end, **pick(chunk, "id")}
            case "text-end" | "reasoning-end":
                self._ends.pop((chunk["type"], chunk.get("id")), None)
            case "finish-step" | "reset-step":
                # The SDK may forget the parts here, and would then refuse their ends.
                self._ends.clear()
            case "start-step":
                self.step_has_calls = False
                # Another model's stream follows one that has finished.
                if self._announced in ("complete", "interrupted"):
                    self._announced = None
            case "error":
                self._announced = "failed"
            case "abort":
                self._announced = self._announced or "stopped"
            case "finish" if chunk.get("finishReason") == "interrupted":
                # The provider's response has ended early.
                self._announced = self._announced or "interrupted"
            case "finish":
                self._announced = self._announced or "complete"


def claim_of(continues: Message | None) -> Chunk:
    """The first message of a reply's stream. It decides which request writes the reply, and has the message that this adds to."""
    return {"type": "start", "continues": continues}


def is_claim(chunk: Chunk) -> bool:
    return chunk["type"] == "start" and "continues" in chunk


def with_last_id(chunks: list[Chunk]) -> list[Chunk]:
    """The application's id may follow a generated one. A reader that gets both at once needs no message under the first."""
    ids = [chunk["messageId"] for chunk in chunks if has_id(chunk)]
    return [chunk | {"messageId": ids[-1]} if has_id(chunk) else chunk for chunk in chunks]


def has_id(chunk: Chunk) -> bool:
    return chunk["type"] == "start" and bool(chunk.get("messageId"))


def join_inputs(chunks: list[Chunk]) -> list[Chunk]:
    """The SDK parses all of a tool's input again for each delta. Those of several calls may alternate."""
    joined: list[Chunk] = []
    current: dict[str, list[str]] = {}
    # By the index of the first delta. Adding each to a string would take quadratic time.
    texts: dict[int, list[str]] = {}
    for chunk in chunks:
        match chunk:
            case {"type": "tool-input-delta", "toolCallId": str(call), "inputTextDelta": str(text)}:
                if call in current:
                    current[call].append(text)
                    continue
                current[call] = texts[len(joined)] = [text]
            case {"type": "tool-input-start", "toolCallId": str(call)}:
                current.pop(call, None)
        joined.append(chunk)
    for index, pieces in texts.items():
        joined[index] = joined[index] | {"inputTextDelta": "".join(pieces)}
    return joined


def join_texts(chunks: list[Chunk]) -> list[Chunk]:
    """A reload would otherwise render the page once for each token so far."""
    joined: list[Chunk] = []
    for part, group in groupby(chunks, part_of_delta):
        run = list(group)
        joined += [join_deltas(run)] if part else run
    return joined


def join_deltas(deltas: list[Chunk]) -> Chunk:
    with_metadata = next((chunk for chunk in reversed(deltas) if chunk.get("providerMetadata") is not None), {})
    text = "".join(chunk["delta"] for chunk in deltas)
    return deltas[-1] | pick(with_metadata, "providerMetadata") | {"delta": text}


def part_of_delta(chunk: Chunk) -> tuple[str, object] | None:
    if chunk["type"] in ("text-delta", "reasoning-delta") and isinstance(chunk.get("delta"), str):
        return chunk["type"], chunk.get("id")
    return None
