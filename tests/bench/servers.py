"""The servers that are measured, each on fresh data directories and free ports."""

import contextlib
import json
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from weir_kit import DevCluster, Failure, Links, Node, Process, free_base_port, free_dev_addresses, wait_until


class Server:
    """Base of all servers: the nodes' `urls`, the protocol (`target` of `weir bench`), and the processes."""

    target: str | None = None
    # The load generator for a server that has no such dialect.
    load = None

    def __init__(self):
        self.urls = []
        self.processes = []
        # What its processes get in their environment.
        self.environment = {}
        # What the load generator needs besides the URLs.
        self.load_args = []
        # Where its nodes listen for each other, and the modelled links that they use to get there.
        self.peer_ports: list[int] = []
        self.peer_links: Links | None = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in reversed(self.processes):
            process.end()

    def start(self):
        """Starts the processes, and waits until they serve."""
        raise NotImplementedError

    def settle(self) -> None:
        """Waits for whatever a new cluster still does once it serves."""

    def check(self) -> None:
        """Raises an error if the last run does not count."""
        for process in self.processes:
            process.must_live()

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def launch(self, process: Process) -> Process:
        """Starts a process of this server."""
        process.variables |= self.environment
        self.processes.append(process.start())
        return process


class Remote(Server):
    """Nodes that somebody else has started, as on other machines. Their CPU time and memory are not measured."""

    TARGETS = ("weir", "durable-streams", "ursula")

    def __init__(self, side: str, urls: list[str]) -> None:
        super().__init__()
        self.target = next(target for target in self.TARGETS if side.startswith(target))
        self.urls = urls

    def start(self) -> None:
        """They run already."""


class WeirDev(Server):
    """`weir dev`: one node with its defaults."""

    target = "weir"

    def __init__(self, weir, home, args=(), port=None):
        super().__init__()
        [addresses] = free_dev_addresses(1, port)
        self.process = Node(weir, ["dev", "--data-dir", home / "data", *args], home / "log", addresses=addresses)
        self.port = addresses.client
        self.urls = [self.process.url]
        self.weir, self.home = weir, home

    def start(self, wait=True):
        """Starts it, or starts it again on the same data."""
        self.processes.clear()
        self.launch(self.process)
        if wait:
            self.process.wait_until_ready()
        return self


def fetch(url, timeout_s=10):
    """A page."""
    with urllib.request.urlopen(url, timeout=timeout_s) as answer:
        return answer.read()


def ask_cluster(weir, admin_url, *args):
    """`weir cluster`, as JSON."""
    command = [weir, "cluster", "--admin-url", admin_url, "--json", *args]
    done = subprocess.run([str(word) for word in command], check=False, capture_output=True, text=True, timeout=120)
    if done.returncode:
        raise Failure(f"weir cluster {args}: {done.stderr}")
    return json.loads(done.stdout)


class WeirCluster(Server):
    """`weir dev --nodes 3`."""

    target = "weir"
    COUNT = 3

    def __init__(self, weir, home, args=(), port=None):
        super().__init__()
        self.weir, self.home = weir, home
        addresses = free_dev_addresses(self.COUNT, port)
        self.process = DevCluster(weir, home, addresses, args)
        self.urls = [f"http://127.0.0.1:{each.client}" for each in addresses]

    def start(self):
        """Starts all nodes and waits until every group has its replicas."""
        self.launch(self.process)
        self.process.wait_for_nodes()
        self.settle()
        return self

    def client_port(self, node):
        return self.process.addresses[node].client

    def admin_url(self, node):
        return f"http://127.0.0.1:{self.process.addresses[node].admin}"

    def cluster(self, *args, node=1):
        """`weir cluster`, as JSON."""
        return ask_cluster(self.weir, self.admin_url(node), *args)

    def settle(self):
        """Waits until every group has a leader and all its replicas."""
        self.cluster("status", "--wait")

    def groups(self, node=1):
        """Each group's leading node."""
        return {group["id"]: group["leader_node"] for group in self.cluster("groups", node=node)["groups"]}

    def node_ids(self):
        """The cluster's number of the node with each place in `urls`, counted from 1."""
        nodes = self.cluster("nodes")["nodes"]
        place = {f"127.0.0.1:{self.client_port(node)}": node for node in range(1, self.COUNT + 1)}
        return {place[node["client_address"]]: node["id"] for node in nodes if node["client_address"] in place}

    def only_leader(self):
        """The position in `urls`, counted from 1, of the node that leads the only group."""
        places = {node: place for place, node in self.node_ids().items()}
        (leader,) = self.groups().values()
        if leader not in places:
            raise Failure("the group has no leader")
        return places[leader]


