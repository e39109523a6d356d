"""One node of Weir."""

import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterable, Mapping
from pathlib import Path

from .ports import HOST, Addresses
from .process import Process, run
from .waiting import Failure, wait_until

# A node begins its output with these two lines, each followed by a URL.
LISTENING = "weir: listening on "
ADMIN = "weir: admin on "

COMMAND_TIMEOUT_S = 300


class Node(Process):
    """`weir serve`, or `weir dev` with one node. Without `addresses`, the system chooses new ports at each start."""

    def __init__(
        self,
        program: Path,
        arguments: Iterable[object],
        log: Path,
        variables: Mapping[str, str] | None = None,
        addresses: Addresses | None = None,
    ) -> None:
        self.addresses = addresses or Addresses()
        super().__init__([program, *arguments, *self.addresses.flags()], log, variables)
        # Ports that the system chooses are known once the node serves.
        self.client = f"{HOST}:{self.addresses.client}"
        self.admin = f"{HOST}:{self.addresses.admin}"
        # For a node with a certificate: a context that trusts it.
        self.tls: ssl.SSLContext | None = None

    @property
    def url(self) -> str:
        return self._url_of(self.client)

    @property
    def admin_url(self) -> str:
        return self._url_of(self.admin)

    def _url_of(self, address: str) -> str:
        return f"{'https' if self.tls else 'http'}://{address}"

    def wait_until_serving(self) -> None:
        """Waits until the node prints its addresses. The nodes of a new cluster wait for each other before they do."""

        def has_printed_them() -> bool:
            self.must_live()
            return self._out.read_text().count("\n") >= 2

        wait_until(has_printed_them, f"{self.log.name} to serve")
        client, admin, *_ = self._out.read_text().splitlines()
        scheme = self._url_of("")
        if not (client.startswith(LISTENING + scheme) and admin.startswith(ADMIN + scheme)):
            raise Failure(f"unexpected first lines: {[client, admin]}")
        self.client = client.removeprefix(LISTENING + scheme)
        self.admin = admin.removeprefix(ADMIN + scheme)

    def wait_until_ready(self) -> None:
        """Waits until `/readyz` succeeds. On a busy machine, a node serves before it has a leader."""
        if not (self.addresses.client and self.addresses.admin):
            self.wait_until_serving()
        https = urllib.request.HTTPSHandler(context=self.tls)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)

        def is_ready() -> bool:
            self.must_live()
            with opener.open(f"{self.admin_url}/readyz", timeout=5):
                return True

        wait_until(is_ready, f"{self.log.name} to be ready", tolerate=(OSError,))

    def operate(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs an operator's command, such as `cluster status`, against this node and in its environment."""
        return run(self.program, [*arguments, "--admin-url", self.admin_url], COMMAND_TIMEOUT_S, self.variables)

    def require(self, *arguments: str) -> str:
        """Like `operate`, for a command that must succeed. Returns its output."""
        done = self.operate(*arguments)
        if done.returncode != 0:
            raise Failure(f"weir {' '.join(arguments)} ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def forward_log(self) -> None:
        """Copies the log, except for the access log, to stderr, where tests/kit/rust/program.rs looks for false alarms."""
        lines = self.log.read_text(errors="replace").splitlines(keepends=True)
        sys.stderr.writelines(line for line in lines if "weir_http::access" not in line)


def announce_fault() -> None:
    """Tells the Rust test that runs this script to expect the alarms of a fault in the logs that follow."""
    print("test: injecting a fault", file=sys.stderr)
