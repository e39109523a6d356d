"""A page that resumes starts from an empty message. If the reply continues one, the page needs that as chunks first."""

from collections.abc import Iterator

from .._messages import ENCODER
from ._fields import Chunk, Message, Part, is_tool, omit, pick, without_nulls


def chunks_of(message: Message) -> list[Chunk]:
    chunks = [{"type": "start", **pick(message, messageId="id", messageMetadata="metadata")}]
    for index, part in enumerate(message["parts"]):
        chunks.extend(chunks_of_part(without_nulls(part), f"earlier-{index}"))
    return chunks


def chunks_for_version_6(message: Message) -> list[Chunk]:
    """`ai` 6 refuses the response to an approval. A granted one is left out, as it is invalid without its response."""
    parts = [omit(part, "approval") if is_approved(part) else part for part in message["parts"]]
    return [chunk for chunk in chunks_of(message | {"parts": parts}) if chunk["type"] != "tool-approval-response"]


def is_approved(part: Part) -> bool:
    return bool(part.get("approval") and part["approval"].get("approved"))


def chunks_of_part(part: Part, id: str) -> Iterator[Chunk]:
    kind = part["type"]
    if kind == "step-start":
        yield {"type": "start-step"}
    elif is_tool(part):
        yield from chunks_of_tool(part)
    elif kind in ("text", "reasoning"):
        yield {"type": f"{kind}-start", "id": id}
        yield {"type": f"{kind}-delta", "id": id, "delta": part["text"]}
        # Some versions of the SDK refuse a field that they do not know.
        yield omit(part, "text", "state") | {"type": f"{kind}-end", "id": id}
    else:
        yield part


def chunks_of_tool(part: Part) -> Iterator[Chunk]:
    is_dynamic = part["type"] == "dynamic-tool"
    call = pick(part, "toolCallId", "providerExecuted", "toolMetadata") | {"dynamic": is_dynamic}
    named = call | pick(part, "title", providerMetadata="callProviderMetadata")
    named["toolName"] = part["toolName"] if is_dynamic else part["type"].removeprefix("tool-")
    if part["state"] == "input-available":
        yield {"type": "tool-input-available", **named, **pick(part, "input")}
        return
    # That chunk would run the page's tool again, so the input of any other call comes as a delta.
    yield {"type": "tool-input-start", **named}
    given = pick(part, input="rawInput") | pick(part, "input")
    yield input_delta(part, ENCODER.encode(given["input"]) if given else "")
    if "approval" in part:
        yield from chunks_of_approval(part)
    result = call | pick(part, providerMetadata="resultProviderMetadata")
    match part["state"]:
        case "output-available":
            yield {"type": "tool-output-available", **result, **pick(part, "output")}
        case "output-error":
            yield {"type": "tool-output-error", **result, **pick(part, "errorText")}
        case "output-denied":
            yield {"type": "tool-output-denied", **pick(part, "toolCallId")}


def chunks_of_approval(part: Part) -> Iterator[Chunk]:
    approval = without_nulls(part["approval"])
    rest = omit(approval, "id", "approved", "reason", "requestReason", "descriptor")
    request = pick(approval, approvalId="id", approvalDescriptor="descriptor", reason="requestReason")
    yield {**rest, **request, "type": "tool-approval-request", "toolCallId": part["toolCallId"]}
    if "approved" in approval:
        # Without the response, as in `ai` 6, the empty delta ends the request, so that the user is not asked twice.
        yield input_delta(part, "")
        yield {"type": "tool-approval-response", **pick(approval, "approved", "reason", approvalId="id")}


def input_delta(part: Part, text: str) -> Chunk:
    return {"type": "tool-input-delta", "toolCallId": part["toolCallId"], "inputTextDelta": text}
