"""
Gives each request a connection of its own, in constant time.

The pool of httpcore offers one idle connection to all waiting requests, so some of them never get their turn. It also
examines every connection for every request, and counts those of followers against its limit of idle ones.
"""

import asyncio
import contextlib
import ssl
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial
from operator import attrgetter
from types import FunctionType
from typing import Any, Generic, NamedTuple, Protocol, TypeVar, cast

import httpcore
import httpx

from ._direct import IDLE_SECONDS, DirectPool, DirectResponse, keeping_cancellation
from ._http1 import encode_request
from ._request_log import log_direct_request
from ._runner import is_background, run_on

Transport = httpx.AsyncBaseTransport
Response = httpx.Response | DirectResponse

# Where tracers, mocks and applications patch the two libraries.
client_methods = attrgetter("__init__", "build_request", "send", "_send_single_request", "_transport_for_url")
LIBRARIES = ("httpx.", "httpcore.")
TRANSPORTS = (httpx.AsyncHTTPTransport, httpcore.AsyncConnectionPool, httpcore.AsyncHTTPConnection)


class Closable(Protocol):
    async def close(self) -> None: ...


AnyPool = TypeVar("AnyPool", bound=Closable)


class Cookies(httpx.Cookies):
    is_in_use = True

    def extract_cookies(self, response: httpx.Response) -> None:
        # It is slow even if there is none. A load balancer may set one.
        if self.is_in_use and "set-cookie" in response.headers:
            super().extract_cookies(response)


class Origin(NamedTuple):
    """A node that is reached without a proxy. Parsing its URL for each request would be a large part of the cost."""

    node: str
    url: httpx.URL
    # What precedes the paths of its routes.
    prefix: str
    headers: dict[str, str]


def is_httpx_patched() -> bool:
    """A patch may be older than this module, and a wrapper may have the original's name. Only its globals give it away."""
    methods = [*client_methods(PoolingClient.__base__), *[each.handle_async_request for each in TRANSPORTS]]
    for method in methods:
        if type(method) is not FunctionType or not method.__globals__.get("__name__", "").startswith(LIBRARIES):
            return True
    return False


class PoolingClient(httpx.AsyncClient):
    """httpx ignores the proxy variables if it is given a transport, so this wraps the transports that it makes itself."""

    def __init__(self, verify: ssl.SSLContext | bool) -> None:
        # All connections share one context, as loading the certificates is slow.
        self._context = httpx.create_ssl_context(verify=verify)
        super().__init__(verify=self._context)
        self._cookies: Cookies = Cookies()
        # Set once a request has left with other credentials than it was given.
        self.adds_credentials = False
        self._origins: dict[str, Origin | None] = {}
        self._direct_pools = ByLoop[DirectPool]()

    def refuse_cookies(self) -> None:
        """A gateway's cookie may stand for the login of the one user whose request has got it."""
        self._cookies.is_in_use = False
        self._cookies.clear()

    def direct_origin(self, node: str) -> Origin | None:
        """Returns nothing if a proxy variable applies."""
        if node not in self._origins:
            url = httpx.URL(node)
            # Firewalls refuse a request without the first two.
            usual = {name: self.headers[name] for name in ["accept", "user-agent", "accept-encoding"]}
            origin = Origin(node, url, url.raw_path.decode().rstrip("/"), {"host": url.netloc.decode(), **usual})
            self._origins[node] = origin if self._transport_for_url(url) is self._transport else None
        return self._origins[node]

    async def send_directly(
        self,
        origin: Origin,
        method: str,
        path: str,
        headers: dict[str, str],
        body: bytes,
        connect_seconds: float,
        silence_seconds: float,
    ) -> Response:
        """Only a plain success comes as a `DirectResponse`. httpx decodes the others, and takes their cookies."""
        headers = origin.headers | headers
        url = origin.node + path
        if self._cookies and (cookie := httpx.Request(method, url, cookies=self._cookies).headers.get("cookie")):
            headers["cookie"] = cookie
        pool = self._direct_pools.get(origin.node, lambda: DirectPool(origin.url, self._context))
        encoded = encode_request(method, origin.prefix + path, headers, body)
        direct = await pool.send(encoded, method == "HEAD", connect_seconds, silence_seconds)
        log_direct_request(method, url, direct.status_code)
        if direct.is_success and "content-encoding" not in direct.headers and "set-cookie" not in direct.headers:
            return direct
        response = httpx.Response(
            direct.status_code,
            headers=direct.head.all_fields(),
            stream=direct,
            request=httpx.Request(method, url),
            extensions=direct.extensions,
        )
        self._cookies.extract_cookies(response)
        return response

    async def aclose(self) -> None:
        await self._direct_pools.close()
        await super().aclose()

    def _init_transport(self, *args: Any, **options: Any) -> Transport:
        return Pools(partial(super()._init_transport, *args, **options))

    def _init_proxy_transport(self, *args: Any, **options: Any) -> Transport:
        new_transport = partial(super()._init_proxy_transport, *args, **options)
        # A proxy that httpx cannot use is an error at once.
        new_transport()
        return Pools(new_transport)


