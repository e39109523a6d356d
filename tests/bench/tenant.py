"""A client with a token of its own, and the quiet tenant whose requests must all succeed."""

import http.client
import json
import resource
import socket
import threading
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from english import prose

ROOT = "/v1/stream"
TIMEOUT_S = 60
QUIET_PAUSE_S = 0.02
# The status of a request whose connection broke.
CUT = 0


def allow_many_connections() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def receive(connection: socket.socket, length: int) -> bytes:
    data = b""
    while len(data) < length:
        if not (piece := connection.recv(length - len(data))):
            raise ConnectionError
        data += piece
    return data


class Response(NamedTuple):
    status: int
    # No more than the first piece.
    body: bytes
    next_offset: str = ""


@dataclass
class Tenant:
    """Its streams are below its name."""

    name: str
    token: str
    ports: list[int]

    def target(self, path: str) -> str:
        """A path without a leading slash is one of the tenant's streams."""
        return path if path.startswith("/") else f"{ROOT}/{self.name}/{path}"

    def head(self, method: str, path: str, headers: Mapping[str, object]) -> bytes:
        fields = {"Host": "127.0.0.1", "Authorization": f"Bearer {self.token}", "Content-Type": "text/plain", **headers}
        lines = [f"{method} {self.target(path)} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items())]
        return "\r\n".join([*lines, "", ""]).encode()


class Session:
    """One connection of a tenant, which is opened again after it has ended."""

    def __init__(self, tenant: Tenant, port: int) -> None:
        self.tenant = tenant
        self.port = port
        self.socket: socket.socket | None = None

    def send(self, data: bytes) -> socket.socket:
        if not self.socket:
            self.socket = socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(data)
        return self.socket

    def ask(self, method: str, path: str, body: bytes = b"", headers: Mapping[str, object] | None = None) -> Response:
        try:
            head = self.tenant.head(method, path, {"Content-Length": len(body), **(headers or {})})
            is_small = len(body) < 1 << 16
            connection = self.send(head + body if is_small else head)
            if not is_small:
                connection.sendall(body)
            with http.client.HTTPResponse(connection, method=method) as response:
                response.begin()
                first = response.read(1 << 20)
                while response.read(1 << 20):
                    pass
            if response.will_close:
                self.close()
            return Response(response.status, first, response.getheader("Stream-Next-Offset", ""))
        except (OSError, http.client.HTTPException) as error:
            self.close()
            return Response(CUT, repr(error).encode())

    def ask_json(self, method: str, path: str, value: object, headers: Mapping[str, object] | None = None) -> Response:
        fields = {"Content-Type": "application/json", **(headers or {})}
        return self.ask(method, path, json.dumps(value).encode(), fields)

    def close(self) -> None:
        if self.socket:
            self.socket.close()
        self.socket = None


@dataclass
class QuietRun:
    append_seconds: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)


def be_quiet(tenant: Tenant, seconds: float) -> QuietRun:
    done = threading.Event()
    timer = threading.Timer(seconds, done.set)
    timer.daemon = True
    timer.start()
    return be_quiet_until(tenant, done, QUIET_PAUSE_S)


def be_quiet_until(tenant: Tenant, done: threading.Event, pause_s: float) -> QuietRun:
    """Creates streams, appends small messages and reads them back, one request at a time, at all nodes in turn."""
    sessions = [Session(tenant, port) for port in tenant.ports]
    run = QuietRun()
    prefix = f"{time.time_ns()}"

    def check(what: str, response: Response) -> None:
        if not 200 <= response.status < 300:
            run.errors[f"{what}: {response.status} {response.body[:200].decode(errors='replace')}"] += 1

    for number in range(1 << 62):
        if done.is_set():
            break
        session = sessions[number % len(sessions)]
        stream = f"{prefix}/{number // 20}"
        if number % 20 == 0:
            check("create", session.ask("PUT", stream))
            check("list", session.ask("GET", f"/v1/streams?prefix={tenant.name}/&limit=10"))
        began = time.monotonic()
        check("append", session.ask("POST", stream, prose(256)))
        run.append_seconds.append(time.monotonic() - began)
        check("read", session.ask("GET", f"{stream}?offset=-1"))
        time.sleep(pause_s)
    for session in sessions:
        session.close()
    return run
