"""The kinds of cluster that the rehearsal upgrades, and what the changelog's "Before you upgrade" asks of each."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from weir_kit import Failure, Node, free_addresses, running, wait_until
from weir_kit.ports import HOST

import tokens
from exchanges import record

ORIGIN = "https://app.example"
# What a proxy passes on of a page on another machine. All of the rehearsal's connections are local.
REMOTE_PAGE = {"X-Forwarded-For": "192.0.2.1", "Origin": ORIGIN}
CLIENT = "application"


@dataclass(frozen=True)
class Kind:
    """How a cluster is configured."""

    has_auth: bool
    # The settings that the changelog's steps add. A node gets them with the new program, and keeps them when it goes back.
    steps: Mapping[str, str]

    @property
    def token(self) -> str | None:
        """That of all clients."""
        return tokens.token(CLIENT) if self.has_auth else None

    @property
    def headers(self) -> Mapping[str, str]:
        """Those of every request that uses no client package."""
        return {**REMOTE_PAGE, **(tokens.login(self.token) if self.token else {})}

    def configure(self, nodes: Sequence[Node], home: Path) -> None:
        """Gives the nodes the settings that the older release needs."""
        if self.has_auth:
            (home / "operator").write_text(tokens.OPERATOR)
            for node in nodes:
                node.variables |= {"WEIR_AUTH": "on", "WEIR_AUTH_TOKEN_FILE": str(home / "operator")}

    def admit_clients(self, node: Node) -> None:
        """Creates their token."""
        if self.has_auth:
            record(node, [(tokens.create(CLIENT, "all:/").request, 200)])


KINDS = {
    "open": Kind(has_auth=False, steps={"WEIR_AUTH": "off", "WEIR_CORS_ALLOW_ORIGIN": ORIGIN}),
    "authenticated": Kind(has_auth=True, steps={}),
}


def check_joins(kind: Kind, member: Node, home: Path) -> None:
    """A new node joins with a member's settings. With authentication, one without the token or with another one does not."""

    def newcomer(name: str, variables: Mapping[str, str]) -> Node:
        arguments = ["serve", "--data-dir", home / name, "--join", f"{HOST}:{member.addresses.peer}"]
        return Node(member.program, arguments, home / f"log-{name}", variables, *free_addresses(1))

    def count() -> int:
        return len(json.loads(member.require("cluster", "nodes", "--json"))["nodes"])

    before = count()
    if kind.has_auth:
        (home / "other").write_text(f"not-{tokens.OPERATOR}")
        without = {key: value for key, value in member.variables.items() if not key.startswith("WEIR_AUTH")}
        _check_refused(newcomer("without-token", without))
        _check_refused(newcomer("other-token", without | {"WEIR_AUTH_TOKEN_FILE": str(home / "other")}))
    with running([newcomer("new", member.variables)]):
        wait_until(lambda: count() > before, "the new node to be listed")
        if count() != before + 1:
            raise Failure(f"{count() - before} nodes have joined")
    print(f"a new node joins{', but only with the token' if kind.has_auth else ''}", flush=True)


def _check_refused(node: Node) -> None:
    """Waits until a node says that it cannot join, and what it lacks."""
    node.start()
    try:
        wait_until(lambda: "auth_token_file" in node.log.read_text(), f"{node.log.name} to name the token")
    finally:
        node.kill()
