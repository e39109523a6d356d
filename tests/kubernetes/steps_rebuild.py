"""A rebuild that takes longer than the probes allow."""

import json
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from threading import Event

from client import Client
from release import Release
from shell import eventually, expect, get, kubectl, run
from steps_faults import GATEWAY, machines

# A rollout begins with this pod, and only the pod's readiness holds it back from the others.
POD = "weir-2"

# The chart's probes allow over ten minutes, and its values cannot change that.
PROBE_PERIOD_S = 5
PROBE_FAILURES = {"startupProbe": 6, "livenessProbe": 3}
# Longer than both probes together, and than the StatefulSet's `minReadySeconds` after them.
OUTLAST_S = PROBE_PERIOD_S * sum(PROBE_FAILURES.values()) + 15

LINK_BYTES_PER_S = 500_000
# At that rate, the copy takes five minutes.
STREAMS = 300
STREAM_BYTES = 500_000
POLL_S = 2


def slow_rebuild(release: Release) -> None:
    """The pod is rebuilt over a narrow link. Halfway through, a rolling restart begins."""
    release.install()
    shorten_probes(release)
    fill(release)
    (lost_node,) = map(int, release.node_ids(POD))
    with one_free_machine(release) as machine, always_in_service(), release.under_load(f"{POD} is rebuilt slowly"):
        rebuild = Rebuild(release, lost_node)
        with narrow_link(machine):
            kubectl("delete", "pvc", f"data-{POD}", "--wait=false")
            kubectl("delete", "pod", POD)
            eventually(lambda: set(release.node_ids(POD)) - {str(lost_node)}, f"{POD} to join as a new node")
            rebuild.outlast_probes()

            before = release.uids()[POD]
            kubectl("rollout", "restart", f"statefulset/{release.statefulset}")
            eventually(lambda: release.uids().get(POD, before) != before, f"the rollout to replace {POD}")
            kubectl("wait", "--for=jsonpath={.status.phase}=Running", f"pod/{POD}", "--timeout=2m")
            rebuild.outlast_probes()
        rebuild.wait_for_end()
    expect(not rebuild.others.items() & release.uids().items(), "the rollout has left out a pod")
    # Helm would refuse to change the fields that kubectl has patched.
    release.forget()


class Rebuild:
    """Until it is over, the other two pods are the majority of some group."""

    def __init__(self, release: Release, lost_node: int) -> None:
        self.release = release
        self.lost_node = lost_node
        self.others = {name: uid for name, uid in release.uids().items() if name != POD}

    def outlast_probes(self) -> None:
        uid = self.release.uids()[POD]
        end = time.monotonic() + OUTLAST_S
        while time.monotonic() < end:
            time.sleep(POLL_S)
            expect(self.check(), "the rebuild has ended too soon to outlast the probes")
        expect(self.release.uids()[POD] == uid, f"{POD} was replaced during its rebuild")

    def wait_for_end(self) -> None:
        end = time.monotonic() + 300
        while self.check():
            expect(time.monotonic() < end, "the rebuild does not end at full speed")
            time.sleep(POLL_S)

    def check(self) -> bool:
        """Returns whether the rebuild goes on. If so, nothing may have restarted the pods that were listed before."""
        pods = self.release.pods()
        groups = json.loads(self.release.weir("cluster", "groups", "--json"))["groups"]
        # The lost replica leaves a group only when the new one votes.
        if not any(replica["node"] == self.lost_node for group in groups for replica in group["replicas"]):
            return False
        uids = {name: pod["metadata"]["uid"] for name, pod in pods.items()}
        expect(self.others.items() <= uids.items(), "a pod that a majority needs was replaced during the rebuild")
        for name, pod in pods.items():
            restarts = sum(status["restartCount"] for status in pod["status"].get("containerStatuses", []))
            expect(not restarts, f"the container of {name} has restarted during the rebuild")
        return True


def shorten_probes(release: Release) -> None:
    probes = {
        probe: {"periodSeconds": PROBE_PERIOD_S, "failureThreshold": failures}
        for probe, failures in PROBE_FAILURES.items()
    }
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "weir", **probes}]}}}}
    kubectl("patch", "statefulset", release.statefulset, "-p", json.dumps(patch))
    release.settle()


def fill(release: Release) -> None:
    """Random bytes, so that compression cannot shorten the copy."""
    binary = {"Content-Type": "application/octet-stream"}
    with closing(Client(release.access)) as client:
        for number in range(STREAMS):
            client.request("PUT", f"/v1/stream/chat/old/{number}", binary, os.urandom(STREAM_BYTES))


@contextmanager
def one_free_machine(release: Release) -> Iterator[str]:
    """Leaves one machine on which the pod can start. It is not the clients' gateway, whose link must stay wide."""
    taken = {machine for pod, machine in machines(release).items() if pod != POD}
    free = sorted({node["metadata"]["name"] for node in get("nodes")["items"]} - taken)
    chosen = next(machine for machine in free if machine != GATEWAY)
    kubectl("cordon", *(machine for machine in free if machine != chosen))
    try:
        yield chosen
    finally:
        kubectl("uncordon", *free)


@contextmanager
def narrow_link(machine: str) -> Iterator[None]:
    """Limits what a machine receives. The hub's port has the machine's name (cluster.sh), and probes do not pass it."""
    limit = ("rate", f"{LINK_BYTES_PER_S}bps", "burst", "64kb", "latency", "100ms")
    run("tc", "qdisc", "add", "dev", machine, "root", "tbf", *limit)
    try:
        yield
    finally:
        run("tc", "qdisc", "delete", "dev", machine, "root")


@contextmanager
def always_in_service() -> Iterator[None]:
    """The Service must have a ready pod throughout the block. The load's open connections would hide that it has none."""
    is_over = Event()

    def watch() -> None:
        while not is_over.wait(POLL_S):
            slices = get("endpointslices", "-l", "kubernetes.io/service-name=weir")["items"]
            endpoints = [endpoint for each in slices for endpoint in each.get("endpoints") or []]
            is_served = any(endpoint["conditions"]["ready"] for endpoint in endpoints)
            expect(is_served, f"at {time.strftime('%T')}, the Service had no ready pod")

    with ThreadPoolExecutor() as pool:
        watcher = pool.submit(watch)
        try:
            yield
        finally:
            is_over.set()
        watcher.result()
