"""Verifies the webhooks of subscriptions."""

import base64
import json
import math
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib import import_module

import httpx

from ._connection import Call, Connection
from ._errors import WeirError
from ._messages import from_json
from ._tasks import share

MAX_SKEW_SECONDS = 300
# Weir publishes a key six minutes before it signs with it, so this much caching misses none.
KEYS_MAX_AGE_SECONDS = 60
SIGNATURE = re.compile(r"t=(\d{1,20}),kid=([^,]+),ed25519=([\w-]{86})", re.ASCII)


@dataclass(frozen=True, kw_only=True)
class WakeStream:
    path: str
    """Percent-encoded, and relative to the root."""
    acked_offset: str
    tail_offset: str
    has_pending: bool


@dataclass(frozen=True, kw_only=True)
class Wake:
    """The body of a webhook."""

    root: str | None = None
    subscription_id: str
    wake_id: str
    generation: int
    callback_url: str
    callback_token: str = field(repr=False)
    streams: list[WakeStream]


class Webhooks:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._keys: dict[str, str] = {}
        self._keys_until = -math.inf

    async def verify(self, body: bytes, headers: Mapping[str, str], subscription: str, root: str | None) -> Wake:
        if not isinstance(body, bytes | bytearray):
            raise TypeError("the body must be the request's raw bytes, because the signature is computed from them")
        header = next((value for name, value in headers.items() if name.lower() == "webhook-signature"), "")
        await self._check_signature(body, header)
        wake = json.loads(body)
        if wake["subscription_id"] != subscription or wake.get("root") != root:
            raise refusal("belongs to another subscription", httpx.codes.FORBIDDEN)
        streams = [from_json(WakeStream, stream) for stream in wake["streams"]]
        return from_json(Wake, wake | {"streams": streams})

    async def _check_signature(self, body: bytes, header: str) -> None:
        found = SIGNATURE.fullmatch(header)
        if not found:
            raise refusal("has no signature")
        signed_at, key_id, signature = found.groups()
        if abs(time.time() - int(signed_at)) > MAX_SKEW_SECONDS:
            raise refusal("has a timestamp more than five minutes off this machine's clock")
        keys = await self._current_keys()
        if key_id not in keys:
            raise refusal("is signed with an unknown key")
        if not is_signed(f"{signed_at}.".encode() + body, from_base64(signature), from_base64(keys[key_id])):
            raise refusal("has a wrong signature")

    async def _current_keys(self) -> dict[str, str]:
        if time.monotonic() > self._keys_until:
            await share(self, self._fetch_keys)
        return self._keys

    async def _fetch_keys(self) -> None:
        response = await self._connection.call(Call("GET", "/v1/stream/__ds/jwks.json"))
        self._keys = {key["kid"]: key["x"] for key in response.json()["keys"]}
        self._keys_until = time.monotonic() + KEYS_MAX_AGE_SECONDS


def require_cryptography() -> None:
    try:
        import_module("cryptography.exceptions")
    except ModuleNotFoundError as cause:
        raise ModuleNotFoundError("webhooks need an additional package: pip install cryptography") from cause


def is_signed(data: bytes, signature: bytes, key: bytes) -> bool:
    require_cryptography()
    ed25519 = import_module("cryptography.hazmat.primitives.asymmetric.ed25519")
    exceptions = import_module("cryptography.exceptions")
    try:
        ed25519.Ed25519PublicKey.from_public_bytes(key).verify(signature, data)
    except exceptions.InvalidSignature:
        return False
    return True


def from_base64(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def refusal(reason: str, status: int = httpx.codes.UNAUTHORIZED) -> WeirError:
    return WeirError(f"the webhook {reason}", "invalid-webhook", httpx.Response(int(status)))
