"""Sends a request to one node after the other, until it has a response."""

import asyncio
import copy
import logging
import math
import re
import ssl
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from typing import TypedDict, TypeVar, cast
from urllib.parse import urlencode

import httpx

from ._credential import Credential, Secret
from ._errors import TYPE_OF_STATUS, WeirError, parse_problem
from ._nodes import Detour, Nodes
from ._pool import PoolingClient, Response, as_httpx, is_httpx_patched
from ._repeat import (
    READS,
    Slowdown,
    backoff,
    is_repeatable,
    is_worth_repeating,
    leaves_outcome_unknown,
    needs_incarnation,
    retry_after,
)
from ._request_log import logged_at_debug

# A Kubernetes Service keeps sending new connections to a pod that is cut off, and each of them costs this much.
CONNECT_SECONDS = 1
# A long-poll is silent until its time on the server is over.
LONG_POLL_SECONDS = 60
# The timeout doubles after so many in a row: the cluster may be slow instead of silent.
TIMEOUTS_PER_DOUBLING = 3
# A slow upload looks like a silent node. So when the timeout doubles, a body also gets the time that it takes at this rate.
UPLOAD_BYTES_PER_SECOND = 50_000
STORE_INTERVAL_SECONDS = 0.1
NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)
# Those of tracers, and those that httpx adds itself. Any other may name a user to a gateway.
ANONYMOUS_HEADER = re.compile(
    r"(accept|content|x-b3|x-datadog)-.*|accept|connection|host|user-agent|"
    r"b3|baggage|newrelic|sentry-trace|traceparent|tracestate|x-amzn-trace-id|x-cloud-trace-context|x-request-id"
)

log = logging.getLogger("weir_client")

Fields = Mapping[str, str | int | bool | None]
Options = TypeVar("Options", bound=Mapping[str, object])


class ConnectionOptions(TypedDict, total=False):
    token: Secret
    """A token or a JWT. A function is called for each request, writer and live reader, in its context, and again after 401."""
    timeout: float
    """How many seconds a node may be silent before the next one is tried. 5 by default."""
    retry_for: float
    """For how many seconds a request is repeated. 60 by default."""
    ssl_context: ssl.SSLContext
    """For a private CA, or a client certificate."""
    send_interval: float
    """The least time between two requests with the writers' batches, unless somebody waits for one. 0 by default."""
    store_interval: float
    """The same for the replies that a page gets from this process's memory. By default 0.1, or `send_interval` if that is longer."""


@dataclass
class Call:
    method: str
    path: str
    query: Fields = field(default_factory=dict)
    headers: Fields = field(default_factory=dict)
    body: bytes = b""
    # Sent instead of the token.
    link: Credential | None = None
    # The caller reads and closes the body of a success. Otherwise it arrives first, so that a broken one is repeated.
    is_streamed: bool = False
    is_bulk: bool = False
    # The application's own request, which may go to any route.
    is_raw: bool = False
    # Whether it may be sent again, although its method and headers do not show that.
    is_idempotent: bool = False
    # Shortens the timeout.
    timeout: float = math.inf


@dataclass
class Progress:
    """What the attempts of one call have in common."""

    credential: Credential
    deadline: float = math.inf
    may_repeat: bool = True
    failures: int = 0
    timeouts: int = 0
    was_renewed: bool = False
    is_outcome_unknown: bool = False
    detour: Detour = field(default_factory=Detour)
    # Those of the last attempt.
    secret: str | None = None
    sent_at: float = 0

    def note(self, cause: httpx.RequestError, is_write: bool) -> None:
        self.timeouts += isinstance(cause, httpx.TimeoutException)
        self.is_outcome_unknown |= is_write and not isinstance(cause, NOT_SENT)


@cache
def warn_once(warning: str) -> None:
    log.warning(warning)


@cache
def log_error_once(error: str) -> None:
    log.error(error)


def defined(fields: Fields) -> dict[str, str]:
    """Headers or parameters as text, without those that are `None` or `False`."""
    return {
        name: "true" if value is True else str(value)
        for name, value in fields.items()
        if value is not None and value is not False
    }


def checked(options: Options, kind: type) -> Options:
    """The options without those that are `None`. Python itself accepts any keyword for `**options`."""
    if unknown := options.keys() - kind.__annotations__.keys():
        raise TypeError(f"unknown option {min(unknown)!r}; the options are {', '.join(kind.__annotations__)}")
    return cast(Options, {name: value for name, value in options.items() if value is not None})


def interval(name: str, seconds: float) -> float:
    if not 0 <= seconds < math.inf:
        raise ValueError(f"{name} must be 0 seconds or more, and finite")
    return seconds


