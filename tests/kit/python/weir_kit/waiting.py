"""Waits for conditions."""

import time
from collections.abc import Callable, Iterator
from typing import TypeVar

# Long enough for a busy machine. Only a test that fails waits this long.
TIMEOUT_S = 120
POLL_S = 0.01

T = TypeVar("T")


class Failure(Exception):
    """A check that failed, or a measurement that cannot be made."""


def attempts(timeout_s: float = TIMEOUT_S, poll_s: float = POLL_S) -> Iterator[None]:
    """Yields at once, and then after each pause until the time is up. Use it to report a timeout in your own way."""
    deadline = time.monotonic() + timeout_s
    yield
    while time.monotonic() < deadline:
        time.sleep(poll_s)
        yield


def wait_until(
    condition: Callable[[], T | None],
    what: str = "a condition",
    timeout_s: float = TIMEOUT_S,
    poll_s: float = POLL_S,
    tolerate: tuple[type[Exception], ...] = (),
) -> T:
    """Returns the first true result of `condition`. An error of a type in `tolerate` counts as a false result."""
    last_error = None
    for _ in attempts(timeout_s, poll_s):
        try:
            if result := condition():
                return result
        except tolerate as error:
            last_error = error
    raise Failure(f"timed out after {timeout_s} s waiting for {what}") from last_error
