"""Chunks, messages and parts are plain JSON objects. The AI SDK refuses `null` for a field that is only optional."""

import json
from typing import Any

from .._messages import to_json

Chunk = dict[str, Any]
"""The AI SDK's `UIMessageChunk`."""
Message = dict[str, Any]
"""The AI SDK's `UIMessage`."""
Part = dict[str, Any]

# These have the application's own values, which may be `null`.
NULLABLE = {"input", "output", "rawInput", "inputSchemaInput", "data"}


def without_nulls(source: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in source.items() if value is not None or name in NULLABLE}


def pick(source: dict[str, Any], *names: str, **renamed: str) -> dict[str, Any]:
    """Those of the fields that are present. `new="old"` gives one another name."""
    wanted = {name: name for name in names} | renamed
    return without_nulls({new: source[old] for new, old in wanted.items() if old in source})


def omit(source: dict[str, Any], *names: str) -> dict[str, Any]:
    return {name: value for name, value in source.items() if name not in names}


def is_tool(part: Part) -> bool:
    kind: str = part["type"]
    return kind == "dynamic-tool" or kind.startswith("tool-")


def current_step(parts: list[Part]) -> int:
    """The index of the first part after the last `step-start`."""
    return max((index + 1 for index, part in enumerate(parts) if part["type"] == "step-start"), default=0)


def message_without_nulls(message: Message) -> Message:
    parts = [without_nulls(part) for part in message["parts"]]
    for part in parts:
        if "approval" in part:
            part["approval"] = without_nulls(part["approval"])
    return without_nulls(message) | {"parts": parts}


def snapshot(source: dict[str, Any]) -> dict[str, Any]:
    """A copy as it would be stored. Raises for a value that JSON lacks."""
    copy: dict[str, Any] = json.loads(to_json(source))
    return copy
