"""The servers of width.py, with the requests and commands that its cases have in common."""

import itertools
import json
import os
import socket
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, Self

from weir_kit import TIMEOUT_S, Failure, environment, free_base_port, wait_until

from access import Certificates
from brokers import Redis
from english import DELTAS
from load import ROOT, Connection, in_threads, next_offset
from servers import Server
from usage import wait_until_idle
from weir_serve import WeirServe, nginx_process

MIB = 1 << 20
JSON, BYTES = "application/json", "application/octet-stream"
CLOSED = {"Stream-Closed": "true"}
# About a MiB.
DELTAS_PER_APPEND = 20_000
COMMAND_TIMEOUT_S = 600

FILES = """
  sendfile on; default_type application/json; gzip on; gzip_comp_level 1; gzip_types *; gzip_min_length 1024;
  server {{ listen 127.0.0.1:{port}; listen 127.0.0.1:{tls_port} ssl http2; root {root}; dav_methods PUT; }}
"""


def deltas(count: int, first: int = 0) -> list[str]:
    return [DELTAS[number % len(DELTAS)] for number in range(first, first + count)]


def array(messages: Iterable[str]) -> bytes:
    return f"[{','.join(messages)}]".encode()


def run(
    *command: object, variables: Mapping[str, str] | None = None, source: bytes | IO[bytes] = b"", is_kept: bool = False
) -> bytes:
    """Runs a command that must succeed. Its output is dropped unless it `is_kept`, as reading it would count too."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(
            words,
            input=source if isinstance(source, bytes) else None,
            stdin=None if isinstance(source, bytes) else source,
            stdout=subprocess.PIPE if is_kept else subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            env=environment() | dict(variables or {}),
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise Failure(str(error)) from error
    if done.returncode:
        raise Failure(f"{' '.join(words)[:300]} ended with {done.returncode}: {done.stderr[-1500:]!r}")
    return done.stdout or b""


def curl(server: Server, urls: Sequence[str], *flags: object, is_kept: bool = False) -> bytes:
    """Requests the URLs in turn. A server with TLS has `--ca FILE` as its `load_args`."""
    trust = ["--cacert", server.load_args[1]] if server.load_args else []
    config = "".join(f'url = "{url}"\n' for url in urls).encode()
    return run("curl", "-q", "-sS", "--fail", "--fail-early", "-K", "-", *trust, *flags, source=config, is_kept=is_kept)


class Weir(WeirServe):
    """Requests go to the first node."""

    def stop(self) -> None:
        """Shuts the nodes down, and leaves their processes unreaped, so that their CPU time can still be read."""
        for node in self.nodes:
            node.child.terminate()
        unreaped = os.WEXITED | os.WNOWAIT | os.WNOHANG
        wait_until(lambda: all(os.waitid(os.P_PID, pid, unreaped) for pid in self.pids()), "the nodes to end")
        self.nodes = []

    def kill(self) -> None:
        super().kill()
        self.processes, self.nodes = [], []

    def restart(self) -> Self:
        """Afterwards, reads come from the stores."""
        self.stop()
        self.kill()
        self.start()
        self.rest()
        return self

    def rest(self) -> None:
        """Waits for the background work."""
        if len(self.nodes) > 1:
            self.settle()
        wait_until_idle(self)

    def has_open_metrics(self) -> bool:
        return bool(self.nodes) and not self.tls and not self.access.token

    def command(self, *words: object, source: bytes | IO[bytes] = b"", is_kept: bool = False) -> bytes:
        variables = {"WEIR_URL": self.urls[0], "WEIR_ADMIN_URL": self.url(self.ports[0] + 1), **self.environment}
        if self.access.token:
            variables["WEIR_TOKEN"] = self.access.token
        return run(self.weir, *words, variables=variables, source=source, is_kept=is_kept)

    def connect(self) -> Connection:
        return Connection(self.ports[0])

    def request(self, method: str, path: str, body: object = None) -> Any:
        """A request and its response in JSON, on a connection of its own."""
        text = b"" if body is None else json.dumps(body).encode()
        _, response = self.connect().ask(method, path, text, JSON, self.access.headers())
        return json.loads(response or "null")

    def each(self, method: str, names: Sequence[str], body: bytes = b"", clients: int = 32) -> None:
        """Sends a request to each of these streams."""

        def ask(connection: Connection, number: int) -> None:
            connection.ask(method, f"{ROOT}/{names[number]}", body, JSON, self.access.headers())

        in_threads(self.ports[0], len(names), ask, clients)

    def store(self, name: str, data: bytes | Sequence[str]) -> None:
        """Makes a closed stream of bytes or of JSON messages, in appends of about a MiB."""
        if isinstance(data, bytes):
            kind, bodies = BYTES, (data[at : at + MIB] for at in range(0, len(data), MIB))
        else:
            step = DELTAS_PER_APPEND
            kind, bodies = JSON, (array(data[at : at + step]) for at in range(0, len(data), step))
        connection, path = self.connect(), f"{ROOT}/{name}"
        connection.ask("PUT", path, b"", kind)
        for body in bodies:
            connection.ask("POST", path, body, kind)
        connection.ask("POST", path, b"", kind, CLOSED)

    def store_replies(self, count: int, length: int = 100) -> list[str]:
        """Makes closed streams of so many deltas, and returns their names, which begin with `s/`."""

        def create(connection: Connection, number: int) -> None:
            connection.ask("PUT", f"{ROOT}/s/{number}", array(deltas(length, number * length)), JSON, CLOSED)

        in_threads(self.ports[0], count, create)
        return [f"s/{number}" for number in range(count)]

    def stream_url(self, name: str, query: str = "", offset: str = "-1", node: int = 0) -> str:
        return f"{self.urls[node]}{ROOT}/{name}?offset={offset}{query}"

    def page_urls(self, name: str, query: str = "", node: int = 0) -> list[str]:
        """The URLs of the responses that make up a stream. Finding them reads it once."""
        urls, offset = [], "-1"
        while True:
            urls.append(self.stream_url(name, query, offset, node))
            head = curl(self, urls[-1:], "-D", "-", "-o", os.devnull, is_kept=True).lower()
            if b"\nstream-up-to-date:" in head:
                return urls
            offset = next_offset(head)


class Files(Server):
    """nginx, which serves a folder, and stores the body of a PUT there without a sync. The second URL has TLS."""

    def __init__(self, weir: Path, home: Path) -> None:
        super().__init__()
        self.home, self.port = home, free_base_port([0, 1])
        self.urls = [f"http://127.0.0.1:{self.port}", f"https://127.0.0.1:{self.port + 1}"]
        self.load_args = ["--ca", Certificates(weir, home).ca]

    def start(self) -> Self:
        (self.home / "root").mkdir()
        site = FILES.format(port=self.port, tls_port=self.port + 1, root=self.home / "root")
        self.launch(nginx_process(self.home, site, "master_process off")).wait_for_port(self.port)
        return self

    def serve(self, data: bytes) -> list[str]:
        """Returns the two URLs of a file with this content."""
        (self.home / "root/file").write_bytes(data)
        return [f"{url}/file" for url in self.urls]


class SoleRedis(Redis):
    """One server, which syncs before each acknowledgement, as Weir does."""

    END = b"$7\r\nthe-end\r\n"

    def send(self, commands: Iterable[Sequence[object]], at_once: int = 1000) -> None:
        """Sends so many commands at a time, and waits for their responses, of which it parses nothing."""
        commands = iter(commands)
        with socket.create_connection(("127.0.0.1", self.node_ports[0]), TIMEOUT_S) as connection:
            while batch := list(itertools.islice(commands, at_once)):
                connection.sendall(b"".join(map(self._encode, [*batch, ["ECHO", "the-end"]])))
                responses = bytearray(b"\r\n")
                while not responses.endswith(self.END) and (piece := connection.recv(MIB)):
                    responses += piece
                if b"\r\n-ERR" in responses or not responses.endswith(self.END):
                    raise Failure(f"Redis has failed: {responses[:300]!r}")

    def store(self, name: str, messages: Sequence[str]) -> None:
        """The ids are the messages' numbers, from 1."""
        self.send(["XADD", name, number, "m", message] for number, message in enumerate(messages, 1))

    @staticmethod
    def _encode(command: Sequence[object]) -> bytes:
        words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
        return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
