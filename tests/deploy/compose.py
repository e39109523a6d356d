"""Starts the three nodes of the compose file, kills one, and brings it back at another address. Then runs callers.py."""

import http.client
import json
import shutil
import sys
from contextlib import closing
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, announce_fault, wait_until

import callers
from rules import FLUSH_SECONDS, HAND_OVER_SECONDS, seconds
from sandbox import Container, Sandbox, Unavailable, parser, run

PATH = "/v1/stream/chat/lobby"
PATIENCE_S = 180
POLL_S = 0.2


class Stream:
    """A stream, and what it must hold."""

    def __init__(self, node):
        self.lines = []
        self.send(node, "PUT")

    def send(self, node, method, body=None, producer=None):
        def attempt():
            headers = {"Content-Type": "text/plain"} | (producer or {})
            with closing(http.client.HTTPConnection(node.host, 4437, timeout=60)) as connection:
                connection.request(method, PATH, body, headers)
                response = connection.getresponse()
                return response.status != 503 and (response.status, response.read().decode())

        status, text = wait_until(attempt, f"{method} on {node.host}", PATIENCE_S, POLL_S, tolerate=(OSError,))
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
            assert not node.is_over(), f"{node.host} exited: {node.log.read_text()}"
        return all(map(is_ready, nodes))

    wait_until(all_ready, "ready nodes", PATIENCE_S, POLL_S, tolerate=(Failure, OSError))
    nodes[0].weir("cluster", "status", "--wait", "--nodes", len(nodes))


def exercise(nodes, start, grace):
    """Writes, kills the first node, brings it back at another address, and shuts all down."""
    stream = Stream(nodes[0])
    stream.check(nodes)
    nodes[0].kill()
    stream.check(nodes[1:])
    nodes[0] = start(0)
    stream.check(nodes)
    for node in nodes:
        node.child.terminate()
    for node in nodes:
        assert node.child.wait(grace) == 0, node.log.read_text()


def run_compose(sandbox, root):
    program = shutil.which("docker-compose") or sys.exit("deploy: FAILED: no docker-compose; tests/all fetches it")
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
        sandbox = Sandbox(options)
    except Unavailable as error:
        print(f"deploy: SKIPPED: {error}")
        return
    run_compose(sandbox, options.root)
    callers.check_image(sandbox, options.root)
    callers.check_chart(sandbox, options.root)
    print("deploy: passed: three nodes of the compose file, the image, and the chart's pods")
    # tests/kit/rust/program.rs looks for false alarms there.
    logs = [log.read_text() for log in sandbox.logs.iterdir()]
    announce_fault()
    print(*logs, sep="\n", file=sys.stderr)


if __name__ == "__main__":
    main()
