"""Machines, volumes and files that fail."""

import shutil
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import volumes
from client import Timeouts
from load import Load
from page import blocks
from release import Release
from shell import eventually, expect, get, kubectl, run

CUT_S = 70
# The clients reach the Service through this machine (cluster.sh).
GATEWAY = "machine1"


def machines(release: Release) -> dict[str, str]:
    return {name: pod["spec"]["nodeName"] for name, pod in release.pods().items()}


def drain(release: Release) -> None:
    with release.under_load("a pod moves with its volume"):
        zones = {pod: volumes.bound_to(f"data-{pod}").partition("-")[0] for pod in release.pods()}
        # The other machine of its zone is free.
        pod = next(pod for pod, zone in zones.items() if Counter(zones.values())[zone] == 1)
        machine, node = machines(release)[pod], release.node_ids(pod)
        kubectl("drain", machine, "--ignore-daemonsets", "--timeout=3m")
    kubectl("uncordon", machine)
    expect(machines(release)[pod] != machine and release.node_ids(pod) == node, f"{pod} has not moved as the same node")


def cut_off(release: Release) -> None:
    """Also measures clients with other timeouts, for the table in "Clients"."""

    def is_chosen() -> bool:
        (service,) = get("endpointslices", "-l", "kubernetes.io/service-name=weir")["items"]
        return any(item["nodeName"] == machine and item["conditions"]["ready"] for item in service["endpoints"])

    def filter_packets(action: str) -> None:
        # Unlike a link that is down, this leaves ARP working, so no router reports the machine as unreachable.
        iptables = (
            "nsenter",
            "--net",
            "--target",
            Path(machine, "pid").read_text().strip(),
            "iptables",
            "-t",
            "mangle",
        )
        run(*iptables, action, "PREROUTING", "-i", "eth0", "-j", "DROP")
        run(*iptables, action, "POSTROUTING", "-o", "eth0", "-j", "DROP")

    with ExitStack() as stack:
        stack.enter_context(release.under_load(str(release.load.timeouts), max_pause_s=CUT_S))
        for timeouts, max_pause_s in ((Timeouts(1, 5), 20), (Timeouts(20, 20), CUT_S + 20)):
            load = Load(release.access, f"chat/timeout-{timeouts.connect_s}", timeouts)
            stack.enter_context(load.running(str(timeouts), max_pause_s))
        machine = next(machine for machine in machines(release).values() if machine != GATEWAY)
        filter_packets("--insert")
        try:
            began = time.monotonic()
            eventually(lambda: not is_chosen(), "the Service to drop the pod", CUT_S)
            print(f"    the Service chose the pod for another {time.monotonic() - began:.0f} s")
            time.sleep(max(0, began + CUT_S - time.monotonic()))
        finally:
            filter_packets("--delete")
        eventually(is_chosen, "the Service to choose the pod again")


def wait_for_new_node(release: Release, pod: str, old: list[str]) -> None:
    eventually(lambda: len(new := release.node_ids(pod)) == 1 and new != old, f"{pod} to replace its old node")


def lost_volume(release: Release) -> None:
    with release.under_load("weir-1 gets an empty volume"):
        old = release.node_ids("weir-1")
        blocks("Replace a node")[0].run()
        expect(set(release.node_ids("weir-1")) - set(old), "the commands have returned before there was a new node")
        wait_for_new_node(release, "weir-1", old)


def damaged_journal(release: Release) -> None:
    with release.under_load("weir-2 restarts with a flipped bit"):
        old, stream = release.node_ids("weir-2"), release.load.streams[0]
        message = stream.message(len(stream.acknowledged) - 1).encode()
        # A running node writes its journal's last page again, which would undo damage there.
        count = len(stream.acknowledged) + 20
        eventually(lambda: len(stream.acknowledged) > count, "more messages")
        segment = next(file for file in volumes.directory("weir-2").rglob("*.seg") if message in file.read_bytes())
        with segment.open("r+b") as file:
            file.seek(segment.read_bytes().index(message))
            file.write(bytes([message[0] ^ 1]))
        kubectl("delete", "pod", "weir-2")
        wait_for_new_node(release, "weir-2", old)
    expect(segment.name in kubectl("logs", "weir-2"), "the log does not name the damaged file")


@contextmanager
def no_new_pods() -> Iterator[None]:
    kubectl("cordon", "-l", "kubernetes.io/hostname")
    try:
        yield
    finally:
        kubectl("uncordon", "-l", "kubernetes.io/hostname")


def old_snapshot(release: Release) -> None:
    """The node restarts itself as process 1 of its container, which Kubernetes must not notice."""
    with release.under_load("weir-2 gets its volume back from a snapshot"):
        old, volume = release.node_ids("weir-2"), volumes.directory("weir-2")
        with no_new_pods():
            kubectl("delete", "pod", "weir-2")
            run("cp", "--archive", volume, "snapshot")
        release.settle()
        with no_new_pods():
            kubectl("delete", "pod", "weir-2")
            shutil.rmtree(volume)
            Path("snapshot").rename(volume)
        wait_for_new_node(release, "weir-2", old)
    expect("this node restarts" in kubectl("logs", "weir-2"), "the node has not restarted itself")
