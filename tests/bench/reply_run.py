"""One run of replies.py: new servers, a process with the backends, and one with the pages."""

import contextlib
import json
import time
from argparse import Namespace
from pathlib import Path

from weir_kit import Failure, Process, free_base_port, wait_until

import english
import reply_backend
from brokers import NODES, TTL_S, Broker, Nats, Redis
from machine import bytes_between, watch_pauses
from processes import Home, cpu_seconds, resident_bytes
from reply_cloud import modelled_cloud
from reply_figures import Figures, Received, figures_of
from reply_sides import KINDS, Load, Side
from usage import machine_cpu_seconds
from weir_serve import WeirServe

TOKENS = 300
TOKENS_PER_S = 30
# The load outlasts the measurement, as the last replies end only roughly on time.
OVERRUN_S = 0.5
# A token that has not arrived this long after the load's end is missing.
GRACE_S = 20


def backend_command(side: Side, language: str) -> list[object]:
    return reply_backend.command(language, "backend", side.build.client if side.build else None)


def server_of(side: Side, home: Path, turn: int) -> WeirServe | Broker:
    if side.build:
        return WeirServe(side.build.program, home, NODES)
    return Nats(home, turn) if KINDS[side.kind].server == "nats" else Redis(home)


def plan_of(side: Side, load: Load, server: WeirServe | Broker) -> dict[str, object]:
    orders = [server.urls[first:] + server.urls[:first] for first in range(len(server.urls))]
    return {
        "kind": side.kind,
        "backends": [orders[backend % len(orders)] for backend in range(load.backends)],
        "reader_ports": server.ports if KINDS[side.kind].source == "servers" else [],
        "users": load.replies,
        "tokens": TOKENS,
        "rate": TOKENS_PER_S,
        "ttl_s": TTL_S,
        "grace_s": GRACE_S,
    }


def bytes_between_nodes(server: WeirServe | Broker) -> float:
    nodes = server.pids()[:NODES]
    # A link sends each byte a second time.
    return bytes_between([*nodes, server.peer_links.pid]) / 2 if server.peer_links else bytes_between(nodes)


def costs_so_far(server: WeirServe | Broker, backend: int, pages: int) -> Figures:
    servers = server.pids()
    return {
        # This takes longest, so it comes first: the caller reads the clock afterwards.
        "node_bytes": bytes_between_nodes(server),
        "servers_us": sum(map(cpu_seconds, servers)) * 1e6,
        "gateway_us": sum(map(cpu_seconds, servers[NODES:])) * 1e6,
        "backends_us": cpu_seconds(backend) * 1e6,
        "main_thread_us": cpu_seconds(f"{backend}/task/{backend}") * 1e6,
        "other_us": (machine_cpu_seconds() - sum(map(cpu_seconds, [*servers, backend, pages]))) * 1e6,
    }


def run(options: Namespace, side: Side, language: str, load: Load, turn: int) -> Figures:
    with Home(options.directory) as home, contextlib.ExitStack() as started:
        server = server_of(side, home, turn)
        if options.cloud:
            server.peer_links = started.enter_context(modelled_cloud(home, server.peer_ports))
        started.callback(server.kill)
        server.start()
        server.settle()
        if isinstance(server, Broker) and KINDS[side.kind].source == "servers":
            server.start_gateway(side.kind)

        port = free_base_port([0])
        plan = plan_of(side, load, server) | {"backend_port": port, "text": str(english.save_tokens(home))}
        backend = Process([*backend_command(side, language), json.dumps(plan)], home / "log-backend").start()
        started.callback(backend.kill)
        backend.wait_for_port(port)

        report = home / "replies.json"
        planned_end = time.monotonic() + options.warm_up + options.seconds
        plan |= {"end": planned_end + OVERRUN_S, "report": str(report)}
        pages = Process([*reply_backend.command("node", "pages"), json.dumps(plan)], home / "log-pages").start()
        started.callback(pages.kill)

        time.sleep(options.warm_up)
        before = costs_so_far(server, backend.pid, pages.pid)
        begin = time.monotonic()
        pauses = watch_pauses(home, planned_end)
        after = costs_so_far(server, backend.pid, pages.pid)
        end = time.monotonic()

        wait_until(lambda: pages.is_over() or backend.is_over(), "the last replies")
        server.check()
        backend.must_live()
        if pages.child.returncode:
            raise Failure(f"the pages failed: {pages.output_end()}")
        replies = [Received(**reply) for reply in json.loads(report.read_bytes())]
        costs = {name: after[name] - before[name] for name in after}
        other_cores = max(0, costs.pop("other_us")) / 1e6 / (end - begin)
        node_mib = max(map(resident_bytes, server.pids()[:NODES])) / 2**20
        # The model's work, much of it in the kernel, cannot be told from other work.
        unowned = {"model_cores": other_cores, "other_cores": 0} if options.cloud else {"other_cores": other_cores}
        return figures_of(replies, begin, end, costs) | pauses | unowned | {"node_mib": node_mib}
