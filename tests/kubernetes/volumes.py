"""Persistent volumes. Each is a directory that the two machines of one zone can mount, like a cloud's disk."""

import shutil
import tempfile
from pathlib import Path
from typing import Any

from shell import create, get, kubectl

ZONES = ("zone0", "zone1", "zone2")
# Per zone. Nothing provisions volumes, and a released one is not used again.
CLASSES = {"standard": 10, "ssd": 1}


def renew() -> None:
    """Replaces all volumes with empty ones. None may be claimed."""
    kubectl("delete", "persistentvolumes,storageclasses", "--all")
    shutil.rmtree("volumes", ignore_errors=True)
    Path("volumes").mkdir()
    for name, count in CLASSES.items():
        is_default = {"storageclass.kubernetes.io/is-default-class": str(name == "standard").lower()}
        storage_class = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": name, "annotations": is_default},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": True,
        }
        create(storage_class, *(_volume(name, zone) for zone in ZONES * count))


def _volume(storage_class: str, zone: str) -> dict[str, Any]:
    in_zone = {"key": "topology.kubernetes.io/zone", "operator": "In", "values": [zone]}
    spec = {
        "storageClassName": storage_class,
        "capacity": {"storage": "1Ti"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": tempfile.mkdtemp(dir=Path("volumes").resolve())},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [in_zone]}]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"generateName": f"{zone}-"}, "spec": spec}


def claim(name: str, volume: str | None = None) -> None:
    """Creates a claim for this volume, or for an empty one."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "50Gi"}}, "volumeName": volume}
    create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})


def bound_to(name: str) -> str:
    return str(get("pvc", name)["spec"]["volumeName"])


def rename_claim(old: str, new: str) -> None:
    volume = bound_to(old)
    kubectl("delete", "pvc", old)
    kubectl("patch", "pv", volume, "-p", '{"spec": {"claimRef": null}}')
    claim(new, volume)


def directory(pod: str) -> Path:
    return Path(get("pv", bound_to(f"data-{pod}"))["spec"]["local"]["path"])
