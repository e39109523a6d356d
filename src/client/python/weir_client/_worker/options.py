"""What the application passes to a worker, and what its handler gets."""

import asyncio
import contextvars
import inspect
import math
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, Protocol, TypedDict

from .._connection import log
from .._producer import Fence

DEFAULT_CONCURRENCY = 32
DEFAULT_LEASE_SECONDS = 30


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivery:
    """Where a message, a close, a delete or a gap is."""

    stream: str
    incarnation: str | None
    """As the `incarnation` of a write, it keeps that from reaching a later stream of the same name. `fence` does so by itself."""
    offset: str
    """The offset after the message. Offsets of one stream sort as text, so store it to recognize a message that comes again."""
    attempt: int
    """1, unless an earlier attempt has failed or its worker was lost. After a crash, a message can also come again with 1."""
    key: str
    """The same in every attempt. As the `key` of an `append`, it stores that append once."""
    fence: Fence = field(repr=False)
    """As the `fence` of a writer or an `append`, it refuses this worker once a later one has written with its own."""
    _aborted: Callable[[], threading.Event] = field(default=threading.Event, repr=False, compare=False)

    @property
    def aborted(self) -> threading.Event:
        """Set when another worker may have taken the stream over. An `async` handler must not wait for it, but ask `is_set`."""
        return self._aborted()


Handler = Callable[[Any, Delivery], object]
"""If it raises, its stream waits, and the same message is delivered again."""


class StopEvent(Protocol):
    """An `Event` of `asyncio`, `threading` or `multiprocessing`."""

    def is_set(self) -> bool: ...


class WorkerOptions(TypedDict, total=False):
    concurrency: int
    """How many streams this process handles at once. 32 by default."""
    start: Literal["beginning", "now"]
    """With `now`, a new subscription skips the messages that exist."""
    lease_seconds: float
    """For how long the streams of a silent worker wait before another takes them. 30 by default."""
    root: str
    """The tenant's root that has the subscription. The pattern is relative to it, but `stream` is the full name."""
    on_close: Callable[[Delivery], object]
    """Called after the last message of a closed stream. It is retried like the handler, and so are the next two."""
    on_delete: Callable[[Delivery], object]
    """Called when a stream was deleted or has expired."""
    on_missed: Callable[[Delivery], object]
    """Called when messages before `offset` were trimmed or deleted before they were handled. By default, this is logged."""
    on_error: Callable[[BaseException, str | None], object]
    """Called for each failure that will be retried, with the stream if the handler or a read has failed. By default, it is logged."""


class WorkOptions(WorkerOptions, total=False):
    stop: StopEvent
    """Ends the worker once its running handlers have returned."""
    until_idle: bool
    """Ends the worker once all messages are handled."""


class ReceiverOptions(WorkerOptions, total=False):
    headers: Mapping[str, str]
    """Headers that Weir sends along."""


class Callback:
    """A function of the application."""

    def __init__(self, name: str, function: Callable[..., object], loop: asyncio.AbstractEventLoop | None) -> None:
        if not callable(function):
            raise TypeError(f"{name} must be a function, not {type(function).__name__}")
        self.function = function
        self.is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
        if self.is_async and not loop:
            raise TypeError(f"{name} is async, which needs AsyncWeir")


class Job:
    """The checked arguments of `work` or `receiver`."""

    def __init__(
        self,
        name: str,
        pattern: str,
        handler: Handler,
        options: WorkerOptions,
        loop: asyncio.AbstractEventLoop | None,
        webhook: Mapping[str, object] | None = None,
    ) -> None:
        """`loop` runs the `async` functions. The blocking client has none."""
        if not isinstance(name, str) or not isinstance(pattern, str):
            raise TypeError("a worker's name and pattern must be strings")
        if name in ("", ".", ".."):
            raise ValueError("a worker's name must not be empty, '.' or '..'")
        self.name = name
        self.loop = loop
        self.root = options.get("root") or None
        self.concurrency = options.get("concurrency", DEFAULT_CONCURRENCY)
        if not isinstance(self.concurrency, int) or self.concurrency < 1:
            raise ValueError("concurrency must be a positive integer")
        self.lease_seconds = options.get("lease_seconds", DEFAULT_LEASE_SECONDS)
        if not 0 < self.lease_seconds < math.inf:
            raise ValueError("lease_seconds must be more than 0, and finite")
        self.handler = Callback("the handler", handler, loop)
        self.on_missed = Callback("on_missed", options.get("on_missed", log_missed), loop)
        self.on_close = Callback("on_close", options["on_close"], loop) if "on_close" in options else None
        self.on_delete = Callback("on_delete", options["on_delete"], loop) if "on_delete" in options else None
        self.on_error = Callback("on_error", options["on_error"], loop) if "on_error" in options else None
        lease_ms = round(1000 * self.lease_seconds)
        settings = {"pattern": pattern, "start": options.get("start"), "lease_ttl_ms": lease_ms, "webhook": webhook}
        self.settings = {"type": "worker"} | {field: value for field, value in settings.items() if value is not None}
        # A receiver's worker outlives the request that starts it, so it must not have that request's context.
        self.context = contextvars.copy_context()


def log_missed(delivery: Delivery) -> None:
    text = "messages of %s before %s were trimmed or deleted before they were handled"
    log.warning(text, delivery.stream, delivery.offset)
