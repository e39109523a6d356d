"""Replaces the model of the example `sessions`, so that an answer lasts as long as a test needs."""

import os
import time
from collections.abc import Iterator
from pathlib import Path


def run_model(messages: list[dict[str, str]]) -> Iterator[str]:
    """Names its worker. Once there is a file with the names of the worker and the question, it recites the history."""
    worker = os.environ["WORKER"]
    yield f"{worker}: "
    while not Path(f"{worker}-{messages[-1]['content']}").exists():
        time.sleep(0.02)
    print("finishing", messages[-1]["content"], flush=True)
    yield "[" + ", ".join(message["content"] for message in messages) + "]"
