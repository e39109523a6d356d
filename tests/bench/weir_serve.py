"""Weir as it is deployed: a `weir serve` process per node, optionally with TLS or behind nginx."""

import re
import ssl
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from weir_kit import Failure, Node, Process, cluster_of, free_addresses, free_base_port, wait_until

import peers
from access import Access, Certificates, new_token, run_weir
from cgroup import NodeCgroup
from cloud_cluster import admin_page
from processes import children
from servers import Server, ask_cluster

# Logs and connections are set in favour of speed.
NGINX = """daemon off;
{processes};
pid {home}/pid;
events {{ worker_connections 1024; }}
http {{
  access_log off;
  client_body_temp_path {home}/body;
  proxy_temp_path {home}/proxy;
  fastcgi_temp_path {home}/fastcgi;
  uwsgi_temp_path {home}/uwsgi;
  scgi_temp_path {home}/scgi;
  keepalive_requests 1000000000;
  ssl_certificate {home}/127.0.0.1.crt;
  ssl_certificate_key {home}/127.0.0.1.key;
  client_max_body_size 0;
{site}}}
"""
# As the server's manual recommends, but for the retries, which one server does not need. `weir bench` speaks HTTP/1.1.
PROXY = """
  upstream weir {{ server 127.0.0.1:{to}; keepalive 256; keepalive_requests 1000000000; }}
  server {{
    listen 127.0.0.1:{port} ssl;
    client_body_buffer_size 1m;
    proxy_http_version 1.1;
    proxy_set_header Connection "";
    proxy_set_header Host $http_host;
    proxy_buffering off;
    proxy_read_timeout 300s;
    location / {{ proxy_pass http://weir; }}
  }}
"""


def nginx_process(home: Path, site: str, processes: str = "worker_processes auto") -> Process:
    """nginx with the certificate in `home`, not started yet. `site` goes into its block `http`."""
    (home / "nginx.conf").write_text(NGINX.format(home=home, site=site, processes=processes))
    command = [peers.nginx(), "-c", home / "nginx.conf", "-p", home, "-e", home / "error.log"]
    return Process(command, home / "nginx.log")


class WeirServe(Server):
    """Nodes with default settings, but for addresses, directories and `args`."""

    target = "weir"

    def __init__(self, weir: Path, home: Path, nodes: int = 1, args: Sequence[str] = ()) -> None:
        super().__init__()
        self.weir, self.home, self.args = weir, home, list(args)
        self.addresses = free_addresses(nodes)
        # A node's peer port is the one before its client port, and its admin port the one after.
        self.ports = [each.client for each in self.addresses]
        self.peer_ports = [each.peer for each in self.addresses]
        self.nodes: list[Node] = []
        self.tls: ssl.SSLContext | None = None
        self.access = Access()
        # What an operator's commands need besides the URL.
        self.admin_args: list[object] = []

    def url(self, port: int) -> str:
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{port}"

    def start(self, cgroups: Sequence[NodeCgroup] = ()) -> Self:
        """Starts the nodes, each in its cgroup if there are any, and waits until they serve."""
        self.urls = [self.url(port) for port in self.ports]
        self.nodes = cluster_of(self.weir, self.home, self.addresses, self.args)
        for index, node in enumerate(self.nodes):
            node.tls = self.tls
            if cgroups:
                node.wrapper = cgroups[index].launcher()
            if self.peer_links:
                self.peer_links.attach(index, node)
            self.launch(node)
        for node in self.nodes:
            node.wait_until_ready()
        if len(self.ports) > 1:
            self.ask("status", "--wait")
        return self

    def ask(self, *args: str) -> Any:
        """`weir cluster`, as JSON."""
        return ask_cluster(self.weir, self.url(self.ports[0] + 1), *args, *self.admin_args)

    def leaders(self) -> Counter[str]:
        """How many groups the node at each client URL leads."""
        led = Counter(group["leader_node"] for group in self.ask("groups")["groups"])
        return Counter({f"http://{node['client_address']}": led[node["id"]] for node in self.ask("nodes")["nodes"]})

    def requests(self) -> Counter[str]:
        """What the nodes have served so far, by operation."""
        counts: Counter[str] = Counter()
        for node in self.nodes:
            pattern = r'^weir_http_requests_total\{operation="([^"]+)".* (\d+)$'
            for operation, count in re.findall(pattern, admin_page(node, "/metrics"), re.MULTILINE):
                counts[operation] += int(count)
        return counts

    def settle(self) -> None:
        """Waits for the balancer, whose leader transfers would otherwise fall into the first run."""

        def is_balanced() -> bool:
            led = self.leaders().values()
            return max(led) - min(led) <= 1

        wait_until(is_balanced, "balanced leaders", poll_s=0.3)

    def certify(self) -> Certificates:
        """Makes a CA, which the load generator trusts, and a certificate for this machine."""
        certificates = Certificates(self.weir, self.home)
        self.load_args = ["--ca", certificates.ca]
        return certificates

    def encrypt(self) -> Certificates:
        """Turns on TLS for clients and operators."""
        certificates = self.certify()
        self.tls = certificates.context
        self.access.certificates = certificates
        self.args += [f"--tls-cert={certificates.cert}", f"--tls-key={certificates.key}"]
        self.admin_args += ["--ca", certificates.ca]
        return certificates

    def authenticate(self) -> str:
        """Turns on authentication, and returns the operator's token."""
        token_file = self.home / "operator.token"
        token_file.touch(0o600)
        token_file.write_text(new_token())
        self.args += ["--auth=on", f"--auth-token-file={token_file}"]
        self.admin_args += ["--token-file", token_file]
        return token_file.read_text()


class Encrypted(WeirServe):
    """A node with a certificate."""

    def start(self, cgroups: Sequence[NodeCgroup] = ()) -> Self:
        self.encrypt()
        return super().start(cgroups)


class Secured(WeirServe):
    """Nodes with TLS on all ports, whose clients have a token from `weir token create`."""

    def start(self, cgroups: Sequence[NodeCgroup] = ()) -> Self:
        certificates = self.encrypt()
        self.args += ["--peer-tls=require", f"--peer-tls-ca={certificates.ca}"]
        self.args += [f"--peer-tls-cert={certificates.cert}", f"--peer-tls-key={certificates.key}"]
        self.authenticate()
        super().start(cgroups)
        admin = ["--admin-url", self.url(self.ports[0] + 1), *self.admin_args]
        self.access.token = run_weir(self.weir, "token", "create", "bench", "--allow", "all:/", *admin)
        return self


class BehindNginx(WeirServe):
    """A plain node behind nginx, which terminates TLS."""

    nginx: Process | None = None

    def start(self, cgroups: Sequence[NodeCgroup] = ()) -> Self:
        self.certify()
        super().start(cgroups)
        port = free_base_port([0])
        self.urls = [f"https://127.0.0.1:{port}"]
        self.nginx = self.launch(nginx_process(self.home, PROXY.format(port=port, to=self.ports[0])))
        self.nginx.wait_for_port(port)
        return self

    def pids(self) -> list[int]:
        own = super().pids()
        return own + children(own[-1])

    def kill(self) -> None:
        # The workers would outlive a killed master.
        if self.nginx:
            self.nginx.end()
        super().kill()


class AtFollower(WeirServe):
    """A cluster of one group, with the writer at the leader and the readers at another node."""

    def settle(self) -> None:
        (self.leader, _), (follower, _), _ = self.leaders().most_common()
        self.urls, self.load_args = [follower], ["--write-url", self.leader]

    def check(self) -> None:
        super().check()
        if not self.leaders()[self.leader]:
            raise Failure("the leader changed during the measurement")
