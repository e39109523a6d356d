"""Redis Streams as a chat application would deploy it: a primary, two replicas, and a gateway for SSE."""

from pathlib import Path
from typing import Self

from weir_kit import Process, free_base_port, wait_until

from access import Access
from servers import Server

REPLICAS = 2


class Redis(Server):
    """`urls` has the primary, and `ports` the gateway."""

    target = "redis"

    def __init__(self, gateway: Path, home: Path, access: Access) -> None:
        super().__init__()
        self.gateway = gateway
        self.home = home
        self.access = access
        self.environment = access.variables()
        self.primary = free_base_port(range(REPLICAS + 2))
        self.ports = [self.primary + REPLICAS + 1]
        self.urls = [f"{'rediss' if access.certificates else 'redis'}://127.0.0.1:{self.primary}"]

    def start(self) -> Self:
        for port in range(self.primary, self.primary + REPLICAS + 1):
            self.start_node(port)
        command = ["node", self.gateway, *self.urls, *self.ports]
        if certificates := self.access.certificates:
            command += [certificates.cert, certificates.key]
        self.launch(Process(command, self.home / "log-gateway")).wait_for_port(self.ports[0])
        return self

    def start_node(self, port: int) -> None:
        data = self.home / str(port)
        data.mkdir()
        command: list[object] = ["redis-server", "--bind", "127.0.0.1", "--dir", data, "--save", ""]
        command += ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", 0]
        if port != self.primary:
            command += ["--replicaof", "127.0.0.1", self.primary]
        if certificates := self.access.certificates:
            command += ["--port", 0, "--tls-port", port, "--tls-replication", "yes", "--tls-auth-clients", "no"]
            command += ["--tls-cert-file", certificates.cert, "--tls-key-file", certificates.key]
            command += ["--tls-ca-cert-file", certificates.ca]
        else:
            command += ["--port", port]
        if token := self.access.token:
            command += ["--requirepass", token, "--masterauth", token]
        self.launch(Process(command, self.home / f"log-{port}")).wait_for_port(port)

    def settle(self) -> None:
        wait_until(lambda: self.online_replicas() == REPLICAS, "the replicas of Redis", poll_s=0.2)

    def online_replicas(self) -> int:
        login = f"AUTH {self.access.token}\r\n" if self.access.token else ""
        with self.access.connect(self.primary) as connection, connection.makefile("rb") as response:
            connection.sendall(f"{login}INFO replication\r\nQUIT\r\n".encode())
            return response.read().count(b"state=online")
