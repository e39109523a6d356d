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
from typing import Any, Generic, Protocol, TypeVar, cast

import httpx

from ._direct import IDLE_SECONDS, DirectPool, DirectResponse
from ._http1 import encode_post
from ._request_log import log_direct_post
from ._runner import is_background, run_on

Transport = httpx.AsyncBaseTransport
RESULTS_TYPE = "application/x-ndjson"


class Closable(Protocol):
    async def close(self) -> None: ...


AnyPool = TypeVar("AnyPool", bound=Closable)


class Cookies(httpx.Cookies):
    is_in_use = True

    def extract_cookies(self, response: httpx.Response) -> None:
        # It is slow even if there is none. A load balancer may set one.
        if self.is_in_use and "set-cookie" in response.headers:
            super().extract_cookies(response)


class PoolingClient(httpx.AsyncClient):
    """httpx ignores the proxy variables if it is given a transport, so this wraps the transports that it makes itself."""

    def __init__(self, verify: ssl.SSLContext | bool) -> None:
        # All connections share one context, as loading the certificates is slow.
        self._context = httpx.create_ssl_context(verify=verify)
        super().__init__(verify=self._context)
        self._cookies: Cookies = Cookies()
        # Set once a request has left with other credentials than it was given.
        self.adds_credentials = False
        # Firewalls refuse a request without these.
        self._usual_headers = {name: self.headers[name] for name in ["accept", "user-agent"]}
        self._direct_pools = ByLoop[DirectPool]()

    def refuse_cookies(self) -> None:
        """A gateway's cookie may stand for the login of the one user whose request has got it."""
        self._cookies.is_in_use = False
        self._cookies.clear()

    def is_direct(self, url: httpx.URL) -> bool:
        """Whether no proxy variable applies."""
        return self._transport_for_url(url) is self._transport

    async def post_directly(
        self, url: httpx.URL, headers: dict[str, str], body: bytes, connect_seconds: float, silence_seconds: float
    ) -> DirectResponse | httpx.Response:
        """Only plain results of a bulk request come as a `DirectResponse`."""
        host = url.netloc.decode()
        headers = {"host": host, **self._usual_headers, **headers}
        if self._cookies and (cookie := httpx.Request("POST", url, cookies=self._cookies).headers.get("cookie")):
            headers["cookie"] = cookie
        pool = self._direct_pools.get((url.scheme, host), lambda: DirectPool(url, self._context))
        direct = await pool.send(encode_post(url.raw_path, headers, body), connect_seconds, silence_seconds)
        status, fields, _ = direct.head
        log_direct_post(url, status)
        is_plain = b"content-encoding" not in fields and b"set-cookie" not in fields
        if is_plain and status == 200 and fields.get(b"content-type") == RESULTS_TYPE.encode():
            return direct
        request = httpx.Request("POST", url)
        response = httpx.Response(
            status, headers=direct.head.headers(), stream=direct, request=request, extensions=direct.extensions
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


def retire_connection(response: httpx.Response | DirectResponse) -> None:
    """Closes the connection after this response."""
    response.extensions["retire"]()


@contextlib.contextmanager
def keeping_cancellation() -> Iterator[None]:
    """anyio cancels the task to end a connect. Versions such as 4.4 then swallow a cancellation of the same turn too."""
    task = cast(asyncio.Task[object], asyncio.current_task())
    before = task.cancelling()
    try:
        yield
    except Exception:
        if task.cancelling() <= before:
            raise
    if task.cancelling() > before:
        raise asyncio.CancelledError


@contextlib.contextmanager
def reporting_alerts() -> Iterator[None]:
    """With TLS 1.3, a server refuses a client's certificate after the handshake, where httpx does not convert the error."""
    try:
        yield
    except ssl.SSLError as cause:
        raise httpx.ReadError(str(cause)) from cause
