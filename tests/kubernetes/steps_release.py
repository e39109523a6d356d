"""Installing, changing, scaling and upgrading a release."""

import json
import re
from pathlib import Path

import images
import volumes
from load import OUTAGE
from page import blocks
from release import Release, check_out
from shell import eventually, expect, get, kubectl, refused, run

OLD_COMMIT = "6d426900"


def install(release: Release) -> None:
    release.install()
    generated = get("secret", "weir-logins")["data"]
    with release.under_load("upgrade, rollback, uninstall and install", OUTAGE):
        release.apply({})
        release.helm("rollback", "--wait")
        release.uninstall()
        expect("http://weir.weir.svc:4437" in release.apply({}), "the notes lack the clients' address")
    expect(get("secret", "weir-logins")["data"] == generated, "the operator's token has changed")


def pod_security(release: Release) -> None:
    """The API server enforces the standard `restricted` in all steps. This one tries other values, and shows that it does."""
    check_out()
    no_ids = dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"))
    for name, context in (("r" * 47, no_ids), ("root", {"runAsUser": 0})):
        # The storage class does not exist, so the pods never start.
        values = {"image": {"repository": "weir"}, "storage": {"className": "none"}, "podSecurityContext": context}
        values |= {"backup": {"url": "s3://a/b"}}
        run(
            "helm",
            "install",
            name,
            "deploy/chart",
            "-n",
            "other",
            "--create-namespace",
            "-f",
            "-",
            stdin=json.dumps(values),
        )
    eventually(lambda: "violates PodSecurity" in kubectl("get", "events", "-n", "other"), "the refusal of root")
    eventually(lambda: len(get("pods", "-n", "other")["items"]) == 3, "the pods of the longest release name")
    kubectl("delete", "namespace", "other", "--wait=false")


def mistakes(release: Release) -> None:
    with release.under_load("refused upgrades, and a mistyped setting"):
        history, uids = release.helm("history"), release.uids()
        for message, values in (
            ("Expand the volumes", {"storage": {"size": "60Gi"}}),
            ("storage.className", {"storage": {"className": "ssd"}}),
            ("from 3 to 1", {"replicas": 1}),
            ('from "" to "require"', {"tls": {"enabled": True, "peers": "require"}}),
            ("have different tokens", {"auth": {"secretName": "other"}}),
        ):
            with refused(message):
                release.apply(values)
        expect(release.helm("history") == history, "a refused upgrade has changed the release")

        with refused("UPGRADE FAILED"):
            release.apply({"config": {"cache_byte": 1}}, "--timeout=20s")
        eventually(lambda: "WEIR_CACHE_BYTE" in kubectl("logs", "weir-2"), "the setting's name in the log")
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "weir-0"}}
        with refused("disruption budget"):
            kubectl(
                "create", "--raw=/api/v1/namespaces/weir/pods/weir-0/eviction", "-f", "-", stdin=json.dumps(eviction)
            )
        release.helm("rollback", "--wait")
    expect(release.uids() | {"weir-2": uids["weir-2"]} == uids, "the mistake has restarted more than one pod")


def scale(release: Release) -> None:
    with release.under_load("from 3 to 6 pods"):
        uids, before = release.uids(), release.status()["groups"]
        release.apply({"replicas": 6})
    after = release.status()["groups"]
    expect(before < 6 <= after, f"{before} groups have become {after}")
    decommission, remove = blocks("Scale")
    with release.under_load("from 6 to 3 pods"):
        for last in (5, 4, 3):
            (node,) = release.node_ids(f"weir-{last}")
            decommission.run({"NODE": node})
            release.apply({"replicas": last})
            kubectl("wait", "--for=delete", f"pod/weir-{last}", "--timeout=2m")
            remove.run({"NODE": node, "weir-4": f"weir-{last}"})
    expect(release.uids() == uids, "scaling has restarted a pod")


def expand(release: Release) -> None:
    with release.under_load("larger claims"):
        uids = release.uids()
        blocks("Expand the volumes")[0].run()
        release.apply({"storage": {"size": "100Gi"}})
    expect(release.uids() == uids, "a pod has restarted")


def move(release: Release) -> None:
    with release.under_load("to another release", OUTAGE):
        blocks("Move a cluster")[0].run()
        release.uninstall()
        release.name, release.statefulset = "moved", "moved-weir"
        for number in range(3):
            volumes.rename_claim(f"data-weir-{number}", f"data-moved-weir-{number}")
        release.access.host = "moved-weir.weir.svc.cluster.local"
        with refused("but no Secret moved-weir-logins"):
            release.apply({"auth": None})
        release.apply({"auth": {"secretName": "weir-logins"}})
    release.forget()


def upgrade(release: Release) -> None:
    def version() -> int:
        return int(release.status()["cluster_version"])

    def runs(tag: str) -> bool:
        return all(pod["spec"]["containers"][0]["image"].endswith(f":{tag}") for pod in release.pods().values())

    assert release.old_program
    repository, new_tag = release.image.split(":")
    release.remove()
    check_out(OLD_COMMIT)
    images.push_weir(f"{repository}:{OLD_COMMIT}", Path("deploy/Dockerfile"), release.old_program)
    release.install_with({"image": {"tag": OLD_COMMIT}}, has_auth=False)
    old_version = version()
    check_out()
    with release.under_load(f"from {OLD_COMMIT}"):
        with refused("runs without authentication"):
            release.apply({"image": {"tag": None}})
        release.apply({"image": {"tag": None}, "config": {"auth": "off"}})
    expect(
        runs(new_tag) and version() == old_version, "the upgrade should change the image, and not the cluster version"
    )
    with release.under_load("rollback"):
        release.helm("rollback", "--wait")
    expect(runs(OLD_COMMIT), "the rollback has left the new image")
    with release.under_load("again, with the switch"):
        release.apply({})
        release.weir("cluster", "upgrade")
    newest = {node["cluster_versions"]["newest"] for node in release.status()["nodes"]}
    expect(newest == {version()}, f"the cluster version is {version()}, but the nodes support up to {newest}")


def one_node(release: Release) -> None:
    """With the example of "Configure", whose storage can only be set at the install."""
    release.remove()
    notes = release.install_with(blocks("Configure")[0].values() | {"replicas": 1})
    expect("single copy" in notes, "the notes do not warn of a single node")
    with release.under_load("from 1 to 3 pods", OUTAGE):
        release.apply({"replicas": 3})
    zones = {re.sub("-.*", "", claim["spec"]["volumeName"]) for claim in get("pvc")["items"]}
    expect(zones == set(volumes.ZONES), f"the pods are in {zones}")
    release.forget()