class ByLoop(Generic[AnyPool]):
    """One pool for each event loop and origin."""

    def __init__(self) -> None:
        self._pools: dict[tuple[asyncio.AbstractEventLoop, object], AnyPool] = {}

    def get(self, origin: object, new_pool: Callable[[], AnyPool]) -> AnyPool:
        key = (asyncio.get_running_loop(), origin)
        if key not in self._pools:
            self._forget_closed_loops()
            self._pools[key] = new_pool()
        return self._pools[key]

    def _forget_closed_loops(self) -> None:
        for key in self._pools.copy():
            if key[0].is_closed():
                self._pools.pop(key, None)

    async def close(self) -> None:
        for (loop, _), pool in self._pools.copy().items():
            if loop is asyncio.get_running_loop() or is_background(loop):
                await run_on(loop, pool.close)


class Pools(Transport):
    def __init__(self, new_transport: Callable[[], Transport]) -> None:
        self._new_pool = partial(Pool, new_transport)
        self._pools = ByLoop[Pool]()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        return await self._pools.get((request.url.scheme, request.url.netloc), self._new_pool).send(request)

    async def aclose(self) -> None:
        await self._pools.close()


class Pool:
    """Each of its transports carries one request at a time, and so has one connection."""

    def __init__(self, new_transport: Callable[[], Transport]) -> None:
        self._new_transport = new_transport
        self._busy: set[Transport] = set()
        # With the time of their last use, the oldest first.
        self._idle: deque[tuple[float, Transport]] = deque()
        self._failed_at = 0.0

    async def send(self, request: httpx.Request) -> httpx.Response:
        # What has broken one connection may have broken the idle ones, and a load balancer chooses again for a new one.
        stale_until = max(time.monotonic() - IDLE_SECONDS, self._failed_at)
        while self._idle and self._idle[0][0] <= stale_until:
            await self._idle.popleft()[1].aclose()
        transport = self._idle.pop()[1] if self._idle else self._new_transport()
        self._busy.add(transport)
        try:
            with keeping_cancellation(), reporting_alerts():
                response = await transport.handle_async_request(request)
        except BaseException as error:
            self.note_failure(error)
            await self.give_back(transport, is_reusable=False)
            raise
        response.stream = Body(cast(httpx.AsyncByteStream, response.stream), self, transport)
        response.extensions["retire"] = response.stream.retire
        return response

    def note_failure(self, error: BaseException) -> None:
        if isinstance(error, httpx.TransportError):
            self._failed_at = time.monotonic()

    async def give_back(self, transport: Transport, is_reusable: bool) -> None:
        self._busy.discard(transport)
        if is_reusable:
            self._idle.append((time.monotonic(), transport))
        else:
            await transport.aclose()

    async def close(self) -> None:
        while self._busy or self._idle:
            transport = self._busy.pop() if self._busy else self._idle.pop()[1]
            await transport.aclose()


class Body(httpx.AsyncByteStream):
    """A response's body, which holds its transport until it is closed."""

    def __init__(self, stream: httpx.AsyncByteStream, pool: Pool, transport: Transport) -> None:
        self._stream = stream
        self._chunks = aiter(stream)
        self._pool = pool
        self._transport = transport
        self._is_complete = False
        self._is_retired = False

    def retire(self) -> None:
        self._is_retired = True

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (chunk := await self._next_chunk()) is not None:
            yield chunk
        self._is_complete = True

    async def _next_chunk(self) -> bytes | None:
        try:
            with keeping_cancellation():
                return await anext(self._chunks, None)
        except httpx.TransportError as error:
            self._pool.note_failure(error)
            raise

    async def aclose(self) -> None:
        is_reusable = False
        try:
            await self._stream.aclose()
            is_reusable = self._is_complete and not self._is_retired
        finally:
            await self._pool.give_back(self._transport, is_reusable)


def as_httpx(response: Response) -> httpx.Response:
    """For an error, which needs no more of a success than its head."""
    if isinstance(response, DirectResponse):
        return httpx.Response(response.status_code, headers=response.head.all_fields())
    return response


def retire_connection(response: Response) -> None:
    """Closes the connection after this response."""
    response.extensions["retire"]()


@contextlib.contextmanager
def reporting_alerts() -> Iterator[None]:
    """With TLS 1.3, a server refuses a client's certificate after the handshake, where httpx does not convert the error."""
    try:
        yield
    except ssl.SSLError as cause:
        raise httpx.ReadError(str(cause)) from cause
