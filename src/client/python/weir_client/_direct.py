"""
A transport for bulk requests, which joins h11 directly to asyncio.

That of httpx takes a dozen turns of the event loop for each request. They would be most of the sender's CPU time, and in
each of them its thread may have to wait for the interpreter's lock.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator
from typing import cast

import h11
import httpx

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
        self._http = h11.Connection(h11.CLIENT)
        self._received = asyncio.Event()
        self._timeout = 0.0
        self._expiry: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._http.receive_data(data)
        self._received.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self.data_received(b"")

    def close(self) -> None:
        if not self._transport.is_closing():
            self._transport.abort()

    def is_reusable(self) -> bool:
        unread, has_ended = self._http.trailing_data
        return self._http.our_state is h11.IDLE and not (unread or has_ended or self._transport.is_closing())

    async def exchange(self, request: httpx.Request, timeout: float) -> httpx.Response:
        if self._expiry:
            self._expiry.cancel()
        if self._transport.is_closing():
            raise httpx.ConnectError("the connection was closed at once")
        self._timeout = timeout
        try:
            head = h11.Request(method=request.method, target=request.url.raw_path, headers=request.headers.raw)
        except h11.LocalProtocolError as cause:
            raise httpx.LocalProtocolError(str(cause)) from cause
        events = [head, h11.Data(request.content), h11.EndOfMessage()]
        self._transport.write(b"".join([self._http.send(event) or b"" for event in events]))
        event = await self._next_event()
        while isinstance(event, h11.InformationalResponse):
            event = await self._next_event()
        if not isinstance(event, h11.Response):
            raise httpx.RemoteProtocolError("the connection has ended without a response")
        return httpx.Response(event.status_code, headers=event.headers.raw_items(), stream=self)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while isinstance(event := await self._next_event(), h11.Data):
            yield bytes(event.data)
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
        # The loop keeps a connection alive, also after its client was dropped.
        self._expiry = asyncio.get_running_loop().call_later(IDLE_SECONDS, self.close)

    async def _next_event(self) -> object:
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._received.clear()
                async with asyncio.timeout(self._timeout):
                    await self._received.wait()
        except TimeoutError as cause:
            raise httpx.ReadTimeout("the node did not respond in time") from cause
        except h11.RemoteProtocolError as cause:
            _, has_ended = self._http.trailing_data
            raise httpx.RemoteProtocolError("the connection has ended early" if has_ended else str(cause)) from cause
        return event
