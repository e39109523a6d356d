"""Three nodes with default settings, whose disks and links can be made to fail. Nodes are numbered from 0."""

import contextlib
import http.client
import itertools
import json
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any, NamedTuple

from weir_kit import Failure, Links, Process, wait_until

from weir_serve import WeirServe

NODES = 3
PRELOAD = Path(__file__).resolve().with_name("sick_preload.c")
NO_RESPONSE = 0
ADMIN_TIMEOUT_S = 5
# Longer than any fault, so that a request that hangs counts in full.
CLIENT_TIMEOUT_S = 60


class Response(NamedTuple):
    status: int
    body: bytes


def send(port: int, method: str, path: str, body: bytes, timeout_s: float) -> Response:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=timeout_s)) as connection:
        try:
            connection.request(method, path, body, {"Content-Type": "application/octet-stream"})
            response = connection.getresponse()
            return Response(response.status, response.read())
        except (OSError, http.client.HTTPException) as error:
            return Response(NO_RESPONSE, str(error).encode())


class Cluster(WeirServe):
    """Nodes as they are deployed, and requests to single ones."""

    def __init__(self, weir: Path, home: Path) -> None:
        super().__init__(weir, home, NODES)
        self._names = (f"stream-{number}" for number in itertools.count())
        self._spare_names: dict[int, list[str]] = defaultdict(list)

    def request(self, node: int, method: str, name: str, body: bytes = b"") -> Response:
        return send(self.ports[node], method, f"/v1/stream/{name}", body, CLIENT_TIMEOUT_S)

    def admin(self, node: int, path: str) -> Response:
        return send(self.ports[node] + 1, "GET", path, b"", ADMIN_TIMEOUT_S)

    def page(self, node: int, path: str) -> str:
        response = self.admin(node, path)
        if response.status != 200:
            raise Failure(f"GET {path}: {response}")
        return response.body.decode()

    def status(self, node: int) -> Any:
        return json.loads(self.page(node, "/v1/cluster"))

    def groups(self) -> list[Any]:
        """The groups that hold streams."""
        return [group for group in json.loads(self.page(0, "/v1/cluster/groups"))["groups"] if group["id"]]

    def name_in(self, group: int) -> str:
        """An unused name in a group. The cluster must be idle."""
        while not self._spare_names[group]:
            name = next(self._names)
            self._spare_names[self._group_of(name)].append(name)
        return self._spare_names[group].pop()

    def _group_of(self, name: str) -> int:
        """No route names a stream's group, so this looks which log grows."""
        before = {group["id"]: group["applied"] for group in self.groups()}
        methods = ["PUT", "DELETE"]
        for method in methods:
            self.request(0, method, name)

        def grown() -> list[int]:
            return [group["id"] for group in self.groups() if group["applied"] >= before[group["id"]] + len(methods)]

        wait_until(lambda: len(grown()) == 1, f"the log of one group to have {name}", ADMIN_TIMEOUT_S)
        return grown()[0]


class SickCluster(Cluster):
    """Its nodes have the preloaded library. With `has_proxies`, they reach each other through `links`."""

    def __init__(self, weir: Path, home: Path, has_proxies: bool) -> None:
        super().__init__(weir, home)
        self.links = Links([each.peer for each in self.addresses], round_trip_us=0)
        self._has_proxies = has_proxies
        self._library = home / "preload.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self._library, PRELOAD], check=True)

    def launch(self, process: Process) -> Process:
        node = len(self.processes)
        process.variables |= {"LD_PRELOAD": str(self._library), "SICK_SYNC_FILE": str(self._sync_file(node))}
        if self._has_proxies:
            self.links.attach(node, process)
        return super().launch(process)

    def delay_syncs(self, node: int, delay_ms: int) -> None:
        with self._sync_file(node).open("ab") as file:
            file.truncate(delay_ms)

    def check(self) -> None:
        super().check()
        if not all(self._library.name in Path(f"/proc/{pid}/maps").read_text() for pid in self.pids()):
            raise Failure(f"{self.weir} ignores LD_PRELOAD: use a dynamically linked build")

    def kill(self) -> None:
        super().kill()
        self.links.close()

    def _sync_file(self, node: int) -> Path:
        return self.home / f"sync-delay-{node}"
