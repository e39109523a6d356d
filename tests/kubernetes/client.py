"""A client that follows "Survive a lost node" in src/docs/application.md."""

import http.client
import itertools
import ssl
import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TypeVar

from weir_kit import Failure

MAX_ATTEMPTS = 30
T = TypeVar("T")


@dataclass
class Access:
    """How clients reach the cluster. A change applies to their next connection."""

    host: str = "weir.weir.svc.cluster.local"
    port: int = 4437
    tls: ssl.SSLContext | None = None
    token: str = ""


@dataclass(frozen=True)
class Timeouts:
    connect_s: float = 1
    silence_s: float = 5


@dataclass
class Retries:
    """What the clients of one run share."""

    # Lifts the limit on attempts.
    is_outage: bool = False
    is_cancelled: bool = False
    causes: Counter[str] = field(default_factory=Counter)


class Unavailable(Exception):
    """A response that asks for a retry."""

    def __init__(self, status: int, retry_after_s: float) -> None:
        self.status, self.retry_after_s = status, retry_after_s


class Client:
    """One connection, which is kept until an attempt fails."""

    def __init__(self, access: Access, timeouts: Timeouts | None = None, retries: Retries | None = None) -> None:
        self.access, self.timeouts, self.retries = access, timeouts or Timeouts(), retries or Retries()
        self._connection: http.client.HTTPConnection | None = None

    def close(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None

    def _connect(self) -> http.client.HTTPConnection:
        host, port, tls, timeout = self.access.host, self.access.port, self.access.tls, self.timeouts.connect_s
        if tls:
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(
                host, port, timeout=timeout, context=tls
            )
        else:
            connection = http.client.HTTPConnection(host, port, timeout=timeout)
        connection.connect()
        connection.sock.settimeout(self.timeouts.silence_s)
        return connection

    def send(
        self, method: str, target: str, headers: Mapping[str, str] | None = None, body: bytes | None = None
    ) -> http.client.HTTPResponse:
        """One attempt. Returns a successful response, whose body is still to be read."""
        if not (self._connection and self._connection.sock):
            self._connection = None
            self._connection = self._connect()
        login = {"Authorization": f"Bearer {self.access.token}"} if self.access.token else {}
        self._connection.request(method, target, body, {**login, **(headers or {})})
        response = self._connection.getresponse()
        if response.status in (429, 502, 503, 504):
            raise Unavailable(response.status, float(response.headers.get("Retry-After", 0)))
        if response.status >= 300:
            raise Failure(f"{method} {target}: {response.status} {response.read()!r}")
        return response

    def retry(self, attempt: Callable[[], T]) -> T:
        for number in itertools.count(1):
            try:
                return attempt()
            except (Unavailable, OSError, http.client.HTTPException) as error:
                cause = self.drop(error)
                if self.retries.is_cancelled or (number >= MAX_ATTEMPTS and not self.retries.is_outage):
                    raise Failure(f"a client gave up after {number} attempts: {cause}") from error
                retry_after_s = error.retry_after_s if isinstance(error, Unavailable) else 0
                time.sleep(retry_after_s or 0.1 * min(number, MAX_ATTEMPTS))
        raise AssertionError

    def drop(self, error: Exception) -> str:
        """Counts a failed attempt, and closes its connection. Returns the cause."""
        cause = str(error.status) if isinstance(error, Unavailable) else type(error).__name__
        cause += "" if self._connection else " on connect"
        self.retries.causes[cause] += 1
        self.close()
        return cause

    def request(
        self, method: str, target: str, headers: Mapping[str, str] | None = None, body: bytes | None = None
    ) -> tuple[http.client.HTTPMessage, bytes]:
        """The headers and the body of the response, after as many attempts as it takes."""

        def attempt() -> tuple[http.client.HTTPMessage, bytes]:
            response = self.send(method, target, headers, body)
            return response.headers, response.read()

        return self.retry(attempt)
