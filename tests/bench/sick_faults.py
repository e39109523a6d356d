"""The faults of sick.py. Each is a function that causes it, waits, and heals it."""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from figures import say
from sick_cluster import NODES, SickCluster

# Longer than the writer timeout.
FAULT_S = 30
HUNG_MS = 3_600_000
NARROW_BYTES_PER_S = 250_000
LARGE_BYTES = 2 << 20

# The roles of the nodes, in the order in which a client tries them. Its second choice is the other end of a broken link.
VICTIM, NEIGHBOUR, HEALTHY = range(NODES)


class Scene:
    """The roles in a settled cluster. The victim leads a group of streams, and also the meta group."""

    def __init__(self, cluster: SickCluster) -> None:
        self.cluster = cluster
        status = cluster.status(0)
        self.victim_id: int = status["meta_leader"]
        address = next(node["client_address"] for node in status["nodes"] if node["id"] == self.victim_id)
        self.victim: int = cluster.urls.index(f"http://{address}")
        group = next(group["id"] for group in cluster.groups() if group["leader_node"] == self.victim_id)
        self.name_at_victim = cluster.name_in(group)

    def node(self, role: int) -> int:
        return (self.victim + role) % NODES


def kill(scene: Scene) -> None:
    node = scene.cluster.nodes[scene.victim]
    node.kill()
    time.sleep(FAULT_S)
    node.start()


def freeze(scene: Scene, frozen_s: float, period_s: float) -> None:
    node = scene.cluster.nodes[scene.victim]
    end = time.monotonic() + FAULT_S
    while time.monotonic() < end:
        node.freeze()
        time.sleep(frozen_s)
        node.thaw()
        time.sleep(period_s - frozen_s)


def delay_syncs(scene: Scene, delay_ms: int) -> None:
    scene.cluster.delay_syncs(scene.victim, delay_ms)
    time.sleep(FAULT_S)
    scene.cluster.delay_syncs(scene.victim, 0)


def break_links(scene: Scene, to_roles: list[int], from_roles: list[int]) -> None:
    outgoing = [(scene.victim, scene.node(role)) for role in to_roles]
    incoming = [(scene.node(role), scene.victim) for role in from_roles]
    for caller, target in outgoing + incoming:
        scene.cluster.links.cut(caller, target)
    time.sleep(FAULT_S)
    for caller, target in outgoing + incoming:
        scene.cluster.links.mend(caller, target)


def narrow(scene: Scene) -> None:
    """The large write is a part of the fault, as the replies alone do not fill the link."""
    cluster = scene.cluster
    cluster.links.limit(scene.victim, NARROW_BYTES_PER_S)
    with ThreadPoolExecutor() as pool:
        write = pool.submit(cluster.request, scene.victim, "PUT", scene.name_at_victim, os.urandom(LARGE_BYTES))
        time.sleep(FAULT_S)
        cluster.links.limit(scene.victim, 0)
    say(f"the large write got {write.result().status}")


class Fault(NamedTuple):
    description: str
    run: Callable[[Scene], None]
    # A proxy would hide that the port of a killed node refuses connections.
    has_proxies: bool = False
    # The delay of all nodes' syncs before the fault. A journal takes another path if its syncs are fast.
    usual_sync_ms: int = 0


def broken(description: str, to_roles: list[int], from_roles: list[int]) -> Fault:
    return Fault(description, partial(break_links, to_roles=to_roles, from_roles=from_roles), has_proxies=True)


FAULTS = {
    "killed": Fault("its process is killed", kill),
    "frozen": Fault("its process is stopped", partial(freeze, frozen_s=FAULT_S, period_s=FAULT_S)),
    "hung-disk": Fault("no sync ends", partial(delay_syncs, delay_ms=HUNG_MS)),
    "hung-disk-2ms": Fault("the same, after syncs of 2 ms", partial(delay_syncs, delay_ms=HUNG_MS), usual_sync_ms=2),
    "slow-disk": Fault("each sync takes 800 ms", partial(delay_syncs, delay_ms=800)),
    "starved-cpu": Fault("it runs for 20 ms in every 500", partial(freeze, frozen_s=0.48, period_s=0.5)),
    "broken-link": broken("nothing passes between it and one other node", [NEIGHBOUR], [NEIGHBOUR]),
    "one-way-out": broken("its connections to one other node are silent", [NEIGHBOUR], []),
    "one-way-in": broken("one other node's connections to it are silent", [], [NEIGHBOUR]),
    "cut-off": broken("only clients reach it", [NEIGHBOUR, HEALTHY], [NEIGHBOUR, HEALTHY]),
    "narrow-link": Fault("it has 2 Mbit/s to the others, and gets a write of 2 MiB", narrow, has_proxies=True),
    "flapping": Fault("it is stopped three times for 4 s, once in 12 s", partial(freeze, frozen_s=4, period_s=12)),
}