class DurableStreams(Server):
    """Crate `durable-streams` with its defaults: `--durability wal`."""

    target = "durable-streams"

    def __init__(self, program, home):
        super().__init__()
        self.program, self.home = program, home

    def start(self):
        port = free_base_port([0])
        self.urls = [f"http://127.0.0.1:{port}"]
        self.process = Process([self.program, "--port", port, "--data-dir", self.home / "data"], self.home / "log")
        self.launch(self.process).wait_for_port(port)


URSULA = """[server]
listen = "127.0.0.1:{port}"
admin_listen = "127.0.0.1:{admin_port}"
cluster_id = "weir-bench"

[raft]
node_id = {node}
group_count = {groups}

[raft.wal]
path = "{wal}"
{fsync}
{peers}
"""


class Ursula(Server):
    """Three nodes of crate `ursula` with `raft.wal.path` set."""

    target = "ursula"

    def __init__(self, program, home, fsync, groups):
        super().__init__()
        self.program, self.home, self.fsync, self.groups = program, home, fsync, groups

    def start(self):
        program, home, fsync = self.program, self.home, self.fsync
        base = free_base_port([0, 1, 2, 3, 4, 5])
        ports = [base, base + 1, base + 2]
        self.urls = [f"http://127.0.0.1:{port}" for port in ports]
        peer = '[[raft.peers]]\nnode_id = {}\nurl = "{}"\n'
        peers = "\n".join(peer.format(node, url) for node, url in enumerate(self.urls, 1))
        for node, port in enumerate(ports, 1):
            config = home / f"{node}.toml"
            wal = home / f"wal-{node}"
            text = URSULA.format(
                port=port,
                admin_port=port + 3,
                node=node,
                groups=self.groups,
                wal=wal,
                peers=peers,
                fsync=f'fsync = "{fsync}"' if fsync else "",
            )
            config.write_text(text)
            self.launch(Process([program, "server", "--config", config], home / f"log-{node}"))
        for process, port in zip(self.processes, ports):
            process.wait_for_port(port)
            wait_until(lambda at=port: ursula_is_ready(at), "Ursula to be ready", poll_s=0.2)


def ursula_is_ready(port):
    """Whether the node's groups have leaders."""
    try:
        return fetch(f"http://127.0.0.1:{port}/__ursula/ready") is not None
    except (urllib.error.URLError, OSError):
        return False


class Etcd(Server):
    """Three nodes of Debian's etcd with its defaults: every put is synced."""

    def __init__(self, program, load, home):
        super().__init__()
        self.program, self.load, self.home = program, load, home

    def start(self):
        program, home = self.program, self.home
        base = free_base_port([0, 1, 2, 3, 4, 5])
        names = ["one", "two", "three"]
        client = {name: f"http://127.0.0.1:{base + place}" for place, name in enumerate(names)}
        peer = {name: f"http://127.0.0.1:{base + 3 + place}" for place, name in enumerate(names)}
        self.urls = list(client.values())
        cluster = ",".join(f"{name}={url}" for name, url in peer.items())
        for name in names:
            command = [program, "--name", name, "--data-dir", home / name, "--initial-cluster", cluster]
            command += ["--initial-cluster-state", "new", "--initial-cluster-token", home.name]
            command += ["--listen-client-urls", client[name], "--advertise-client-urls", client[name]]
            command += ["--listen-peer-urls", peer[name], "--initial-advertise-peer-urls", peer[name]]
            self.launch(Process([*command, "--log-level", "error"], home / f"log-{name}"))
        for url in self.urls:
            wait_until(lambda at=url: etcd_is_healthy(at), "etcd to be healthy", poll_s=0.2)


def etcd_is_healthy(url):
    """Whether the node has a leader."""
    try:
        return json.loads(fetch(f"{url}/health"))["health"] in ("true", True)
    except (urllib.error.URLError, OSError, ValueError, KeyError):
        return False


def data_bytes(path):
    """How much disk the files under a directory take."""
    total = 0
    for file in Path(path).rglob("*"):
        # A running server renames and removes files.
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_blocks * 512 if file.is_file() else 0
    return total
