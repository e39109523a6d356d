"""Keeps a token or a link until it is refused."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable

Secret = str | Callable[[], str | None | Awaitable[str | None]] | None


class Credential:
    def __init__(self, secret: Secret) -> None:
        self._secret = secret
        self._value = None if callable(secret) else secret
        self._is_current = not callable(secret)
        self._renewing = asyncio.Lock()

    async def get(self) -> str | None:
        async with self._renewing:
            if not self._is_current and callable(self._secret):
                # A plain function may block.
                value = await asyncio.to_thread(self._secret)
                self._value = await value if inspect.isawaitable(value) else value
                self._is_current = True
        return self._value.strip() if self._value else None

    def discard(self, refused: str | None) -> bool:
        """Drops a value, unless a concurrent request has replaced it. Returns whether there can be another."""
        if refused == (self._value.strip() if self._value else None):
            self._is_current = False
        return callable(self._secret)
