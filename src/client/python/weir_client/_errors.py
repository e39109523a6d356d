"""Errors, and how a response becomes one."""

import contextlib
import ssl
from typing import Literal

import httpx

from ._repeat import GATEWAY_ERRORS, is_worth_repeating

PROBLEM_TYPE = "application/problem+json"
# Has the type of a problem whose body is left out, as in a response to HEAD.
PROBLEM_HEADER = "weir-problem"
PROBLEM_PREFIX = "urn:weir:problem:"

# The type of a response that names no problem, such as a proxy's. Only Weir's own word counts for the state of a stream.
TYPE_OF_STATUS = {
    401: "login-needed",
    403: "forbidden",
    429: "overloaded",
    **dict.fromkeys(GATEWAY_ERRORS, "unavailable"),
}
MISSING = {"stream-not-found", "stream-gone"}
# The same request may succeed later.
TRANSIENT = {
    "unavailable",
    "outcome-unknown",
    "overloaded",
    "limit-reached",
    "body-timeout",
    "internal",
    "storage-full",
}

RestartReason = Literal["trimmed", "replaced", "deleted", "snapshot-trimmed"]


class WeirError(Exception):
    """A request was refused, or got no response."""

    def __init__(
        self,
        message: str,
        type: str = "unknown",
        response: httpx.Response | None = None,
        *,
        is_outcome_unknown: bool = False,
    ) -> None:
        super().__init__(message)
        self.type = type
        """The problem's type without its prefix, such as `stream-closed`. Weir's reference lists them all."""
        self.status = response.status_code if response else 0
        """0 without a response."""
        self.headers = response.headers if response else httpx.Headers()
        self.is_outcome_unknown = is_outcome_unknown
        """Whether the write may have taken effect all the same, as an attempt got no response."""
        self.abandoned = type == "stream-closed" and "weir-abandoned" in self.headers
        """For a writer's `stream-closed`: whether the writer timeout has closed the stream, rather than a client."""


class RestartError(WeirError):
    """A reader cannot continue. Discard what it has built from the stream, and start again."""

    def __init__(self, message: str, type: str = "offset-trimmed", reason: RestartReason = "trimmed") -> None:
        super().__init__(message, type)
        self.reason = reason
        """
        - `trimmed`: messages that the reader lacks were dropped.
        - `replaced`: the stream was created again, the cluster was restored or recovered, or the offset is another stream's.
        - `deleted`: the stream is gone, and the reader waits for the next one.
        - `snapshot-trimmed`: the stream has lost its beginning, and has no snapshot that makes up for it.
        """


def closed_error(name: str, abandoned: bool, refusal: WeirError | None = None) -> WeirError:
    """`refusal` is the error of a write, if it was one that found the stream closed."""
    error = refusal or WeirError(f"the stream {name} is closed", "stream-closed", httpx.Response(httpx.codes.CONFLICT))
    if abandoned:
        error.abandoned = True
        error.args = (f"{error} (abandoned: its writer timeout ran out)",)
    return error


def is_transient(error: WeirError) -> bool:
    return error.type in TRANSIENT or is_worth_repeating(error.status, error.type)


def is_permanent(error: WeirError) -> bool:
    """Whether a request has failed for a cause that only another configuration removes: a certificate, or no TLS at all."""
    cause = error.__cause__
    while cause and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    return isinstance(cause, ssl.SSLCertVerificationError) or getattr(cause, "reason", None) == "WRONG_VERSION_NUMBER"


def is_problem(headers: httpx.Headers) -> bool:
    """Whether an error response is Weir's own, rather than a proxy's."""
    content_type: str = headers.get("content-type", "")
    return content_type.startswith(PROBLEM_TYPE)


def restart_error(name: str, reason: RestartReason, type: str = "offset-trimmed") -> RestartError:
    return RestartError(f"the reader of {name} must start again: {reason}", type, reason)


def as_restart(error: WeirError, name: str, offset: str | None) -> WeirError:
    """Turns the errors after which a reader must start again into one. `offset` is where the read was to begin."""
    if isinstance(error, RestartError):
        return error
    if error.type == "offset-trimmed":
        return restart_error(name, "snapshot-trimmed" if offset == "snapshot" else "trimmed")
    if error.type in ("offset-gone", "incarnation-mismatch", "offset-beyond-tail"):
        return restart_error(name, "replaced", error.type)
    return error


def parse_problem(response: httpx.Response) -> tuple[str | None, str]:
    """The type, if Weir itself has named one, and the explanation."""
    with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError):
        body = response.json()
        # Subscriptions have the protocol's format.
        if "error" in body:
            return body["error"]["code"].lower().replace("_", "-"), body["error"]["message"]
        if body["type"].startswith(PROBLEM_PREFIX):
            return body["type"].removeprefix(PROBLEM_PREFIX), body["detail"]
    return response.headers.get(PROBLEM_HEADER), response.text[:200]
