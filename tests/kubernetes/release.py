"""The Helm release in the namespace weir, as an operator handles it: by values.yaml and the manual's commands."""

import json
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import images
import page
import volumes
from client import Access
from load import MAX_PAUSE_S, Load
from page import Values
from shell import ROOT, bash, expect, get, kubectl, run

REGISTRY = "example.test"


def merged(values: Values, changes: Values) -> Values:
    """`None` removes a key."""
    result = dict(values)
    for key, change in changes.items():
        result[key] = merged(values.get(key, {}), change) if isinstance(change, dict) else change
    return {key: value for key, value in result.items() if value is not None}


def check_out(commit: str | None = None) -> None:
    """Puts deploy/ of a commit, or of this work tree, where the manual's commands expect it."""
    shutil.rmtree("deploy", ignore_errors=True)
    if commit:
        bash(f"git -c safe.directory='*' -C '{ROOT}' archive {commit} deploy | tar -x")
    else:
        shutil.copytree(ROOT / "deploy", "deploy")


def new_token() -> str:
    """The application's token, for the streams at or below `chat`."""
    token = page.blocks("Install")[1].run().strip()
    # The manual promises that all nodes know a token after this time. Polling would hide a longer delay.
    time.sleep(1)
    return token


class Release:
    def __init__(self, program: Path, old_program: Path | None) -> None:
        """Builds and pushes the image, as the first line of the block "Install" does with Docker."""
        self.old_program = old_program
        docker, self._install = page.blocks("Install")[0].take().replace("YOUR", REGISTRY).split("\n", 1)
        ((dockerfile, self.image),) = re.findall(r"^docker build -f (\S+) -t (\S+) \. && docker push \2$", docker)
        (self._upgrade,) = re.findall(r"^helm upgrade .*", self._install, re.MULTILINE)
        images.push_weir(self.image, ROOT / dockerfile, program)
        self.forget()

    def forget(self) -> None:
        """The next step that needs a cluster installs a new one."""
        self.name, self.statefulset = "weir", "weir"
        self.values: Values = {"image": {"repository": self.image.partition(":")[0]}}
        self.access = Access()
        self._load: Load | None = None

    def remove(self) -> None:
        """Removes all that earlier steps have left."""
        kubectl("delete", "namespace", "weir", "--ignore-not-found")
        kubectl("uncordon", "--selector", "kubernetes.io/hostname")
        volumes.renew()
        check_out()
        self.forget()

    def install(self) -> None:
        self.remove()
        bash(self._install)
        self.access.token = new_token()
        self._load = Load(self.access)

    def install_with(self, values: Values, has_auth: bool = True) -> str:
        """Call `remove` first. Returns Helm's notes."""
        notes = self.apply(values)
        self.access.token = new_token() if has_auth else ""
        self._load = Load(self.access)
        return notes

    @property
    def load(self) -> Load:
        """The running cluster's streams. Installs a cluster if there is none."""
        if not self._load:
            self.install()
        assert self._load
        return self._load

    @contextmanager
    def under_load(self, title: str, max_pause_s: float = MAX_PAUSE_S) -> Iterator[None]:
        """After the block, the cluster must settle by itself, and its replicas must be equal."""
        with self.load.running(title, max_pause_s):
            yield
            self.settle()
        self.weir("cluster", "groups", "--hash")

    def apply(self, changes: Values, *flags: str) -> str:
        """Edits values.yaml and repeats the `helm upgrade` command. If that fails, the edit is forgotten."""
        values = merged(self.values, changes)
        Path("values.yaml").write_text(json.dumps(values))
        notes = bash(" ".join([self._upgrade.replace("--install weir", f"--install {self.name}"), *flags]))
        self.values = values
        return notes

    def helm(self, command: str, *arguments: str) -> str:
        return run("helm", command, self.name, *arguments, "--namespace", "weir")

    def uninstall(self) -> None:
        self.helm("uninstall")
        kubectl("wait", "--for=delete", "pod", "-l", "app.kubernetes.io/name=weir", "--timeout=2m")

    def settle(self) -> None:
        kubectl("rollout", "status", f"statefulset/{self.statefulset}", "--timeout=5m")
        self.weir("cluster", "status", "--wait", "--nodes", self.values.get("replicas", 3))
        for name, pod in self.pods().items():
            expect(not pod["status"]["containerStatuses"][0]["restartCount"], f"the container of {name} has restarted")

    def weir(self, *arguments: object) -> str:
        return kubectl("exec", f"{self.statefulset}-0", "--", "/usr/local/bin/weir", *arguments)

    def status(self) -> Any:
        return json.loads(self.weir("cluster", "status", "--json"))

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in get("pods", "-l", "app.kubernetes.io/name=weir")["items"]}

    def uids(self) -> dict[str, str]:
        """They change when pods restart."""
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def node_ids(self, pod: str) -> list[str]:
        nodes = [node for node in self.status()["nodes"] if node["state"] != "removed"]
        return [str(node["id"]) for node in nodes if node["peer_address"].startswith(f"{pod}.")]