class Connection:
    """The application's event loop and the sender's use it at the same time."""

    def __init__(self, nodes: str | Sequence[str], options: ConnectionOptions) -> None:
        options = checked(options, ConnectionOptions)
        self.nodes = Nodes(nodes)
        self._token = Credential(options.get("token"))
        self._has_fixed_token = not callable(options.get("token"))
        self._is_for_one_caller = False
        self._timeout = options.get("timeout", 5)
        self.retry_for = options.get("retry_for", 60)
        # Weir sends at most one heartbeat per second.
        if not 1.5 <= self._timeout < 1e5:
            raise ValueError("timeout must be 1.5 seconds or more, and finite")
        self.send_interval = interval("send_interval", options.get("send_interval", 0))
        store_interval = options.get("store_interval", max(STORE_INTERVAL_SECONDS, self.send_interval))
        self.store_interval = interval("store_interval", store_interval)
        self.slowdown = Slowdown()
        self._http = PoolingClient(options.get("ssl_context", True))
        if not self._has_fixed_token:
            self._http.refuse_cookies()

    def for_caller(self) -> "Connection":
        """The same connection, all of whose requests have the token of the current caller."""
        own = copy.copy(self)
        own._token = self.credential()
        own._is_for_one_caller = True
        return own

    def credential(self) -> Credential:
        """The token for one call."""
        return self._token if self._is_for_one_caller else self._token.for_caller()

    @property
    def may_share(self) -> bool:
        """Whether its token is the only credential of a request, so that those with the same token may be combined."""
        return not self._http.adds_credentials

    @property
    def has_one_identity(self) -> bool:
        """Whether all callers have the same credentials, as far as it has seen. Only then may one act for another."""
        return self._has_fixed_token and self.may_share

    async def close(self) -> None:
        await self._http.aclose()

    def path_of(self, target: str) -> str:
        """What follows a node's URL in `target`, which may also be only that."""
        for node in ["", *self.nodes.urls]:
            if target.startswith(f"{node}/"):
                return target.removeprefix(node)
        raise ValueError("give a path that begins with /, or a URL on one of the nodes")

    async def call(self, call: Call) -> Response:
        """Returns only a success."""
        headers = {name.lower(): value for name, value in defined(call.headers).items()}
        credential = Credential(None) if "authorization" in headers else call.link or self.credential()
        if needs_incarnation(call.method, headers, bool(call.body)):
            incarnation = await self._incarnation(call.path, headers, credential)
            if incarnation is not None:
                headers["stream-incarnation"] = incarnation
                call = replace(call, headers=headers)
        may_repeat = call.is_idempotent or is_repeatable(call.method, headers, bool(call.body))
        return await self._repeat(call, credential, may_repeat)

    async def _repeat(self, call: Call, credential: Credential, may_repeat: bool) -> Response:
        progress = Progress(credential, time.monotonic() + self.retry_for, may_repeat)
        while True:
            node = self.nodes.choose(progress.detour)
            try:
                response = await self.attempt(node, call, progress)
            except WeirError as error:
                pause = self.pause_after(node, error, progress)
                if pause is None:
                    raise
                # The caller may cancel before any node has served it. A node that responds may lack only one group.
                if not error.status and node == self.nodes.current:
                    self.nodes.follow_if_failing(progress.detour)
            else:
                # A call's detour ends with it, so the next call would meet the same failure.
                self.nodes.follow(progress.detour)
                self.nodes.note_served(node, progress.detour)
                return response
            await asyncio.sleep(pause)

    def pause_after(self, node: str, error: WeirError, progress: Progress) -> float | None:
        """Prepares the next attempt of a request or an item. Returns the pause before it, or `None` to give up."""
        may_renew = error.status == 401 and not progress.was_renewed
        progress.was_renewed = may_renew and progress.credential.discard(progress.secret)
        if progress.was_renewed:
            return 0
        if error.status and not is_worth_repeating(error.status, error.type):
            self.nodes.note_served(node, progress.detour)
            return None
        progress.failures += 1
        pause = self._move_on(node, error, progress)
        if (progress.is_outcome_unknown and not progress.may_repeat) or time.monotonic() + pause >= progress.deadline:
            # If it has failed at every node, none is better.
            if progress.failures < len(self.nodes.urls):
                self.nodes.follow_if_failing(progress.detour)
            return None
        log.info("repeating a request: %s", error)
        return pause

    async def _incarnation(self, path: str, headers: Mapping[str, str], credential: Credential) -> str | None:
        """If the HEAD is refused, the write goes without, and gets its own response."""
        head = Call("HEAD", path, headers={"authorization": headers.get("authorization")})
        try:
            response = await self._repeat(head, credential, may_repeat=True)
        except WeirError as error:
            if not error.status or is_worth_repeating(error.status, error.type):
                raise
            return None
        incarnation: str | None = response.headers.get("stream-incarnation")
        return incarnation

    def _move_on(self, node: str, error: WeirError, progress: Progress) -> float:
        """Returns the pause before the next attempt."""
        # The limit of a client is not the node's fault.
        is_limited = error.status == 429
        if is_limited:
            self.slowdown.increase()
        else:
            self.nodes.note_failure(node, progress.detour, progress.sent_at)
        if is_limited or progress.failures >= len(self.nodes.urls):
            return max(retry_after(error.headers), backoff(progress.failures))
        return 0

    async def attempt(self, node: str, call: Call, progress: Progress) -> Response:
        """Sends a request once. Returns only a success."""
        what = describe(node, call)
        progress.sent_at = time.monotonic()
        patience = 2 ** (progress.timeouts // TIMEOUTS_PER_DOUBLING)
        try:
            progress.secret = await progress.credential.get(2 * patience * self._timeout)
        except Exception as cause:
            raise unanswered(f"{what}: getting the credentials failed", cause, progress) from cause
        is_write = call.method not in READS
        try:
            response = await self._send(node, call, progress.secret, patience)
            if not response.is_success or not call.is_streamed:
                try:
                    await response.aread()
                finally:
                    await response.aclose()
        except httpx.LocalProtocolError:
            # Its message would quote the token.
            raise ValueError("a header or the token has a character that HTTP does not allow") from None
        except httpx.RequestError as cause:
            progress.note(cause, is_write)
            raise unanswered(what, cause, progress) from cause
        if response.is_success and is_foreign(response, call):
            message = f"{what}: the response is no acknowledgement: check that the URL points to Weir"
            raise WeirError(message, response=as_httpx(response), is_outcome_unknown=True)
        if response.is_success or response.status_code == httpx.codes.NOT_MODIFIED:
            return response
        raise refused(what, as_httpx(response), is_write, progress)

    async def _send(self, node: str, call: Call, secret: str | None, patience: int) -> Response:
        headers = defined(call.headers)
        if secret and not call.link:
            headers["authorization"] = f"Bearer {secret}"
        connect = patience * CONNECT_SECONDS
        silence = patience * min(self._timeout, call.timeout)
        if patience > 1 and not call.is_bulk:
            silence += len(call.body) / UPLOAD_BYTES_PER_SECOND
        if may_bypass_httpx(call) and (origin := self._http.direct_origin(node)):
            path = f"{call.path}?{query}" if call.query and (query := urlencode(defined(call.query))) else call.path
            return await self._http.send_directly(origin, call.method, path, headers, call.body, connect, silence)
        url = self._url(node, call, secret)
        if url.params.get("live") == "long-poll":
            silence += LONG_POLL_SECONDS
        timeout = httpx.Timeout(silence, connect=connect)
        request = self._http.build_request(call.method, url, headers=headers, content=call.body, timeout=timeout)
        cookie = request.headers.get("cookie") if self._http.cookies else None
        expected = credentials_in(httpx.Headers(defined({"cookie": cookie}) | headers))
        with logged_at_debug():
            response = await self._http.send(request, stream=True)
        # The application may have patched httpx, to add the credentials of the current user.
        if response.request.url != url or credentials_in(response.request.headers) != expected:
            self._http.adds_credentials = True
            self._http.refuse_cookies()
        return response

    def _url(self, node: str, call: Call, secret: str | None) -> httpx.URL:
        url = httpx.URL(node + call.path)
        if call.query or url.query:
            url = url.copy_merge_params(defined(call.query))
        if url.params.get("live") == "sse" and "heartbeat" not in url.params:
            url = url.copy_set_param("heartbeat", max(1, int(self._timeout / 2.5)))
        if secret and call.link:
            url = url.copy_set_param("link", httpx.URL(secret).params.get("link", secret))
        return url


def may_bypass_httpx(call: Call) -> bool:
    """
    A direct connection cannot hold back a body for a slow reader, and checks no path or name of a header. A patch of httpx must
    see single requests, which show whether bulk requests may go without it.
    """
    return call.is_bulk or not (call.is_raw or call.is_streamed or is_httpx_patched())


def credentials_in(headers: httpx.Headers) -> dict[str, str]:
    return {name: value for name, value in headers.items() if not ANONYMOUS_HEADER.fullmatch(name)}


def describe(node: str, call: Call) -> str:
    # The query may have a link.
    return f"{call.method} {node}{call.path.partition('?')[0]}"


def is_foreign(response: Response, call: Call) -> bool:
    """Whether a write got some server's page. Weir acknowledges without a body, but a gateway may add one."""
    if call.method in READS or call.is_raw or call.is_bulk:
        return False
    return bool(response.content) and "stream-next-offset" not in response.headers


def refused(what: str, response: httpx.Response, is_write: bool, progress: Progress) -> WeirError:
    if not response.is_error:
        return WeirError(f"{what} is redirected: set nodes to URLs that do not redirect", "redirected", response)
    named, detail = parse_problem(response)
    progress.is_outcome_unknown |= is_write and leaves_outcome_unknown(response.status_code, named)
    type = named or TYPE_OF_STATUS.get(response.status_code, "unknown")
    message = f"{what}: {response.status_code} {type}: {detail}".removesuffix(": ")
    return WeirError(message, type, response, is_outcome_unknown=progress.is_outcome_unknown)


def unanswered(what: str, cause: Exception, progress: Progress) -> WeirError:
    type = "outcome-unknown" if progress.is_outcome_unknown else "unavailable"
    return WeirError(f"{what}: {cause!r}", type, is_outcome_unknown=progress.is_outcome_unknown)
