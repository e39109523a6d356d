"""Applies the chunks of tool calls to a message's parts."""

import contextlib

from ._fields import Chunk, Part, current_step, is_tool, pick
from ._partial_json import parse_partial

# The fields that a call loses with each new state.
STATE_FIELDS = ("input", "rawInput", "inputEncoding", "output", "errorText", "preliminary")


class ToolCalls:
    def __init__(self, parts: list[Part]) -> None:
        self._parts = parts
        streaming = [part for part in parts[current_step(parts) :] if part.get("state") == "input-streaming"]
        # The text so far of each call whose input has begun.
        self._inputs: dict[str, str] = {part["toolCallId"]: part.get("rawInput", "") for part in streaming}

    def add(self, chunk: Chunk) -> None:
        """Raises `LookupError` for a chunk of a call that has not begun."""
        match chunk["type"]:
            case "tool-input-start":
                self._inputs[chunk["toolCallId"]] = ""
                set_state(self._begin(chunk), "input-streaming", chunk, pick(chunk, "title", "inputEncoding"))
            case "tool-input-delta":
                self._add_input(chunk)
            case "tool-input-available":
                set_state(self._begin(chunk), "input-available", chunk, pick(chunk, "title", "input"))
            case "tool-input-error":
                set_state(self._begin(chunk), "output-error", chunk, pick(chunk, "input", "errorText"))
            case "tool-approval-request":
                approval = pick(chunk, id="approvalId", descriptor="approvalDescriptor", requestReason="reason")
                approval |= pick(chunk, "inputSchemaInput", "signature")
                if chunk.get("isAutomatic"):
                    approval["isAutomatic"] = True
                self._find(chunk).update(state="approval-requested", approval=approval)
            case "tool-approval-response":
                self._add_approval(chunk)
            case "tool-output-available":
                part = self._find(chunk)
                set_state(part, "output-available", chunk, pick(part, "input") | pick(chunk, "output", "preliminary"))
            case "tool-output-error":
                part = self._find(chunk)
                kept = pick(part, "input") if part["type"] == "dynamic-tool" else pick(part, "input", "rawInput")
                set_state(part, "output-error", chunk, kept | pick(chunk, "errorText"))
            case "tool-output-denied":
                self._find(chunk)["state"] = "output-denied"

    def _find(self, chunk: Chunk, first: int = 0) -> Part:
        for part in reversed(self._parts[first:]):
            if is_tool(part) and part["toolCallId"] == chunk["toolCallId"]:
                return part
        raise LookupError(chunk["toolCallId"])

    def _begin(self, chunk: Chunk) -> Part:
        """A model may use the id of an earlier step's call again."""
        name = chunk["toolName"]
        try:
            part = self._find(chunk, current_step(self._parts))
        except LookupError:
            kind = "dynamic-tool" if chunk.get("dynamic") else f"tool-{name}"
            part = {"type": kind, "toolCallId": chunk["toolCallId"]}
            self._parts.append(part)
        # The repair of a call may choose another tool.
        part.update({"toolName": name} if part["type"] == "dynamic-tool" else {"type": f"tool-{name}"})
        return part

    def _add_input(self, chunk: Chunk) -> None:
        part = self._find(chunk)
        self._inputs[chunk["toolCallId"]] += chunk["inputTextDelta"]
        text = self._inputs[chunk["toolCallId"]]
        fields = pick(part, "inputEncoding") | {"rawInput": text}
        with contextlib.suppress(ValueError, RecursionError):
            fields["input"] = text if part.get("inputEncoding") == "text" else parse_partial(text)
        set_state(part, "input-streaming", {}, fields)

    def _add_approval(self, chunk: Chunk) -> None:
        requests = {part["approval"]["id"]: part for part in self._parts if part.get("approval")}
        part = requests[chunk["approvalId"]]
        part["state"] = "approval-responded"
        part["approval"] |= pick(chunk, "approved", "reason")
        part.update(pick(chunk, "providerExecuted", callProviderMetadata="providerMetadata"))


def set_state(part: Part, state: str, chunk: Chunk, fields: Part) -> None:
    for name in STATE_FIELDS:
        part.pop(name, None)
    part.update(fields, state=state)
    part.update(pick(chunk, "toolMetadata", "providerExecuted"))
    if state.startswith("output-"):
        part.update(pick(chunk, resultProviderMetadata="providerMetadata"))
    else:
        part.update(pick(chunk, callProviderMetadata="providerMetadata"))
