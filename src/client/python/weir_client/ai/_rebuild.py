"""A page that resumes starts from an empty message. If the reply continues one, the page needs that as chunks first."""

from collections.abc import Iterator

from .._messages import to_json
from ._fields import Chunk, Message, Part, is_tool, omit, pick, without_nulls


def chunks_of(message: Message, has_responses: bool = True) -> list[Chunk]:
    """`has_responses` says whether the page knows the chunk for the response to an approval."""
    chunks = [{"type": "start", **pick(message, messageId="id", messageMetadata="metadata")}]
    step: Part = {}
    for index, part in enumerate(message["parts"]):
        if part["type"] == "step-start":
            chunks += end_of_step(step)
            step = without_nulls(part)
        chunks.extend(chunks_of_part(without_nulls(part), part.get("id") or f"earlier-{index}", has_responses))
    return chunks + end_of_step(step)


def end_of_step(step: Part) -> list[Chunk]:
    """The part that starts a step keeps the fields of the chunk that finishes it, such as `runningToolResults`."""
    return [step | {"type": "finish-step"}] if len(step) > 1 else []


def chunks_for_version_6(message: Message) -> list[Chunk]:
    """`ai` 6 refuses the response to an approval. A granted one is left out, as it is invalid without its response."""
    parts = [omit(part, "approval") if is_approved(part) else part for part in message["parts"]]
    return chunks_of(message | {"parts": parts}, has_responses=False)


def is_approved(part: Part) -> bool:
    return bool(part.get("approval") and part["approval"].get("approved"))


def chunks_of_part(part: Part, id: str, has_responses: bool) -> Iterator[Chunk]:
    kind = part["type"]
    if kind == "step-start":
        yield {"type": "start-step"}
    elif is_tool(part):
        yield from chunks_of_tool(part, has_responses)
    elif kind in ("text", "reasoning"):
        yield {"type": f"{kind}-start", "id": id}
        yield {"type": f"{kind}-delta", "id": id, "delta": part["text"]}
        # Some versions of the SDK refuse a field that they do not know.
        yield omit(part, "text", "state") | {"type": f"{kind}-end", "id": id}
    else:
        yield part


def chunks_of_tool(part: Part, has_responses: bool) -> Iterator[Chunk]:
    yield from chunks_of_input(part, has_responses)
    if "approval" in part:
        yield from chunks_of_approval(part, has_responses)
    result = call_of(part) | pick(part, providerMetadata="resultProviderMetadata")
    match part["state"]:
        case "output-available":
            yield {"type": "tool-output-available", **result, "output": part.get("output"), **pick(part, "preliminary")}
        case "output-error":
            yield {"type": "tool-output-error", "providerExecuted": False, **result, **pick(part, "errorText")}
        case "output-denied":
            yield {"type": "tool-output-denied", **pick(part, "toolCallId")}


def call_of(part: Part) -> Chunk:
    return pick(part, "toolCallId", "providerExecuted", "toolMetadata") | {"dynamic": part["type"] == "dynamic-tool"}


def chunks_of_input(part: Part, has_responses: bool) -> Iterator[Chunk]:
    """
    `tool-input-available` runs the page's `onToolCall` again, unless it names the provider as the executor, which a later chunk
    must take back. A delta does not, but leaves a `rawInput` that only an output removes, and that a backend may refuse.
    That is the lesser harm: only a call that waits for its result may run.
    """
    named = call_of(part) | pick(part, "title", providerMetadata="callProviderMetadata")
    named["toolName"] = part["toolName"] if named["dynamic"] else part["type"].removeprefix("tool-")
    state = part["state"]
    available = {"type": "tool-input-available", **named, "input": part.get("input", part.get("rawInput"))}
    is_answered = part.get("approval", {}).get("approved") is not None
    is_taken_back = has_responses if is_answered else state == "output-error"
    if state == "input-available":
        yield available
    elif is_taken_back and state != "output-available":
        yield available | {"providerExecuted": True}
    else:
        yield {"type": "tool-input-start", **named, **pick(part, "inputEncoding")}
        yield {"type": "tool-input-delta", "toolCallId": part["toolCallId"], "inputTextDelta": input_text(part)}


def input_text(part: Part) -> str:
    if part["state"] == "input-streaming" and isinstance(text := part.get("rawInput"), str):
        return text
    return to_json(part["input"]) if "input" in part else ""


def chunks_of_approval(part: Part, has_responses: bool) -> Iterator[Chunk]:
    approval = without_nulls(part["approval"])
    rest = omit(approval, "id", "approved", "reason", "requestReason", "descriptor")
    request = pick(approval, approvalId="id", approvalDescriptor="descriptor", reason="requestReason")
    yield {**rest, **request, "type": "tool-approval-request", "toolCallId": part["toolCallId"]}
    if "approved" not in approval:
        return
    if has_responses:
        response = pick(approval, "approved", "reason", approvalId="id")
        yield {"type": "tool-approval-response", **response, "providerExecuted": part.get("providerExecuted", False)}
    else:
        # Only a denial gets here. This ends its request, so that the user is not asked twice.
        yield {"type": "tool-output-denied", **pick(part, "toolCallId")}
