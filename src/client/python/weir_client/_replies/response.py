"""Responses that any framework can send."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass

from .._client import AsyncWeir
from .._links import can_sign, sign_link
from .._messages import JSON_TYPE, encode

LINK_SECONDS = 3600


@dataclass(frozen=True, kw_only=True)
class Response:
    """In FastAPI and Starlette, return `StreamingResponse(response.body, response.status, response.headers)`."""

    status: int
    headers: dict[str, str]
    body: AsyncGenerator[bytes, None]


def no_content() -> Response:
    return Response(status=204, headers={"cache-control": "no-store"}, body=body_of())


async def ticket(weir: AsyncWeir, name: str, ended: bool = False) -> Response:
    """Tells the page where to read a reply. It may have one that has `ended` from the application's database."""
    fields: dict[str, object] = {"name": name}
    token = await weir._connection.token.get()
    if token and can_sign(token):
        fields["link"] = sign_link(token, name, LINK_SECONDS)
    if ended:
        fields["ended"] = True
    headers = {"content-type": JSON_TYPE, "cache-control": "no-store"}
    return Response(status=200, headers=headers, body=body_of(encode("json", fields)))


async def body_of(*pieces: bytes) -> AsyncGenerator[bytes, None]:
    for piece in pieces:
        yield piece
