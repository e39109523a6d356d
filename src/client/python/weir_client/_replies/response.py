"""Responses that any framework can send."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Response:
    """In FastAPI and Starlette, return `StreamingResponse(response.body, response.status, response.headers)`."""

    status: int
    headers: dict[str, str]
    body: AsyncGenerator[bytes, None]


def no_content() -> Response:
    return Response(status=204, headers={"cache-control": "no-store"}, body=body_of())


async def body_of(*pieces: bytes) -> AsyncGenerator[bytes, None]:
    for piece in pieces:
        yield piece
