"""The sides and loads of replies.py."""

from pathlib import Path
from typing import NamedTuple

PYTHON_BACKEND = "backend in Python"


class Kind(NamedTuple):
    """A way to bring a reply to its page."""

    title: str
    server: str
    # What the pages read from: a key of BASELINES.
    source: str
    promise: str

    def runs_in(self, language: str) -> bool:
        return self.source == "servers" or (self.source == PYTHON_BACKEND) == (language == "python")


MAJORITY = "is on the disks of a majority"
KINDS = {
    "weir": Kind("Weir", "weir", "servers", MAJORITY),
    "nats": Kind("NATS", "nats", "servers", MAJORITY),
    "redis": Kind("Redis", "redis", "servers", "may not have reached a replica"),
    "weir-instant": Kind("Weir, instant", "weir", "backend", "is stored with the next batch"),
    "weir-relay": Kind("Weir, stored first", "weir", "backend", MAJORITY),
    "resumable-stream": Kind("resumable-stream", "redis", "backend", "is only in the backend's memory"),
    "weir-async": Kind("Weir, async", "weir", PYTHON_BACKEND, "is stored with the next batch"),
    "weir-blocking": Kind("Weir, blocking", "weir", PYTHON_BACKEND, "is stored with the next batch"),
}
# The side with which the others of the same source are compared.
BASELINES = {"servers": "nats", "backend": "resumable-stream", PYTHON_BACKEND: "weir-async"}


class Build(NamedTuple):
    name: str
    program: Path
    client: Path


class Side(NamedTuple):
    kind: str
    build: Build | None = None

    @property
    def name(self) -> str:
        return self.kind.replace("weir", self.build.name) if self.build else self.kind


class Load(NamedTuple):
    backends: int
    replies: int

    def __str__(self) -> str:
        return f"{self.backends}x{self.replies}"
