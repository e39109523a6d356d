"""Nodes with authentication, and what can be observed of them while tenants use them."""

import contextlib
import json
import os
import re
import secrets
import subprocess
import threading
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from weir_kit import Failure

from processes import cpu_seconds
from tenant import Session, Tenant
from weir_serve import WeirServe


class Cluster(WeirServe):
    def __init__(self, weir: Path, home: Path, nodes: int, args: Sequence[str] = ()) -> None:
        token_file = home / "token"
        super().__init__(weir, home, nodes, ["--auth", "on", "--auth-token-file", str(token_file), *args])
        self.operator = Tenant("operator", secrets.token_hex(32), [port + 1 for port in self.ports])
        token_file.touch(0o600)
        token_file.write_text(self.operator.token)
        os.environ["WEIR_TOKEN_FILE"] = str(token_file)

    def tenant(self, name: str, *flags: str) -> Tenant:
        admin_url = self.url(self.ports[0] + 1)
        command = [str(self.weir), "token", "create", name, "--allow", "all:/", "--json", "--admin-url", admin_url]
        done = subprocess.run([*command, *flags], check=False, capture_output=True, text=True)
        if done.returncode:
            raise Failure(f"weir token create: {done.stderr}")
        return Tenant(name, json.loads(done.stdout)["token"], list(self.ports))

    def cpu_seconds(self) -> float:
        return float(sum(map(cpu_seconds, self.pids())))

    def metric(self, prefix: str) -> Counter[str]:
        """Sums the nodes' series by the value of their last label. `prefix` is all that precedes that value."""
        sums: Counter[str] = Counter()
        for port in self.operator.ports:
            with contextlib.closing(Session(self.operator, port)) as session:
                response = session.ask("GET", "/metrics")
            if response.status != 200:
                raise Failure(f"no metrics: {response}")
            for label, value in re.findall(re.escape(prefix) + r'"([^"]*)"} (\d+)', response.body.decode()):
                sums[label] += int(value)
        return sums

    def unaccepted_connections(self) -> int:
        """The length of the accept queues of the client ports."""
        count = 0
        with Path("/proc/net/tcp").open() as sockets:
            next(sockets)
            for line in sockets:
                _, local, _, state, queues, *_ = line.split()
                # The listeners come first.
                if state != "0A":
                    break
                if int(local.split(":")[1], 16) in self.ports:
                    count += int(queues.split(":")[1], 16)
        return count


def anonymous_mib(pid: int) -> int:
    """The memory of a process that the system cannot reclaim."""
    with contextlib.suppress(OSError):
        if found := re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
            return int(found[1]) >> 10
    return 0


class Peak(threading.Thread):
    """The most anonymous memory of any node, including those that start later. Beyond the limit, it kills them."""

    def __init__(self, cluster: Cluster, limit_mib: int) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.limit_mib = limit_mib
        self.mib = 0
        self.done = threading.Event()

    def run(self) -> None:
        while not self.done.wait(0.02):
            self.mib = max([self.mib, *map(anonymous_mib, self.cluster.pids())])
            if self.mib > self.limit_mib:
                self.cluster.kill()
