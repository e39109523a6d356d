"""A worker's requests to its subscription."""

import contextlib
import os
import socket
from typing import Any, NotRequired, TypedDict, cast
from urllib.parse import quote, unquote

from .._connection import Call, Connection
from .._errors import WeirError
from .._messages import JSON_TYPE, encode_json
from .._pool import as_httpx
from .._streams import stream_path
from .options import Job


class TakenStream(TypedDict):
    path: str
    epoch: int
    offset: str
    attempt: int
    incarnation: NotRequired[str]
    missed: NotRequired[bool]
    closed: NotRequired[bool]
    deleted: NotRequired[bool]


class Taken(TypedDict):
    streams: list[TakenStream]
    fence: str
    idle: bool


class StreamReport(TypedDict):
    path: str
    epoch: int
    offset: NotRequired[str]
    closed: NotRequired[bool]
    deleted: NotRequired[bool]
    done: NotRequired[bool]
    error: NotRequired[str]


class Subscription:
    """All its requests may be repeated: at worst, streams wait for the end of a lease that nobody has."""

    def __init__(self, connection: Connection, job: Job) -> None:
        # It keeps its token, as an `async` token function would have to wait for a loop that a handler blocks.
        self.connection = connection.for_caller()
        self._job = job
        base = stream_path(job.root) if job.root else "/v1/stream"
        self._path = f"{base}/__ds/subscriptions/{quote(job.name, safe='')}"
        # Operators see it beside the streams that this process has.
        self._worker = f"{socket.gethostname()}-{os.getpid()}"

    def name_of(self, taken: TakenStream) -> str:
        name = unquote(taken["path"])
        return f"{self._job.root}/{name}" if self._job.root else name

    async def create(self) -> None:
        await self._send("PUT", "", encode_json(self._job.settings), "id")

    async def take(self, max_streams: int, wait_seconds: float) -> Taken:
        request = {"worker": self._worker, "max_streams": max_streams, "wait_ms": int(1000 * wait_seconds)}
        return cast(Taken, await self._post("/take", encode_json(request), "streams"))

    async def report(self, reports: list[bytes]) -> list[str]:
        """Takes each `StreamReport` as JSON. Returns the paths of the streams that this worker no longer has."""
        lost: list[str] = (await self._post("/report", b'{"streams":[%b]}' % b",".join(reports), "lost"))["lost"]
        return lost

    async def _post(self, operation: str, body: bytes, field: str) -> dict[str, Any]:
        try:
            return await self._send("POST", operation, body, field)
        except WeirError as error:
            if error.type != "forbidden":
                raise
        # When its creator's credentials expire, a subscription is suspended until valid ones confirm it.
        await self.create()
        return await self._send("POST", operation, body, field)

    async def _send(self, method: str, operation: str, body: bytes, field: str) -> dict[str, Any]:
        headers = {"content-type": JSON_TYPE}
        call = Call(method, self._path + operation, headers=headers, body=body, is_raw=True, is_idempotent=True)
        response = await self.connection.call(call)
        with contextlib.suppress(ValueError):
            if isinstance(result := response.json(), dict) and field in result:
                return result
        raise WeirError(f"{method} {call.path}: check that the URL points to Weir", response=as_httpx(response))
