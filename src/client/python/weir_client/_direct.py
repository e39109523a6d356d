"""
Connections that speak HTTP/1.1 directly on asyncio.

The transport of httpx takes a dozen turns of the event loop for each request, and in each of them its thread may have to wait for
the interpreter's lock. Together with its objects for a request and a response, they would be most of a request's CPU time.
"""

import asyncio
import contextlib
import json
import math
import select
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from typing import Any, cast

import anyio.abc
import httpx

from ._http1 import Head, ResponseParser

# Many proxies close a connection that has been idle for 5 s.
IDLE_SECONDS = 4
# After so long, a connect also tries the host's next address.
NEXT_ADDRESS_SECONDS = 0.25
READ_BYTES = 64 * 1024


class DirectPool:
    """The connections of one event loop to one origin. Each carries one request at a time."""

    def __init__(self, url: httpx.URL, context: ssl.SSLContext) -> None:
        self._url = url
        self._context = context
        self._busy: set[Wire] = set()
        self._idle: list[Wire] = []
        # All connections read into this. Otherwise asyncio maps and unmaps 256 KiB for each read.
        self._scratch = memoryview(bytearray(READ_BYTES))

    async def send(
        self, request: bytes, is_head: bool, connect_seconds: float, silence_seconds: float
    ) -> "DirectResponse":
        wire = self._take_idle() or await self._connect(connect_seconds)
        self._busy.add(wire)
        try:
            return DirectResponse(await wire.exchange(request, is_head, silence_seconds), wire, self)
        except BaseException:
            self.give_back(wire)
            raise

    def give_back(self, wire: "Wire") -> None:
        self._busy.discard(wire)
        # What has broken one connection may have broken the idle ones, and a load balancer chooses again for a new one.
        if wire.has_failed:
            self._close_idle()
        if wire.is_reusable():
            wire.close_if_idle()
            self._idle.append(wire)
        else:
            wire.close()

    async def close(self) -> None:
        self._close_idle()
        while self._busy:
            self._busy.pop().close()

    def _take_idle(self) -> "Wire | None":
        while self._idle:
            wire = self._idle.pop()
            if wire.is_reusable() and not wire.is_stale():
                return wire
            wire.close()
        return None

    def _close_idle(self) -> None:
        while self._idle:
            self._idle.pop().close()

    async def _connect(self, timeout: float) -> "Wire":
        is_secure = self._url.scheme == "https"
        host = self._url.raw_host.decode()
        if is_secure:
            self._context.set_alpn_protocols(["http/1.1"])
        tls: dict[str, Any] = {"ssl": self._context, "server_hostname": host} if is_secure else {}
        try:
            # As in httpx, the handshake gets as much time again.
            async with asyncio.timeout(2 * timeout if is_secure else timeout):
                peer = await peer_options(host, self._url.port or (443 if is_secure else 80))
                _, wire = await asyncio.get_running_loop().create_connection(lambda: Wire(self._scratch), **peer, **tls)
        except TimeoutError as cause:
            raise httpx.ConnectTimeout("the connection attempt timed out") from cause
        except OSError as cause:
            raise httpx.ConnectError(str(cause)) from cause
        return wire


class DirectResponse(httpx.AsyncByteStream):
    """It holds its connection until it is closed. It can stand in for a response of httpx, or be the body of one."""

    def __init__(self, head: Head, wire: "Wire", pool: DirectPool) -> None:
        self.head = head
        self.status_code = head.status
        self.headers = head.fields
        self.is_success = head.status < 300
        # The body, after `aread`.
        self.content = b""
        self.extensions = {"retire": wire.retire}
        self._wire = wire
        self._pool: DirectPool | None = pool

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        if piece := await self._wire.read():
            return piece
        raise StopAsyncIteration

    def aiter_bytes(self) -> AsyncIterator[bytes]:
        return self

    async def aread(self) -> None:
        pieces = []
        while piece := await self._wire.read():
            pieces.append(piece)
        self.content = b"".join(pieces)

    def json(self) -> Any:
        return json.loads(self.content)

    async def aclose(self) -> None:
        pool, self._pool = self._pool, None
        if pool:
            pool.give_back(self._wire)


