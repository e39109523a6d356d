"""Builds a message from its chunks, as `readUIMessageStream` of the AI SDK 7 does."""

import copy

from ._fields import Chunk, Message, Part, current_step, is_tool, pick
from ._tools import ToolCalls

# The chunks that are a whole part, with the fields that it keeps.
WHOLE_PARTS = {
    "custom": ("kind", "providerMetadata"),
    "file": ("mediaType", "url", "filename", "providerMetadata"),
    "reasoning-file": ("mediaType", "url", "providerMetadata"),
    "source-url": ("sourceId", "url", "title", "providerMetadata"),
    "source-document": ("sourceId", "mediaType", "title", "filename", "providerMetadata"),
    "steering-message": ("id", "parts"),
}


class MessageBuilder:
    def __init__(self, message: Message) -> None:
        self._begin(copy.deepcopy(message))

    def _begin(self, message: Message) -> None:
        self._message = message
        self._parts: list[Part] = message["parts"]
        self._tools = ToolCalls(self._parts)
        # The text and reasoning in progress, by type and id.
        self._texts: dict[tuple[str, str], Part] = {}
        # The SDK shows the start of a step only with the next change.
        self._shown = len(self._parts)

    def message(self) -> Message:
        return self._message | {"parts": self._parts[: self._shown]}

    def add(self, chunk: Chunk) -> None:
        """Raises `LookupError` or `TypeError` for a chunk that does not fit those before it."""
        if chunk["type"] == "start-step":
            self._parts.append({"type": "step-start"})
        elif self._apply(chunk):
            self._shown = len(self._parts)

    def _apply(self, chunk: Chunk) -> bool:
        """Returns whether the chunk concerns the message."""
        kind = chunk["type"]
        match kind.split("-", 1):
            case ["text" | "reasoning" as part_type, "start" | "delta" | "end" as event]:
                self._add_text(part_type, event, chunk)
            case ["tool", _]:
                self._tools.add(chunk)
            case ["data", _] if not chunk.get("transient"):
                self._add_data(chunk)
            case ["start"] if chunk.get("messageId") is not None:
                if chunk["messageId"] != self._message["id"]:
                    self._begin(empty_message(chunk["messageId"]))
                self._add_metadata(chunk)
            case ["start"] | ["finish"] | ["message", "metadata"] if chunk.get("messageMetadata") is not None:
                self._add_metadata(chunk)
            case ["finish", "step"]:
                return self._finish_step(chunk)
            case ["reset", "step"]:
                return self._reset_step()
            case _ if kind in WHOLE_PARTS:
                self._parts.append(pick(chunk, "type", *WHOLE_PARTS[kind]))
            case _:
                return False
        return True

    def _finish_step(self, chunk: Chunk) -> bool:
        """Notes the tools that outlast their step, each in the part that starts its step. Returns whether there are any."""
        for result in chunk.get("runningToolResults") or []:
            calls = (
                n for n, part in enumerate(self._parts) if is_tool(part) and part["toolCallId"] == result["toolCallId"]
            )
            self._extend_step(self._parts[: max(calls, default=0)], "runningToolResults", [result])
        if "lateToolCallIds" in chunk:
            self._extend_step(self._parts, "lateToolCallIds", chunk["lateToolCallIds"])
        return "runningToolResults" in chunk or "lateToolCallIds" in chunk

    def _extend_step(self, parts: list[Part], field: str, values: list[object]) -> None:
        if first := current_step(parts):
            parts[first - 1].setdefault(field, []).extend(values)

    def _reset_step(self) -> bool:
        """Returns whether the step had any parts."""
        first = current_step(self._parts)
        had_parts = first < len(self._parts)
        del self._parts[first:]
        self._texts.clear()
        self._tools = ToolCalls(self._parts)
        return had_parts

    def _add_text(self, part_type: str, event: str, chunk: Chunk) -> None:
        key = (part_type, chunk["id"])
        if event == "start":
            identity = pick(chunk, "id") if part_type == "reasoning" else {}
            self._texts[key] = {"type": part_type, **identity, "text": "", "state": "streaming"}
            self._parts.append(self._texts[key])
        part = self._texts[key]
        part.update(pick(chunk, "providerMetadata"))
        if event == "delta":
            part["text"] += chunk["delta"]
        elif event == "end":
            part.update(pick(chunk, "citations"), text=join_surrogates(part["text"]), state="done")
            del self._texts[key]

    def _add_data(self, chunk: Chunk) -> None:
        if chunk.get("id") is not None:
            for part in self._parts:
                if part["type"] == chunk["type"] and part.get("id") == chunk["id"]:
                    part["data"] = chunk.get("data")
                    return
        self._parts.append(dict(chunk))

    def _add_metadata(self, chunk: Chunk) -> None:
        if chunk.get("messageMetadata") is not None:
            self._message["metadata"] = merged(self._message.get("metadata"), chunk["messageMetadata"])


def empty_message(id: str) -> Message:
    return {"id": id, "role": "assistant", "parts": []}


def merged(base: object, changes: object) -> object:
    if not isinstance(base, dict) or not isinstance(changes, dict):
        return changes
    return base | {name: merged(base.get(name), value) for name, value in changes.items()}


def join_surrogates(text: str) -> str:
    """A backend in JavaScript may cut a character such as an emoji between two deltas."""
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass")
