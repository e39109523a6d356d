"""Starts three nodes as the chart renders them, plain and with TLS and logins, and as the compose file has them."""

import json
import shutil
import ssl
import sys
from functools import partial

import helm
import pods
from pods import request
from rules_network import is_subset
from rules_workload import FLUSH_SECONDS, HAND_OVER_SECONDS, seconds
from sandbox import Container, Sandbox, Unavailable, eventually, parser, run
from world import ZONE

PATH = "/v1/stream/chat/lobby"


class Stream:
    """A stream, and what it must hold. `access` is the client's TLS context and token."""

    def __init__(self, node, **access):
        self.access, self.lines = access, []
        self.send(node, "PUT")

    def send(self, node, method, body=None, producer=None):
        def attempt():
            headers = {"Content-Type": "text/plain"} | (producer or {})
            response = request(f"{node.host}:4437", method, PATH, body, headers=headers, **self.access)
            return response[0] != 503 and response

        status, text = eventually(f"{method} on {node.host}", attempt)
        assert status in (200, 201, 204), (method, node.host, status, text)
        return text

    def check(self, nodes):
        """Appends through each node, and reads everything from each."""
        for node in nodes:
            producer = {"Producer-Id": "test", "Producer-Epoch": "0", "Producer-Seq": str(len(self.lines))}
            self.lines.append(f"{len(self.lines)} {node.host}\n")
            self.send(node, "POST", self.lines[-1], producer)
        for node in nodes:
            text = self.send(node, "GET")
            assert text == "".join(self.lines), (node.host, text)


def wait_for_cluster(nodes, is_ready):
    def all_ready():
        for node in nodes:
            assert node.process.poll() is None, f"{node.host} exited: {node.log.read_text()}"
        return all(map(is_ready, nodes))

    eventually("ready nodes", all_ready)
    nodes[0].weir("cluster", "status", "--wait", "--nodes", len(nodes))


def exercise(nodes, start, grace, **access):
    """Writes, kills the first node, brings it back at another address, and shuts all down."""
    stream = Stream(nodes[0], **access)
    stream.check(nodes)
    nodes[0].kill()
    stream.check(nodes[1:])
    nodes[0] = start(0)
    stream.check(nodes)
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        assert node.process.wait(grace) == 0, node.log.read_text()


def scrape(sandbox, world, node):
    """Fetches the metrics as the ServiceMonitor tells Prometheus to."""
    monitor = world.all("ServiceMonitor")[0]["spec"]
    (endpoint,), selector = monitor["endpoints"], monitor["selector"]["matchLabels"]
    (service,) = (item for item in world.all("Service") if is_subset(selector, item["metadata"]["labels"]))
    (port,) = (world.ports[port["targetPort"]] for port in service["spec"]["ports"] if port["name"] == endpoint["port"])
    host, access = node.address, {}
    if endpoint.get("scheme") == "https":
        host, ca = endpoint["tlsConfig"]["serverName"], endpoint["tlsConfig"]["ca"]["secret"]
        sandbox.publish([host], node.address)
        access["tls"] = ssl.create_default_context(cafile=pods.secret(sandbox, ca["name"]) / ca["key"])
    if token := endpoint.get("authorization", {}).get("credentials"):
        access["token"] = (pods.secret(sandbox, token["name"]) / token["key"]).read_text().strip()
    status, text = request(f"{host}:{port}", "GET", endpoint["path"], **access)
    assert status == 200 and "weir_ready 1" in text, (status, text)


def back_up(sandbox, world, node):
    """Runs the CronJob's pod. The sandbox has no bucket, so it writes to a volume."""
    sandbox.publish([f"{world.name}-peers.{world.namespace}.svc"], node.address)
    spec, volume = world.backup["spec"], sandbox.directory("volumes/backups")
    (container,) = spec["containers"]
    container = container | {
        "args": ["/backups" if word.startswith("s3://") else word for word in container["args"]],
        "volumeMounts": [*(container["volumeMounts"] or []), {"name": "backups", "mountPath": "/backups"}],
    }
    metadata = {"name": f"{world.name}-backup", "namespace": world.namespace, "labels": {}}
    spec = spec | {"subdomain": "jobs", "containers": [container], "volumes": spec["volumes"] or []}
    job = pods.start(sandbox, {"metadata": metadata, "spec": spec}, {"backups": volume})
    assert job.process.wait(180) == 0, job.log.read_text()
    assert len(list(volume.glob("*/backup.json"))) == 1


