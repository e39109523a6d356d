"""Chooses the node for each attempt."""

import math
import time
from collections.abc import Sequence
from dataclasses import dataclass

import httpx

# After so long, a writer tries the client's node again, where it shares requests with the others.
DETOUR_SECONDS = 60


def base_url(text: str) -> str:
    """A node's URL may have a path, behind a proxy."""
    url = httpx.URL(text)
    is_list = url.path.rstrip("/").endswith("/v1/streams")
    if url.scheme not in ("http", "https") or not url.host or url.userinfo or url.query or is_list:
        raise ValueError("a node's URL must look like http://127.0.0.1:4437, without credentials or a query")
    return str(url).rstrip("/").removesuffix("/v1/stream")


def parse_nodes(nodes: str | Sequence[str]) -> list[str]:
    urls = list(dict.fromkeys(map(base_url, [nodes] if isinstance(nodes, str) else nodes)))
    if not urls:
        raise ValueError("nodes must have at least one URL")
    return urls


@dataclass(slots=True)
class Detour:
    """Where one writer or call goes after a failure. It ends when the client moves."""

    node: str | None = None
    # How often the client had moved when it began.
    moves: int = 0
    ends_at: float = 0


class Nodes:
    """
    Requests go to the current node. A failure may be that of one group, so only what has failed takes a detour over the
    next nodes. The client follows if its own node serves nothing.
    """

    def __init__(self, nodes: str | Sequence[str]) -> None:
        self.urls = parse_nodes(nodes)
        self.current = self.urls[0]
        # How many requests any of them has served.
        self.served_count = 0
        self._moves = 0
        self._served_at = -math.inf
        # Whether an attempt at the current node has failed, and that has served nothing since the attempt began.
        self._is_failing = False

    def leave(self, node: str) -> None:
        """Moves on to the next node, unless a concurrent request has done so."""
        if node == self.current:
            self._move_to(self._after(node))

    def choose(self, detour: Detour) -> str:
        return detour.node if detour.node and detour.moves == self._moves else self.current

    def note_failure(self, node: str, detour: Detour, sent_at: float) -> None:
        if node == self.current and self._served_at <= sent_at:
            self._is_failing = True
        if node == self.choose(detour):
            detour.node = self._after(node)
            detour.moves = self._moves
            detour.ends_at = time.monotonic() + DETOUR_SECONDS

    def note_served(self, node: str, detour: Detour) -> None:
        """Notes a success, or a final refusal."""
        now = time.monotonic()
        self.served_count += 1
        if node == detour.node:
            self.follow_if_failing(detour)
        if now > detour.ends_at:
            detour.node = None
        if node == self.current:
            self._served_at = now
            self._is_failing = False

    def follow(self, detour: Detour) -> None:
        self._move_to(self.choose(detour))

    def follow_if_failing(self, detour: Detour) -> None:
        if self._is_failing:
            self.follow(detour)

    def _move_to(self, node: str) -> None:
        if node != self.current:
            self.current = node
            self._moves += 1
            self._served_at = -math.inf
            self._is_failing = False

    def _after(self, node: str) -> str:
        return self.urls[(self.urls.index(node) + 1) % len(self.urls)]
