"""The sides of workers.py, and their servers in the modelled cloud."""

import json
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from weir_kit import GP3, UNLIMITED, Disk, Links, wait_until

from brokers import NODES, Nats
from weir_serve import WeirServe

NATS_STREAM = {"name": "events", "subjects": ["events.>"], "storage": "file", "num_replicas": NODES}


class Side(NamedTuple):
    title: str
    server: str
    language: str
    # A function of backends/consumer.mjs.
    kind: str
    lines: tuple[str, ...] = ("rebuild", "delay", "processes")


SIDES = {
    "node": Side("Weir, Node.js", "weir", "node", "worker"),
    "python": Side("Weir, Python", "weir", "python", "worker"),
    "reads": Side("Weir, a read per stream", "weir", "node", "reads", ("rebuild",)),
    "nats-partitions": Side("NATS, partitions", "nats", "node", "partitions", ("delay", "processes")),
    "nats": Side("NATS, one consumer", "nats", "node", "consumer"),
}


class WeirEvents(WeirServe):
    def forget(self, name: str) -> None:
        """Deletes a run's subscription."""
        request = urllib.request.Request(f"{self.urls[0]}/v1/stream/__ds/subscriptions/{name}", method="DELETE")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60).close()


class NatsEvents(Nats):
    """JetStream with one stream for all events. Its clients are at that stream's leader."""

    def create_stream(self) -> str | None:
        self.check()
        response = self.request("$JS.API.STREAM.CREATE.events", json.dumps(NATS_STREAM))
        leader: str | None = response.get("cluster", {}).get("leader")
        return leader

    def forget(self, name: str) -> None:
        """Deletes a run's consumers. Each is a Raft group, whose heartbeats would slow down the later runs."""

        def is_forgotten() -> bool:
            consumers = self.request("$JS.API.CONSUMER.NAMES.events", "{}")["consumers"] or []
            for consumer in consumers:
                self.request(f"$JS.API.CONSUMER.DELETE.events.{consumer}", "")
            return not consumers

        wait_until(is_forgotten, f"NATS to delete the consumers of {name}", tolerate=(TimeoutError, KeyError))


class Cloud(NamedTuple):
    server: WeirEvents | NatsEvents
    disks: list[Disk]

    def slow_down(self) -> None:
        for disk in self.disks:
            disk.limit(GP3)


@contextmanager
def cloud(server_name: str, weir: Path, home: Path) -> Iterator[Cloud]:
    """Starts three servers. Their disks have no limits until `slow_down`, so that they fill sooner."""
    server = WeirEvents(weir, home, NODES) if server_name == "weir" else NatsEvents(home, turn=0)
    with ExitStack() as stack:
        disks = [stack.enter_context(Disk(home / f"node-{node}", UNLIMITED)) for node in range(NODES)]
        server.peer_links = stack.enter_context(Links(server.peer_ports))
        stack.callback(server.kill)
        server.start()
        server.settle()
        yield Cloud(server, disks)
        server.check()
