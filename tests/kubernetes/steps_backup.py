"""Backups, and new clusters from them."""

import re
import secrets
import shutil
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import images
import volumes
from launcher import Process
from page import blocks
from release import Release, merged
from shell import eventually, expect, get, kubectl

# Beside the control plane (cluster.sh).
MINIO = ("10.200.0.1", 9000)


@contextmanager
def minio(bucket: str, key: str, secret: str) -> Iterator[None]:
    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(MINIO) == 0

    shutil.rmtree("minio", ignore_errors=True)
    Path("minio", bucket).mkdir(parents=True)
    settings = {"MINIO_ROOT_USER": key, "MINIO_ROOT_PASSWORD": secret, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    server = Process(
        ["minio", "server", "minio", "--address", f"{MINIO[0]}:{MINIO[1]}"], Path("logs/minio.log"), settings
    )
    try:
        eventually(is_listening, "MinIO")
        yield
    finally:
        server.kill()


def lose_everything(release: Release) -> None:
    release.uninstall()
    kubectl("delete", "pvc", "--all")


def backup(release: Release) -> None:
    schedule, back_up_now, restore = blocks("Backup and restore")
    values = merged(
        schedule.values(), {"objectStorage": {"env": {"AWS_ENDPOINT_URL": f"http://{MINIO[0]}:{MINIO[1]}"}}}
    )
    url, key, secret = values["backup"]["url"], "weir-test", secrets.token_hex(16)
    with minio(url.split("/")[2], key, secret):
        with release.under_load("a backup by hand, and one by the schedule"):
            keys = (f"--from-literal=AWS_ACCESS_KEY_ID={key}", f"--from-literal=AWS_SECRET_ACCESS_KEY={secret}")
            kubectl("create", "secret", "generic", values["objectStorage"]["secretName"], *keys)
            release.apply(values)
            back_up_now.run()
            kubectl("wait", "--for=condition=Complete", "job/weir-backup-now", "--timeout=2m")
            # Only the scheduled backup has these.
            counts = release.load.counts()
            release.apply({"backup": {"schedule": "* * * * *"}})
            eventually(
                lambda: sum(job["status"].get("succeeded", 0) for job in get("jobs")["items"]) > 1, "the schedule"
            )
            release.apply({"backup": {"schedule": values["backup"]["schedule"]}})
            expect(not any(job["status"].get("failed") for job in get("jobs")["items"]), "a backup's pod has failed")
        lose_everything(release)
        release.apply(restore.values())
        release.load.rewind(counts)
        with release.under_load("restored"):
            pass


def restore_pod(release: Release) -> None:
    back_up, restore = blocks("Without a bucket")
    shutil.rmtree("backup", ignore_errors=True)
    with release.under_load("a backup through port-forward"):
        counts = release.load.counts()
        back_up.run({"BACKUP": "backup"})
    lose_everything(release)
    release.apply({"replicas": 0})
    volumes.claim("data-weir-0")
    manifest = Path("deploy/restore/pod.yaml")
    manifest.write_text(manifest.read_text().replace("image: weir\n", f"image: {release.image}\n"))
    images.push_busybox(*re.findall(r"image: (busybox\S*)", manifest.read_text()))
    restore.run({"BACKUP": "backup"})
    release.apply({"replicas": 3})
    release.load.rewind(counts)
    with release.under_load("restored"):
        pass
