"""Backups, and new clusters from them."""

import re
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from weir_kit import Process

import images
import volumes
from page import blocks
from release import Release, merged
from shell import eventually, expect, get, kubectl

# Beside the control plane (cluster.sh).
MINIO = ("10.200.0.1", 9000)


@contextmanager
def minio(bucket: str, key: str, secret: str) -> Iterator[None]:
    shutil.rmtree("minio", ignore_errors=True)
    Path("minio", bucket).mkdir(parents=True)
    settings = {"MINIO_ROOT_USER": key, "MINIO_ROOT_PASSWORD": secret, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    host, port = MINIO
    server = Process(["minio", "server", "minio", "--address", f"{host}:{port}"], Path("logs/minio.log"), settings)
    try:
        server.start().wait_for_port(port, host)
        yield
    finally:
        server.kill()


def lose_everything(release: Release) -> None:
    release.uninstall()
    kubectl("delete", "pvc", "--all")


@contextmanager
def promoting(release: Release) -> Iterator[None]:
    expect(release.status()["is_copy"], "the restored cluster is no copy")
    yield
    expect(not release.status().get("is_copy"), "the promoted cluster is still a copy")


def points() -> int:
    return kubectl("logs", "deployment/weir-backup").count("has a point of cluster")


def backup(release: Release) -> None:
    schedule, bring_back, restore, promote = blocks("Backup and restore")
    values = merged(
        schedule.values(), {"objectStorage": {"env": {"AWS_ENDPOINT_URL": f"http://{MINIO[0]}:{MINIO[1]}"}}}
    )
    url, key, secret = values["backup"]["url"], "weir-test", secrets.token_hex(16)
    with minio(url.split("/")[2], key, secret):
        with release.under_load("a backup by the schedule, and then points"):
            keys = (f"--from-literal=AWS_ACCESS_KEY_ID={key}", f"--from-literal=AWS_SECRET_ACCESS_KEY={secret}")
            kubectl("create", "secret", "generic", values["objectStorage"]["secretName"], *keys)
            release.apply(merged(values, {"backup": {"every": "", "schedule": "* * * * *"}}))
            eventually(lambda: any(job["status"].get("succeeded") for job in get("jobs")["items"]), "the schedule")
            expect(not any(job["status"].get("failed") for job in get("jobs")["items"]), "a backup's pod has failed")
            release.apply({"backup": {"every": "5s"}})
            kubectl("rollout", "status", "deployment/weir-backup", "--timeout=2m")
            eventually(lambda: points() > 0, "the first point")
            # Only a later point has these. The next one may have begun already.
            counts = release.load.counts()
            taken = points()
            eventually(lambda: points() > taken + 1, "further points")
            bring_back.run({"PREFIX": "''", "TIME": "$(date -u +%FT%TZ)"})
        lose_everything(release)
        release.apply(restore.values())
        with promoting(release):
            promote.run()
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
    with promoting(release):
        release.weir("cluster", "promote")
    release.load.rewind(counts)
    with release.under_load("restored"):
        pass
