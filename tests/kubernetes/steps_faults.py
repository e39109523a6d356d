"""Machines, volumes and files that fail."""

import re
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import images
import volumes
from client import Timeouts
from load import Load
from page import Block, blocks
from release import Release
from shell import eventually, expect, get, kubectl, refused, run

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


def lose_volumes(*pods: str) -> None:
    kubectl("delete", "pvc", *(f"data-{pod}" for pod in pods), "--wait=false")
    # A pod that is slow to stop would still make a majority, which the other one's successor would join.
    with no_new_pods():
        kubectl("delete", "pod", *pods)
    eventually(lambda: all(get("pod", pod)["status"]["phase"] == "Running" for pod in pods), "pods with new volumes")


@contextmanager
def retained(claim: str) -> Iterator[str]:
    """The block must keep the claim's volume, even if that has the policy of provisioned ones."""
    volume = volumes.bound_to(claim)
    kubectl("patch", "pv", volume, "-p", '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}')
    yield volume
    policy = get("pv", volume)["spec"]["persistentVolumeReclaimPolicy"]
    expect(policy == "Retain", f"a provisioner would have destroyed the volume of {claim}")


@contextmanager
def given_up_but_kept(claim: str) -> Iterator[str]:
    """The block must delete the claim, and keep its volume."""
    with retained(claim) as volume:
        yield volume
    eventually(lambda: get("pv", volume)["status"]["phase"] == "Released", f"the release of {volume}")


@contextmanager
def unscheduled(release: Release, pod: str) -> Iterator[None]:
    with no_new_pods():
        kubectl("delete", "pod", pod)
        eventually(lambda: get("statefulset", "weir")["status"]["readyReplicas"] == 2, "two ready pods")
        yield
    release.settle()


def keep_volumes(keep: Block) -> None:
    for name in ("claims.txt", "volumes.json", "forced.log"):
        Path(name).unlink(missing_ok=True)
    with refused("ended with 1"):
        keep.run({"data-weir-": "data-other-"})
    with retained("data-weir-0"), retained("data-weir-1") as volume, retained("data-weir-2"):
        expect(volume in keep.run(), "the commands do not print the survivor's volume")
    expect(str(volumes.directory("weir-1")) in Path("volumes.json").read_text(), "volumes.json lacks the disk")


def choose_wrong_survivor(force: Block, undo: Block) -> None:
    """Deletes the claim of the only good volume, that of weir-1, and undoes that."""
    with given_up_but_kept("data-weir-1") as volume, refused("timed out waiting for the condition on pods/weir-0"):
        force.run({"POD": "weir-0", "OTHERS": "1,2", "COUNT": "3", "--timeout=10m": "--timeout=20s"})
    listed = next(line for line in Path("claims.txt").read_text().splitlines() if line.startswith("data-weir-1 "))
    expect({volume, "standard"} <= set(listed.split()), f"claims.txt lacks the volume or its class: {listed}")
    names = {"OTHER": "weir-1", "VOLUME": volume, "CLASS": "standard"}
    survivors_claim = get("pvc", "data-weir-0")["metadata"]["uid"]
    with refused("ended with 1"):
        undo.run(names | {"OTHER": "weir-0"})
    expect(get("pvc", "data-weir-0")["metadata"]["uid"] == survivors_claim, "a slip has replaced another pod's claim")
    with given_up_but_kept("data-weir-1"):
        undo.run(names)
    expect("FORCE_NEW" not in str(get("statefulset", "weir")["spec"]), "the next start would force a cluster")


def lost_majority(release: Release) -> None:
    """The clients pause during the procedure. The survivor then has every acknowledged message, so none may be lost."""
    with release.under_load("before"):
        pass
    keep, force, undo, delete_marker = blocks("Lost majority")
    names = {"POD": "weir-1", "OTHERS": "0,2", "COUNT": "3"}
    with refused("< data-weir-2"):
        force.run(names | {"OTHERS": "0,3"})
    with refused("> data-weir-2"):
        force.run(names | {"POD": "weir-2"})
    # The line break tells the output from the script, which a failure quotes.
    with unscheduled(release, "weir-2"), refused("most pods are ready\n"):
        force.run(names)
    lose_volumes("weir-0", "weir-2")
    keep_volumes(keep)
    choose_wrong_survivor(force, undo)
    force.run(names)
    expect("groups_lost" in Path("forced.log").read_text(), "forced.log does not say which groups are lost")
    release.load.rewind(release.load.counts())
    with release.under_load("before the same pod survives again"):
        images.push_busybox(*re.findall(r"--image=(\S+)", delete_marker.text))
        delete_marker.run({"POD": "weir-1"})
    lose_volumes("weir-0", "weir-2")
    force.run(names)
    release.load.rewind(release.load.counts())
    with release.under_load("after"):
        # Helm must still be able to change the StatefulSet.
        release.apply({})
