"""
A transport for bulk requests, which speaks HTTP/1.1 directly on asyncio.

That of httpx takes a dozen turns of the event loop for each request. They would be most of the sender's CPU time, and in
each of them its thread may have to wait for the interpreter's lock.
"""

import asyncio
import math
import ssl
from collections.abc import AsyncIterator
from typing import cast

import httpx

from ._http1 import ResponseParser, encode_request

# Many proxies close a connection that has been idle for 5 s.
IDLE_SECONDS = 4
# After so long, a connect also tries the host's next address.
NEXT_ADDRESS_SECONDS = 0.25


class DirectTransport(httpx.AsyncBaseTransport):
    """Carries one request at a time, always to the same origin."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context
        self._wire: Wire | None = None

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        timeouts = request.extensions["timeout"]
        if self._wire is None or not self._wire.is_reusable():
            await self.aclose()
            self._wire = await self._connect(request.url, timeouts["connect"])
        return await self._wire.exchange(request, timeouts["read"])

    async def _connect(self, url: httpx.URL, timeout: float) -> "Wire":
        is_secure = url.scheme == "https"
        if is_secure:
            self._context.set_alpn_protocols(["http/1.1"])
        try:
            # As in httpx, the handshake gets as much time again.
            async with asyncio.timeout(2 * timeout if is_secure else timeout):
                _, wire = await asyncio.get_running_loop().create_connection(
                    Wire,
                    url.raw_host.decode(),
                    url.port or (443 if is_secure else 80),
                    ssl=self._context if is_secure else None,
                    happy_eyeballs_delay=NEXT_ADDRESS_SECONDS,
                )
        except TimeoutError as cause:
            raise httpx.ConnectTimeout("the connection attempt timed out") from cause
        except OSError as cause:
            raise httpx.ConnectError(str(cause)) from cause
        return wire

    async def aclose(self) -> None:
        if self._wire:
            self._wire.close()
            self._wire = None


class Wire(asyncio.Protocol, httpx.AsyncByteStream):
    """One connection, which is also the body of its current response."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._buffer = bytearray()
        self._response: ResponseParser | None = None
        self._is_lost = False
        self._timeout = 0.0
        # While a response is awaited. Its result says whether anything has happened in time.
        self._arrival: asyncio.Future[bool] | None = None
        # The end of that wait, or else of the idle connection. Moving a timer for each request would cost more.
        self._deadline = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        if self._arrival and not self._arrival.done():
            self._arrival.set_result(True)

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self.data_received(b"")
        if self._timer:
            self._timer.cancel()

    def close(self) -> None:
        if not self._transport.is_closing():
            self._transport.abort()

    def is_reusable(self) -> bool:
        is_idle = self._response is None or (self._response.has_ended and self._response.keeps_alive)
        return is_idle and not (self._buffer or self._transport.is_closing())

    async def exchange(self, request: httpx.Request, timeout: float) -> httpx.Response:
        if self._transport.is_closing():
            raise httpx.ConnectError("the connection was closed at once")
        self._timeout = timeout
        self._transport.write(encode_request(request))
        response = self._response = ResponseParser(self._buffer)
        while not (head := response.take_head()):
            await self._receive()
        return httpx.Response(head.status, headers=head.headers, stream=self)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        response = cast(ResponseParser, self._response)
        while not response.has_ended:
            if piece := response.take_body():
                yield piece
            elif self._is_lost and response.ends_with_connection:
                break
            elif not response.has_ended:
                await self._receive()
        # The loop keeps a connection alive, also after its client was dropped.
        self._set_deadline(self._loop.time() + IDLE_SECONDS)

    async def _receive(self) -> None:
        if self._is_lost:
            raise httpx.RemoteProtocolError("the connection has ended early")
        self._arrival = self._loop.create_future()
        self._set_deadline(self._loop.time() + self._timeout)
        try:
            if not await self._arrival:
                raise httpx.ReadTimeout("the node did not respond in time")
        finally:
            self._arrival = None
            self._deadline = math.inf

    def _set_deadline(self, deadline: float) -> None:
        self._deadline = deadline
        if self._timer and self._timer.when() <= deadline:
            return
        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_at(deadline, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        if self._deadline == math.inf:
            return
        if self._loop.time() < self._deadline:
            self._set_deadline(self._deadline)
        elif self._arrival is None:
            self.close()
        elif not self._arrival.done():
            self._arrival.set_result(False)