def run_chart(sandbox, chart, secure):
    values, release = (helm.SECURE, "secure") if secure else (helm.MONITORED, "weir")
    # Fewer groups start sooner. api_server.py runs the default number.
    values = values | helm.BACKED_UP | {"config": {"groups": 2}}
    world, access = helm.render(chart, values, release=release, namespace="streams"), {}

    def start(ordinal):
        name = f"{world.name}-{ordinal}"
        metadata = {"name": name, "namespace": world.namespace, "labels": {ZONE: f"zone-{ordinal}"}}
        pod = {"metadata": metadata, "spec": world.pod | {"subdomain": world.workload["spec"]["serviceName"]}}
        return pods.start(sandbox, pod, {"data": sandbox.directory(f"volumes/{name}")})

    if secure:
        access["tls"] = pods.issue_certificates(sandbox, world)
        pods.create_token(sandbox, "weir-logins")
    nodes = [start(ordinal) for ordinal in range(world.replicas)]
    probes = ("startupProbe", "livenessProbe", "readinessProbe")
    wait_for_cluster(nodes, lambda node: all(pods.probe(node, world.container, name) for name in probes))
    assert "zone-2" in nodes[0].weir("cluster", "nodes")
    if secure:
        assert request(f"{nodes[0].host}:4437", "PUT", PATH)[0] == 400, "plain HTTP was served"
        assert request(f"{nodes[0].host}:4437", "PUT", PATH, **access)[0] == 401, "no token was needed"
        create = partial(nodes[0].weir, "token", "create")
        access["token"] = create("chat", "--allow", "all:chat").strip()
        (pods.secret(sandbox, "weir-metrics") / "token").write_text(create("prometheus", "--allow", "read:metrics"))
    scrape(sandbox, world, nodes[0])
    back_up(sandbox, world, nodes[1])
    exercise(nodes, start, world.pod["terminationGracePeriodSeconds"], **access)


def run_compose(sandbox, root):
    program = shutil.which("docker-compose") or sys.exit("deploy: FAILED: no docker-compose; tests/run fetches it")
    services = json.loads(run(program, "-f", root / "deploy/compose.yaml", "config", "--format", "json"))["services"]
    # Two services that build the same tag race with each other.
    (build,) = (service["build"] for service in services.values() if "build" in service)
    assert (root / "deploy/Dockerfile").samefile(f"{build['context']}/{build['dockerfile']}"), build
    ports = [port for service in services.values() for port in service["ports"]]
    assert len({port["published"] for port in ports}) == len(ports), ports
    assert {(port.get("host_ip"), port["target"]) for port in ports} == {("127.0.0.1", 4437), ("127.0.0.1", 4439)}
    grace = min(seconds(service["stop_grace_period"]) for service in services.values())
    for service in services.values():
        assert (service["image"], service["pull_policy"]) == (f"weir:{sandbox.image.version}", "never"), service
        assert grace >= seconds(service["environment"]["WEIR_DRAIN_TIMEOUT"]) + FLUSH_SECONDS + HAND_OVER_SECONDS

    def start(index):
        name, service = list(services.items())[index]
        mounts = {volume["target"]: sandbox.directory(f"volumes/{volume['source']}") for volume in service["volumes"]}
        return Container(sandbox, [name], service.get("command"), service["environment"], mounts)

    def is_healthy(node):
        form, *command = services[node.host]["healthcheck"]["test"]
        assert form == "CMD", "the image has no shell"
        node.execute(*command)
        return True

    nodes = [start(index) for index in range(3)]
    wait_for_cluster(nodes, is_healthy)
    exercise(nodes, start, grace)


def main():
    options = parser(__doc__).parse_args()
    try:
        sandbox = Sandbox(options, "processes")
    except Unavailable as error:
        print(f"deploy: SKIPPED: {error}")
        return
    for title, scenario in [
        ("the chart", partial(run_chart, sandbox, options.root / "deploy/chart", secure=False)),
        ("the chart with TLS and logins", partial(run_chart, sandbox, options.root / "deploy/chart", secure=True)),
        ("the compose file", partial(run_compose, sandbox, options.root)),
    ]:
        scenario()
        shutil.rmtree(sandbox.directory("volumes"))
        print(f"deploy: passed: three nodes of {title}")
    # tests/harness/program.rs looks for false alarms there. Every scenario kills a node.
    logs = [log.read_text() for log in sandbox.logs.iterdir()]
    print("test: injecting a fault", *logs, sep="\n", file=sys.stderr)


if __name__ == "__main__":
    main()
