"""The client for asyncio."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Mapping, Sequence
from functools import partial
from typing import Self, Unpack, cast

import httpx

from . import _streams as streams
from ._connection import Call, Connection, ConnectionOptions, checked, log
from ._follow import Follower, FollowOptions
from ._links import sign_link
from ._lists import ListOptions, StreamList, Usage, list_streams, usage
from ._messages import JSON_TYPE, encode_json
from ._pages import Page, PageOptions, pages_backwards
from ._replies.api import AsyncReplies
from ._replies.backend import Backend
from ._streams import AppendOptions, Batch, Conditions, CreateOptions, Position, ReadOptions, StreamInfo
from ._webhooks import Wake, Webhooks
from ._worker.api import AsyncWebhookReceiver, Workers, receiver_job
from ._worker.options import Handler, ReceiverOptions, WorkOptions
from ._writer import OpeningWriter, WriterOptions, counts_as_async
from ._writers import Writers


class AsyncWeir:
    """
    A client of one cluster, given the URLs of its nodes or that of a load balancer. Names of streams are plain text, such as
    `users/42/chats/7`, and are not percent-encoded. Methods raise `WeirError`.
    """

    def __init__(self, nodes: str | Sequence[str], **options: Unpack[ConnectionOptions]) -> None:
        self._connection = Connection(nodes, options)
        self._writers = Writers(self._connection)
        self._webhooks = Webhooks(self._connection)
        self._workers = Workers(self._connection, self._webhooks)
        self._backend = Backend(self._connection, self._writers)
        self.replies = AsyncReplies(self._backend)
        """Replies of any JSON events, which a page reads as server-sent events, and can resume and stop at any backend."""

    async def request(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        json: object = None,
    ) -> httpx.Response:
        """Sends any request, with the token and with failover. Repeats a write only if that is safe."""
        if json is not None:
            body = encode_json(json)
            headers = {"content-type": JSON_TYPE} | {name.lower(): value for name, value in (headers or {}).items()}
        if isinstance(body, AsyncIterable):
            # A second attempt would find it used up, and send only the rest.
            body = b"".join([chunk async for chunk in body])
        call = Call(method.upper(), self._connection.path_of(path), headers=headers or {}, body=body, is_raw=True)
        return cast(httpx.Response, await self._connection.call(call))

    def url(self, name: str) -> str:
        """A stream's URL on the node that is in use."""
        return self._connection.nodes.current + streams.stream_path(name)

    async def create(self, name: str, **options: Unpack[CreateOptions]) -> Position:
        """Creates a stream or a fork, or confirms that it exists with these options. Returns its tail."""
        return streams.position_of((await streams.put(self._connection, name, options)).headers)

    async def append(self, name: str, messages: Sequence[object], **options: Unpack[AppendOptions]) -> Position:
        """Appends messages atomically and exactly once. Returns the tail. For many appends, a `writer` is cheaper."""
        return await streams.append(self._connection, name, messages, options)

    async def close(self, name: str, **conditions: Unpack[Conditions]) -> Position:
        """Closes a stream, unless it is closed. That aborts its writers, and ends its followers."""
        conditions = checked(conditions, Conditions)
        options = cast(AppendOptions, {**conditions, "close": True})
        return await streams.append(self._connection, name, [], options)

    async def delete(self, name: str, **conditions: Unpack[Conditions]) -> None:
        """Deletes a stream, if it exists."""
        await streams.delete(self._connection, name, conditions)

    async def trim(self, name: str, before: str, **conditions: Unpack[Conditions]) -> str:
        """Drops the messages before an offset. Returns the offset of the oldest one that is left."""
        return await streams.trim(self._connection, name, before, conditions)

    @counts_as_async
    def writer(self, name: str, **options: Unpack[WriterOptions]) -> OpeningWriter:
        """Opens a writer for an open stream. Use the result with `async with`, or await it."""
        return OpeningWriter(self._writers.open(name, options, self._connection.send_interval))

    async def head(self, name: str) -> StreamInfo | None:
        """A stream's metadata and its tail, if it exists."""
        return await streams.head(self._connection, name)

    async def read(self, name: str, *, max_bytes: int | None = None, **options: Unpack[ReadOptions]) -> Batch:
        """Reads up to the tail. With `max_bytes`, reads about that much, and at least one message."""
        return await streams.read(self._connection, name, options, max_bytes)

    def pages_backwards(self, name: str, **options: Unpack[PageOptions]) -> AsyncGenerator[Page, None]:
        """Reads the newest page first, and ends at the oldest message."""
        return pages_backwards(self._connection, name, options)

    def follow(self, name: str, **options: Unpack[FollowOptions]) -> AsyncGenerator[Batch, None]:
        """
        Yields each message once and in order, until the stream is closed. It resumes after any outage, however long. If it
        cannot continue without a gap, it raises `RestartError`.
        """
        return Follower(self._connection, name, options)

    async def list(self, **options: Unpack[ListOptions]) -> StreamList:
        """One page of the streams that the client may read."""
        return await list_streams(self._connection, options)

    async def usage(self, prefix: str) -> Usage:
        """The size and the quota of a path, with all streams below it."""
        return await usage(self._connection, prefix)

    async def link(self, name: str, seconds: float) -> str:
        """A URL with which anybody can read a stream for a while. It needs a token from `weir token create`, or none."""
        path = await self._signed_path(name, seconds)
        return self._connection.nodes.current + path

    async def links(self, name: str, seconds: float) -> Sequence[str]:
        """The same link on each of the nodes, for a reader that does its own failover."""
        path = await self._signed_path(name, seconds)
        return [node + path for node in self._connection.nodes.urls]

    async def _signed_path(self, name: str, seconds: float) -> str:
        path = streams.stream_path(name)
        token = await self._connection.credential().get()
        return f"{path}?link={sign_link(token, name, seconds)}" if token else path

    async def work(self, name: str, pattern: str, handler: Handler, **options: Unpack[WorkOptions]) -> None:
        """
        Calls `handler(message, delivery)` for each message of the streams that match `pattern`, at least once and in its stream's
        order. All processes that use the same `name` share the streams, and Weir remembers how far they are. A handler that is
        not `async` runs in threads. It works until it is stopped or cancelled, and raises only after a refusal, such as 401.
        """
        await self._workers.work(self._workers.prepare(name, pattern, handler, options, asyncio.get_running_loop()))

    async def receiver(
        self, name: str, pattern: str, handler: Handler, *, url: str, **options: Unpack[ReceiverOptions]
    ) -> AsyncWebhookReceiver:
        """
        Like `work`, for a host that runs only during requests. Weir posts to `url` when there is work. Pass the request's body
        and headers to the result, and respond with the status that it returns. It needs the package `cryptography`.
        """
        job = receiver_job(name, pattern, handler, url, options, asyncio.get_running_loop())
        await self._workers.subscribe(job)
        return partial(self._workers.receive, job)

    async def verify_webhook(
        self, body: bytes, headers: Mapping[str, str], *, subscription: str, root: str | None = None
    ) -> Wake:
        """
        Returns the body of a subscription's webhook, and raises `invalid-webhook` for any other request. One key signs for all
        tenants, so name the subscription's id, and the root below which it was created. It needs the package `cryptography`.
        """
        return await self._webhooks.verify(body, headers, subscription, root)

    async def disconnect(self) -> None:
        """
        Stops the workers and waits for their handlers, interrupts the running replies, ends the open writers as an exception
        would, and closes the connections. Raises if a writer has lost messages unnoticed.
        """
        await self._workers.stop_all()
        await self._backend.cancel()
        errors = await self._writers.abort_all()
        await self._connection.close()
        for error in errors[1:]:
            log.error("a writer has failed: %s", error)
        if errors:
            raise errors[0]

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.disconnect()
