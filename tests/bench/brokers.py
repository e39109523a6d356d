"""NATS and Redis as a chat application would deploy them: three servers, and a gateway that serves SSE."""

import json
import socket
from pathlib import Path
from typing import Any, Self

from weir_kit import Process, free_base_port, wait_until

import reply_backend
from servers import Server

NODES = 3
TTL_S = 60

NATS_CONFIG = """server_name: n{node}
listen: 127.0.0.1:{port}
jetstream {{ store_dir: "{data}", sync_interval: always }}
cluster {{ name: c, listen: 127.0.0.1:{route_port}, advertise: "127.0.0.1:{advertised_port}", routes: [{routes}] }}
"""
NATS_STREAM = {
    "name": "replies",
    "subjects": ["reply.>"],
    "storage": "file",
    "num_replicas": NODES,
    "max_age": TTL_S * 10**9,
    "republish": {"src": "reply.>", "dest": "live.>"},
}


class Broker(Server):
    """`urls` are for the backends, and `ports` for the pages."""

    def __init__(self, home: Path, nodes: int = NODES) -> None:
        super().__init__()
        self.home = home
        first = free_base_port(range(2 * NODES + 1))
        self.node_ports = range(first, first + nodes)
        self.peer_ports = list(self.node_ports)
        self.ports = [first + 2 * NODES]

    def peer_port(self, caller: int, target: int) -> int:
        """Where one node reaches another."""
        return self.peer_links.port(caller, target) if self.peer_links else self.peer_ports[target]

    def start_node(self, command: list[object], port: int) -> None:
        self.launch(Process(command, self.home / f"log-{port}")).wait_for_port(port)

    def start_gateway(self, kind: str) -> None:
        url = self.urls[1 % len(self.urls)]
        self.start_node([*reply_backend.command("node", "gateway"), kind, url, *self.ports], self.ports[0])


class Redis(Broker):
    """A primary, and by default two replicas."""

    def start(self) -> Self:
        primary = self.node_ports[0]
        for node, port in enumerate(self.node_ports):
            data = self.home / f"node-{node}"
            data.mkdir(exist_ok=True)
            command: list[object] = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", data, "--save", ""]
            command += ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", 0]
            if port != primary:
                command += ["--replicaof", "127.0.0.1", self.peer_port(node, 0)]
            self.start_node(command, port)
        self.urls = [f"redis://127.0.0.1:{primary}"]
        wait_until(lambda: self.online_replicas() == len(self.node_ports) - 1, "the replicas of Redis", poll_s=0.05)
        return self

    def online_replicas(self) -> int:
        address = ("127.0.0.1", self.node_ports[0])
        with socket.create_connection(address, 30) as connection, connection.makefile("rb") as response:
            connection.sendall(b"INFO replication\r\nQUIT\r\n")
            return response.read().count(b"state=online")


class Nats(Broker):
    """JetStream with one stream for all replies.

    A client saves a hop if it is at the stream's leader. So that chance does not decide, the first backend's server is
    `turn` places after the leader, and the gateway's is the next one."""

    def __init__(self, home: Path, turn: int) -> None:
        super().__init__(home)
        self.turn = turn
        self.peer_ports = [port + NODES for port in self.node_ports]

    def start(self) -> Self:
        for node, port in enumerate(self.node_ports):
            others = [other for other in range(NODES) if other != node]
            text = NATS_CONFIG.format(
                node=node,
                port=port,
                data=self.home / f"node-{node}",
                route_port=self.peer_ports[node],
                advertised_port=self.peer_port(node, node),
                routes=", ".join(f"nats://127.0.0.1:{self.peer_port(node, other)}" for other in others),
            )
            config = self.home / f"node-{node}.conf"
            config.write_text(text)
            self.start_node(["nats-server", "--config", config], port)
        leader = wait_until(self.create_stream, "the stream of NATS", poll_s=0.1, tolerate=(TimeoutError,))
        first = int(leader.removeprefix("n")) + self.turn
        self.urls = [f"nats://127.0.0.1:{self.node_ports[(first + place) % NODES]}" for place in range(NODES)]
        return self

    def create_stream(self) -> str | None:
        """Returns the name of the stream's leader, once there is one. It can be repeated."""
        self.check()
        response = self.request("$JS.API.STREAM.CREATE.replies", json.dumps(NATS_STREAM))
        leader: str | None = response.get("cluster", {}).get("leader")
        return leader

    def request(self, subject: str, body: str) -> Any:
        """A cluster without a leader does not respond, so the timeout is short."""
        address = ("127.0.0.1", self.node_ports[0])
        with socket.create_connection(address, 0.5) as connection, connection.makefile("rb") as lines:
            connection.sendall(f"CONNECT {{}}\r\nSUB inbox 1\r\nPUB {subject} inbox {len(body)}\r\n{body}\r\n".encode())
            return next((json.loads(line) for line in lines if line.startswith(b"{")), {})
