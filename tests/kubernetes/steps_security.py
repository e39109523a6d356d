"""TLS and authentication on a running cluster, and what needs them: scrapes, and the overlay that has both."""

import base64
import json
import secrets
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import yaml  # type: ignore[import-untyped]

from client import Access, Client
from load import OUTAGE, Load
from page import blocks
from release import Release, merged, new_token
from shell import bash, eventually, expect, get, kubectl, refused, run


def trusting(*files: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata="".join(Path(file).read_text() for file in files))
    # The tests use full names such as weir.weir.svc.cluster.local. `tls` checks the short one.
    context.check_hostname = False
    return context


def secret(name: str, key: str) -> str:
    return base64.b64decode(get("secret", name)["data"][key]).decode().strip()


def update_secret(name: str, data: dict[str, str]) -> None:
    kubectl("patch", "secret", name, "--patch-file", "/dev/stdin", stdin=json.dumps({"stringData": data}))


def create_certificates() -> None:
    bash("rm -rf certs")
    blocks("TLS")[2].run()
    blocks("TLS")[1].run()


def tls(release: Release) -> None:
    # Until the first pods have restarted, a client that has switched finds none that it can use.
    with release.under_load("https", OUTAGE):
        create_certificates()
        release.access.tls = trusting("ca.crt")
        release.apply(blocks("TLS")[3].values())
    with release.under_load("peer certificates: accept, require"):
        certificates = blocks("Peer certificates")[0].values()
        release.apply(merged(certificates, {"tls": {"peers": "accept"}}))
        release.apply(certificates)
    with refused(": 400 "):
        Client(replace(release.access, tls=None)).request("GET", release.load.streams[0].path)
    pem = ssl.get_server_certificate((release.access.host, release.access.port))
    run("openssl", "verify", "-CAfile", "ca.crt", "-verify_hostname", "weir.weir.svc", stdin=pem)
    with release.under_load("another CA"):
        change_ca(release)
    with release.under_load("without peer certificates again"):
        release.apply({"tls": {"peers": "accept"}})
        release.apply({"tls": {"peers": None, "peerSecretName": None}})


def change_ca(release: Release) -> None:
    @contextmanager
    def reloading() -> Iterator[None]:
        def reloads() -> list[int]:
            return [kubectl("logs", pod).count("reloaded certificates") for pod in uids]

        before = reloads()
        yield
        eventually(lambda: all(now > then for now, then in zip(reloads(), before, strict=True)), "every pod's reload")

    uids = release.uids()
    bash("rm -rf next; weir cert ca --dir next; weir cert node weir.weir.svc '*.weir-peers.weir.svc' --dir next")
    release.access.tls = trusting("ca.crt", "next/ca.crt")
    with reloading():
        kubectl("create", "configmap", "weir-trust", "--from-file=old.crt=ca.crt", "--from-file=new.crt=next/ca.crt")
    with reloading():
        files = {"ca.crt": "ca.crt", "tls.crt": "weir.weir.svc.crt", "tls.key": "weir.weir.svc.key"}
        update_secret("weir-tls", {key: Path("next", file).read_text() for key, file in files.items()})
    with reloading():
        kubectl("patch", "configmap", "weir-trust", "-p", '{"data": {"old.crt": null}}')
    release.access.tls = trusting("next/ca.crt")
    expect(release.uids() == uids, "a pod has restarted")


def authentication(release: Release) -> None:
    """Begins with a release that has none."""
    print_token, create_secret, named, off = blocks("Authentication")
    release.remove()
    release.install_with(off.values(), has_auth=False)
    with release.under_load("with anonymous access, then without"):
        with refused("runs without authentication"):
            release.apply({"config": {"auth": None}})
        create_secret.run()
        release.apply(named.values() | {"config": {"auth": None, "auth_anonymous": "all:/"}})
        release.access.token = new_token()
        release.apply({"config": {"auth_anonymous": None}})
    with refused(": 401 "):
        Client(replace(release.access, token="")).request("GET", release.load.streams[0].path)
    with release.under_load("another operator's token"):
        rotate(release, token := secrets.token_hex(32))
    expect(print_token.run() == token, "the manual's command does not print the operator's token")


def rotate(release: Release, token: str) -> None:
    update_secret("weir-logins", {"token": token})
    for pod in release.pods().values():
        operator = Client(replace(release.access, host=pod["status"]["podIP"], port=4439, token=token))
        eventually(lambda: operator.request("GET", "/v1/cluster/nodes"), "the changed token")  # noqa: B023 (called at once)


def scrape(release: Release) -> None:
    """Without the Prometheus Operator, the values of "Monitoring" are only rendered. This does what they ask of it."""
    with release.under_load("before the scrapes"):
        pass
    values, create_token = blocks("Monitoring")
    create_token.run()
    # With `tls.secretName`, the chart also needs these.
    verify = {"serviceMonitor": {"tlsConfig": {"serverName": "weir.weir.svc"}}} if release.access.tls else {}
    named = {"auth": {"secretName": "weir-logins"}}
    monitored = json.dumps(merged(merged(release.values, values.values()), verify | named))
    only = "--show-only=templates/service-monitor.yaml"
    monitor = yaml.safe_load(run("helm", "template", "weir", "deploy/chart", only, "-f", "-", stdin=monitored))["spec"]
    (endpoint,) = monitor["endpoints"]
    labels = ",".join(f"{key}={value}" for key, value in monitor["selector"]["matchLabels"].items())
    (targets,) = get("endpointslices", "-l", labels)["items"]
    (port,) = (port["port"] for port in targets["ports"] if port["name"] == endpoint["port"])
    token = secret(**endpoint["authorization"]["credentials"])
    context = release.access.tls if endpoint.get("scheme") == "https" else None
    expect(len(targets["endpoints"]) == 3, f"Prometheus would scrape {targets['endpoints']}")
    for target in targets["endpoints"]:
        _, metrics = Client(Access(target["addresses"][0], port, context, token)).request("GET", endpoint["path"])
        expect(b"weir_ready 1" in metrics.splitlines(), f"{target['addresses']} does not report that it is ready")


def kustomize(release: Release) -> None:
    release.remove()
    kubectl("create", "namespace", "weir")
    create_certificates()
    files = [f"--from-literal={key}={secret('weir-tls', key)}" for key in ("ca.crt", "tls.crt", "tls.key")]
    kubectl("create", "secret", "generic", "weir-peer-tls", *files)
    blocks("Authentication")[1].run()
    image = {"name": "weir", "newName": release.values["image"]["repository"]}
    Path("overlay").mkdir(exist_ok=True)
    overlay = {"resources": ["../deploy/overlays/tls"], "images": [image]}
    Path("overlay/kustomization.yaml").write_text(json.dumps(overlay))
    kubectl("apply", "-k", "overlay")
    release.settle()
    with Load(Access(tls=trusting("ca.crt"), token=new_token())).running("a pod is deleted"):
        kubectl("delete", "pod", "weir-1")
        release.settle()
