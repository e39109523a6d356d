"""Recoveries from a lost majority. The clients pause meanwhile, so the survivors have every acknowledged message."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from page import blocks
from release import Release
from shell import eventually, expect, get, kubectl, refused
from steps_faults import no_new_pods


@contextmanager
def untouched(*survivors: str) -> Iterator[None]:
    """The block must leave the StatefulSet, and these pods and their claims, as they are."""

    def identities() -> list[Any]:
        names = [name for pod in survivors for name in (f"pod/{pod}", f"pvc/data-{pod}")]
        return [get("statefulset", "weir")["spec"], *(item["metadata"]["uid"] for item in get(*names)["items"])]

    before = identities()
    yield
    expect(identities() == before, "the StatefulSet has changed, or a survivor's pod or claim was replaced")


def lost_pods(plan: str) -> set[str]:
    return set(re.findall(r"(weir-\d)\.\S+ is lost", plan))


def wait_for_log(pod: str, text: str) -> None:
    eventually(lambda: text in kubectl("logs", pod), f"{pod} to log '{text}'")


def lost_majority(release: Release) -> None:
    """Two of three pods cannot start. After the recovery they can, with their old volumes, and are a majority of old nodes."""
    with release.under_load("before"):
        pass
    show_plan, recover, replace, wait = blocks("Lost majority")
    with untouched("weir-1"):
        with no_new_pods():
            kubectl("delete", "pod", "weir-0", "weir-2")
            plan = show_plan.run()
            expect(lost_pods(plan) == {"weir-0", "weir-2"}, f"the plan does not name the lost pods:\n{plan}")
            with refused("Continue with these nodes?"):
                recover.run(typed="n\n")
            recover.run(typed="y\n")
            release.load.rewind(release.load.counts())
        with release.under_load("the old pods return, and are replaced"):
            for pod in ("weir-0", "weir-2"):
                wait_for_log(pod, "the cluster was recovered without this node")
            replace.run()
            wait.run()


def lost_first_pods(release: Release) -> None:
    """All pods in `nodes` return with empty volumes. They must not form a second cluster behind the same Service."""
    release.remove()
    # So that every stream survives, wherever its group is.
    release.install_with({"replicas": 5, "config": {"replication_factor": 5}})
    with release.under_load("before"):
        pass
    lost = ["weir-0", "weir-1", "weir-2"]
    kubectl("delete", "pvc", *(f"data-{pod}" for pod in lost), "--wait=false")
    # A pod that is slow to stop would still make a majority.
    with no_new_pods():
        kubectl("delete", "pod", *lost)
    # A survivor must also be able to start without one.
    kubectl("delete", "pod", "weir-4")
    for pod in lost:
        wait_for_log(pod, "a cluster exists")
    wait_for_log("weir-4", '"message":"serving"')
    show_plan, recover, _, wait = blocks("Lost majority")
    survivor = {"weir-1": "weir-4"}
    with untouched("weir-3", "weir-4"):
        plan = show_plan.run(survivor)
        expect(lost_pods(plan) == set(lost), f"the plan does not name the lost pods:\n{plan}")
        recover.run(survivor, typed="y\n")
        release.load.rewind(release.load.counts())
        with release.under_load("the empty pods join"):
            wait.run(survivor | {"--nodes 3": "--nodes 5"})
    release.forget()