class Wire(asyncio.BufferedProtocol):
    """One connection."""

    def __init__(self, scratch: memoryview) -> None:
        self.has_failed = False
        self._loop = asyncio.get_running_loop()
        self._scratch = scratch
        self._buffer = bytearray()
        self._response = ResponseParser(self._buffer)
        self._is_lost = False
        self._cause_of_loss: Exception | None = None
        self._timeout = 0.0
        # While a response is awaited. Its result says whether anything has happened in time.
        self._arrival: asyncio.Future[bool] | None = None
        # The end of that wait, or else of the idle connection. Moving a timer for each request would cost more.
        self._deadline = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._scratch

    def buffer_updated(self, nbytes: int) -> None:
        self._buffer += self._scratch[:nbytes]
        if self._arrival and not self._arrival.done():
            self._arrival.set_result(True)

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._cause_of_loss = exc
        self.buffer_updated(0)
        if self._timer:
            self._timer.cancel()

    def close(self) -> None:
        if not self._transport.is_closing():
            self._transport.abort()

    def close_if_idle(self) -> None:
        """The loop keeps a connection alive, also after its client was dropped."""
        self._set_deadline(self._loop.time() + IDLE_SECONDS)

    def retire(self) -> None:
        self._response.keeps_alive = False

    def is_reusable(self) -> bool:
        is_idle = self._response.has_ended and self._response.keeps_alive
        # A refusal may come before the end of the upload.
        return is_idle and not (self._buffer or self._transport.is_closing() or self._transport.get_write_buffer_size())

    def is_stale(self) -> bool:
        """An application's loop may have been blocked or stopped, and so have missed the end of an idle connection."""
        connected = self._transport.get_extra_info("socket")
        return self._loop.time() >= self._deadline or connected is None or is_readable(connected.fileno())

    async def exchange(self, request: bytes, is_head: bool, timeout: float) -> Head:
        try:
            if self._transport.is_closing():
                raise httpx.ConnectError("the connection was closed at once")
            self._timeout = timeout
            self._response = ResponseParser(self._buffer, is_head)
            self._transport.write(request)
            while not (self._buffer and (head := self._response.take_head())):
                await self._receive()
        except httpx.TransportError:
            self.has_failed = True
            raise
        return head

    async def read(self) -> bytes:
        """The next piece of the body, or no bytes at its end."""
        response = self._response
        try:
            while not response.has_ended:
                if piece := response.take_body():
                    return piece
                if response.has_ended or (self._is_lost and response.ends_with_connection and not self._cause_of_loss):
                    break
                await self._receive()
        except httpx.TransportError:
            self.has_failed = True
            raise
        return b""

    async def _receive(self) -> None:
        if self._cause_of_loss:
            raise httpx.ReadError(str(self._cause_of_loss)) from self._cause_of_loss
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


async def peer_options(host: str, port: int) -> dict[str, Any]:
    """The arguments with which the running loop connects to the first of a host's addresses that responds."""
    if isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop):
        return {"host": host, "port": port, "happy_eyeballs_delay": NEXT_ADDRESS_SECONDS}
    # uvloop would spend the whole timeout on one address.
    with keeping_cancellation():
        async with await anyio.connect_tcp(host, port, happy_eyeballs_delay=NEXT_ADDRESS_SECONDS) as stream:
            connected: socket.socket = stream.extra(anyio.abc.SocketAttribute.raw_socket).dup()
    return {"sock": connected}


def is_readable(descriptor: int) -> bool:
    # Windows has no `poll`. Elsewhere, `select` refuses large descriptors.
    if not hasattr(select, "poll"):
        return bool(select.select([descriptor], [], [], 0)[0])
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(0))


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
