"""Rendering the chart with the helm on PATH."""

import json
import os
import shutil
import subprocess
import sys

import kubectl
from world import World

PROMETHEUS = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}]
MONITORED = {"serviceMonitor": {"enabled": True}, "networkPolicy": {"adminFrom": PROMETHEUS}}
SECURE = MONITORED | {
    "tls": {"enabled": True, "peers": "require"},
    "serviceMonitor": {"enabled": True, "tokenSecretName": "weir-metrics"},
}
OPEN = {"auth": {}, "config": {"auth": "off"}}
BACKED_UP = {
    "backup": {"url": "s3://acme/backups", "keep": 3},
    "objectStorage": {"secretName": "bucket-keys", "env": {"AWS_REGION": "eu-west-1"}},
}


class Refused(Exception):
    """helm failed, with this message."""


def run(arguments, values):
    """Passes the values as a file, in which helm reads numbers as floats, unlike those of --set."""
    program = shutil.which("helm") or sys.exit("deploy: FAILED: helm is not on PATH; tests/all fetches it")
    command = [program, *arguments, "--kubeconfig", os.devnull, "--values", "-"]
    done = subprocess.run(command, input=json.dumps(values), check=False, capture_output=True, text=True, timeout=600)
    if done.returncode:
        raise Refused(done.stdout + done.stderr)
    return done.stdout


def with_required(values):
    """Adds the values without which the chart cannot be rendered."""
    return {"image": {"repository": "weir"}, "auth": {"secretName": "weir-logins"}} | values


def render(chart, values, image=None, release="weir", namespace="weir"):
    # The oldest supported version, spelled as vendors do.
    arguments = ["template", release, chart, "--namespace", namespace, "--kube-version", "1.30.4-gke.1"]
    objects = kubectl.parse(run(arguments, with_required(values)))
    world = World(objects, image, [], values.get("networkPolicy", {}).get("adminFrom", []))
    world.is_open = values.get("config", {}).get("auth") == "off"
    if certificate := world.named("Certificate", world.name):
        world.certified = certificate["spec"]["dnsNames"]
    return world
