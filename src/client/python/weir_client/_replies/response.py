"""Responses that any framework can send."""

from collections.abc import AsyncGenerator, Callable, Generator
from dataclasses import dataclass, field

from .._threads import Latch


@dataclass(frozen=True, kw_only=True)
class Response:
    """In FastAPI and Starlette, return `StreamingResponse(response.body, response.status, response.headers)`."""

    status: int
    headers: dict[str, str]
    body: AsyncGenerator[bytes, None]


@dataclass(frozen=True, kw_only=True)
class RelayedResponse(Response):
    blocking_body: Callable[[Callable[[], Latch]], Generator[bytes, None, None]] = field(repr=False)
    """A thread may read this in place of `body`. The page counts as gone once nothing refers to `body`."""


def no_content() -> Response:
    return Response(status=204, headers={"cache-control": "no-store"}, body=body_of())


async def body_of(*pieces: bytes) -> AsyncGenerator[bytes, None]:
    for piece in pieces:
        yield piece
