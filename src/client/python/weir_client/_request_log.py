"""httpx logs each request at the level INFO, which would be a line for nearly every token, and would show signed links."""

import contextlib
import logging
import re
from collections.abc import Iterator
from contextvars import ContextVar

_httpx_log = logging.getLogger("httpx")
_is_own_request = ContextVar("weir_client_request", default=False)


@contextlib.contextmanager
def logged_at_debug() -> Iterator[None]:
    """The application's own requests keep their level."""
    token = _is_own_request.set(True)
    try:
        yield
    finally:
        # The garbage collector may close a suspended request in another context.
        with contextlib.suppress(ValueError):
            _is_own_request.reset(token)


def log_direct_request(method: str, url: str, status: int) -> None:
    """The line that httpx would log for a request that has bypassed it."""
    _httpx_log.debug('HTTP Request: %s %s "HTTP/1.1 %d"', method, url, status)


def _demote(record: logging.LogRecord) -> bool:
    if not _is_own_request.get():
        return True
    if not _httpx_log.isEnabledFor(logging.DEBUG):
        return False
    record.levelno = logging.DEBUG
    record.levelname = logging.getLevelName(logging.DEBUG)
    record.msg = re.sub(r"link=[^&\s]+", "link=***", record.getMessage())
    record.args = ()
    return True


_httpx_log.addFilter(_demote)
