"""Turns a session's events into the events of the next answer. Nothing here concerns Weir."""

from collections.abc import Iterator

from model import run_model

Event = dict[str, str]


def run_agent(history: list[Event]) -> Iterator[Event]:
    yield {"type": "start"}
    for text in run_model(messages_of(history)):
        yield {"type": "text", "text": text}
    yield {"type": "end"}


def messages_of(history: list[Event]) -> list[dict[str, str]]:
    """The model sees only the answers that have ended."""
    messages = []
    draft = ""
    for event in history:
        match event["type"]:
            case "question":
                messages.append({"role": "user", "content": event["text"]})
            case "start":
                draft = ""
            case "text":
                draft += event["text"]
            case "end":
                messages.append({"role": "assistant", "content": draft})
    return messages
