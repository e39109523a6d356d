"""Whom the image and the chart's pods serve. The requests come from outside the containers, as through a published port."""

import http.client
import re
import secrets
from contextlib import closing
from pathlib import Path

from weir_kit import Failure, wait_until

import helm
from sandbox import Container, Sandbox
from world import variables

PATIENCE_S = 180
STREAM = "/v1/stream/callers"


def request(node: Container, port: int, method: str, path: str, token: str = "") -> tuple[int, str]:
    with closing(http.client.HTTPConnection(node.address, port, timeout=60)) as connection:
        connection.request(method, path, headers={"Authorization": f"Bearer {token}"} if token else {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def wait_for_probe(node: Container, path: str) -> None:
    def passes() -> bool:
        assert not node.is_over(), f"{node.host} exited: {node.log.read_text()}"
        return request(node, 4439, "GET", path)[0] == 200

    wait_until(passes, f"{path} of {node.host}", PATIENCE_S, 0.2, tolerate=(Failure, OSError))


def new_token(sandbox: Sandbox, name: str) -> tuple[Path, str]:
    file, token = sandbox.directory(name) / "token", secrets.token_hex(32)
    file.write_text(token)
    return file, token


def check_image(sandbox: Sandbox, root: Path) -> None:
    """The image by itself, and the manual's two commands."""

    def start(name: str, command: str, mounts: dict[str, Path]) -> Container:
        mounts |= {sandbox.image.volumes[0]: sandbox.directory(f"volumes/{name}")}
        node = Container(sandbox, [name], None, dict(re.findall(r"-e (\w+)=(\S+)", command)), mounts)
        wait_for_probe(node, "/readyz")
        return node

    page = (root / "src/docs/install.md").read_text().replace("\\\n", " ")
    trial, server = re.findall(r"^docker run .*", page, re.MULTILINE)

    node = start("plain", "", {})
    for port, path in (4437, STREAM), (4439, "/v1/cluster/nodes"):
        status, text = request(node, port, "GET", path)
        assert status == 403 and "auth_token_file" in text, (status, text)
    node.stop()

    assert set(re.findall(r"-p (\S+?):", trial)) == {"127.0.0.1"}, trial
    node = start("trial", trial, {})
    assert request(node, 4437, "PUT", STREAM)[0] == 201
    node.stop()

    file, token = new_token(sandbox, "server")
    (folder,) = re.findall(r"-v \S+:(\S+):ro", server)
    node = start("server", server, {folder: file.parent})
    assert [request(node, 4437, "PUT", STREAM, login)[0] for login in ("", token)] == [401, 201]
    node.stop()


def check_chart(sandbox: Sandbox, root: Path) -> None:
    """The pods form a cluster with nothing but the token, and serve their probes, their commands, backups and scrapes."""
    world = helm.render(root / "deploy/chart", helm.MONITORED | {"backup": {"url": "s3://a/b"}})
    file, token = new_token(sandbox, "logins")

    def start(ordinal: int) -> Container:
        host = f"weir-{ordinal}.weir-peers"
        sources = {"data": sandbox.directory(f"volumes/{host}"), "logins": file.parent}
        mounts = {mount["mountPath"]: sources[mount["name"]] for mount in world.container["volumeMounts"]}
        names = [host, f"{host}.weir.svc", "weir-peers", "weir-ready.weir.svc"]
        return Container(sandbox, names, world.container["args"], world.environment(ordinal), mounts)

    nodes = [start(ordinal) for ordinal in range(world.replicas)]
    for node in nodes:
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            wait_for_probe(node, world.container[probe]["httpGet"]["path"])
    nodes[0].weir("cluster", "status", "--wait", "--nodes", len(nodes))
    scrape = world.all("ServiceMonitor")[0]["spec"]["endpoints"][0]["path"]
    for port, method, path, success in (4437, "PUT", STREAM, 201), (4439, "GET", scrape, 200):
        assert [request(nodes[1], port, method, path, login)[0] for login in ("", token)] == [401, success]

    (job,) = world.backup["spec"]["containers"]
    settings = variables(job, {"name": "backup", "namespace": world.namespace, "labels": {}})
    mounts = {mount["mountPath"]: file.parent for mount in job["volumeMounts"]} | {"/to": sandbox.directory("backups")}
    backup = Container(sandbox, ["backup"], ["cluster", "backup", "/to/series"], settings, mounts)
    assert backup.child.wait(PATIENCE_S) == 0, backup.log.read_text()
    for node in nodes:
        node.kill()
