"""A scripted model. A real one takes the same messages, and streams its text likewise."""

import time
from collections.abc import Iterator

SCRIPT = "This answer is scripted. Reload the page, ask in another session, or kill the worker while it is written."


def run_model(messages: list[dict[str, str]]) -> Iterator[str]:
    for word in f"You asked: “{messages[-1]['content']}” {SCRIPT}".split():
        time.sleep(0.2)
        yield f"{word} "
