#!/usr/bin/env python3
"""Replies of a model, as released client packages stored them on a released server, and what they read of them.

`replies.py make NAME` records them anew. `replies.py check` reads them with other packages and another program, and compares."""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Literal

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import TIMEOUT_S, Failure, Node, environment, running

from directories import DATA, Recording, pack, servers, unpack
from exchanges import Recorded, covers
from filling import in_the_past
from nodes import Request, send
from story import ROOT

HERE = Path(__file__).resolve().parent
SERVER = Recording("redb", nodes=1, is_killed=True)

BEGUN: tuple[Recorded, ...] = (
    {"type": "start", "messageId": "answer", "messageMetadata": {"model": "recorded"}},
    {"type": "start-step"},
    {"type": "reasoning-start", "id": "r"},
    {"type": "reasoning-delta", "id": "r", "delta": "A tool knows."},
    {"type": "reasoning-end", "id": "r"},
    {"type": "tool-input-start", "toolCallId": "call", "toolName": "weather"},
    {"type": "tool-input-delta", "toolCallId": "call", "inputTextDelta": '{"city":"Köln"}'},
    {"type": "tool-input-available", "toolCallId": "call", "toolName": "weather", "input": {"city": "Köln"}},
    {"type": "tool-output-available", "toolCallId": "call", "output": {"degrees": 21}},
    {"type": "text-start", "id": "t"},
    {"type": "text-delta", "id": "t", "delta": "It is "},
    {"type": "text-delta", "id": "t", "delta": "21 °C."},
)
WHOLE = (*BEGUN, {"type": "text-end", "id": "t"}, {"type": "finish-step"}, {"type": "finish"})
EARLIER = {"id": "answer", "role": "assistant", "parts": [{"type": "text", "text": "Let me see.", "state": "done"}]}


@dataclass(frozen=True)
class Plan:
    """How a reply comes about. The scripts get these as JSON."""

    name: str
    chunks: Sequence[object]
    # What follows the chunks. With `stall` and `timeout`, the backend dies. With `mark`, a stop comes before the request.
    # Only replies of events have `drain`, and `reserve`, with which no worker has come yet.
    end: Literal["finish", "error", "stop", "stall", "timeout", "mark", "drain", "reserve"]
    messages: Sequence[Recorded] = ()
    writer_timeout_s: int = 3600
    # With this, a reply of events is reserved first, and then written by a worker.
    start_timeout_s: int | None = None
    # The language whose worker writes it after the upgrade.
    worker: str | None = None


REPLIES = (
    Plan("complete", WHOLE, "finish"),
    Plan("continued", WHOLE, "finish", [EARLIER]),
    Plan("failed", BEGUN, "error"),
    Plan("stopped", BEGUN, "stop"),
    Plan("streaming", BEGUN, "stall"),
    # Its timeout still runs when the server is killed, so the program that opens the recording must end it.
    Plan("interrupted", BEGUN, "timeout", writer_timeout_s=4),
)
# A mark lives for six minutes. Its TTL counts only while a server runs, and each check begins with the recorded rest.
MARK = Plan("marked", WHOLE, "mark", [EARLIER])

LANGUAGES = ("python", "typescript")
# The two with `weir-reply` are stored in a wrapper, as they could be taken for messages of the packages.
EVENTS = ({"text": "21 °C"}, {"weir-reply": "complete"}, "two\nlines", [1, [2.5]], None, ["weir-reply"], {"last": True})
EVENT_REPLIES = (
    Plan("marked", EVENTS, "mark"),
    Plan("complete", EVENTS, "finish"),
    Plan("failed", EVENTS, "error"),
    Plan("stopped", EVENTS, "stop"),
    # Before the replies that stall, which a drain would end too.
    Plan("drained", EVENTS, "drain"),
    Plan("streaming", EVENTS, "stall"),
    Plan("interrupted", EVENTS, "timeout", writer_timeout_s=4),
    Plan("written", EVENTS, "finish", start_timeout_s=3600),
    Plan("withdrawn", EVENTS, "mark", start_timeout_s=3600),
    Plan("missed", EVENTS, "reserve", writer_timeout_s=1, start_timeout_s=1),
    *(Plan(f"for-{worker}", EVENTS, "reserve", start_timeout_s=3600, worker=worker) for worker in LANGUAGES),
)


@dataclass(frozen=True)
class Kind:
    """Replies of one stored format. Each language that has written some reads all of them."""

    # Both by language.
    scripts: Mapping[str, str]
    written: Mapping[str, Sequence[Plan]]

    @property
    def plans(self) -> list[Plan]:
        """The replies of all languages."""
        return [plan for plans in self.written.values() for plan in plans]


def in_both_languages(plans: Sequence[Plan], prefix: str = "") -> Mapping[str, Sequence[Plan]]:
    """Gives each language the same replies, under names of its own."""
    return {each: [replace(plan, name=f"{prefix}{each}/{plan.name}") for plan in plans] for each in LANGUAGES}


AI_SCRIPTS = {"python": "reply_backend.py", "typescript": "replies.mjs"}
EVENT_SCRIPTS = {"python": "event_backend.py", "typescript": "events.mjs"}
OF_ADAPTERS = Kind(AI_SCRIPTS, in_both_languages((MARK, *REPLIES)))
OF_EVENTS = Kind(EVENT_SCRIPTS, in_both_languages(EVENT_REPLIES, "events/"))
RECORDINGS: Mapping[str, Sequence[Kind]] = {
    "7/replies": [Kind(AI_SCRIPTS, {"typescript": REPLIES})],
    "8/replies": [OF_ADAPTERS],
    "9/replies": [OF_ADAPTERS, OF_EVENTS],
    "10/replies": [OF_ADAPTERS, OF_EVENTS],
}


@dataclass(frozen=True)
class Packages:
    """Where the client packages are installed."""

    project: Path
    python: Path
    site: Path

    def run(self, kind: Kind, language: str, work: str, node: Node, plans: Sequence[Plan]) -> str:
        """Runs a script from stdin, so that it imports the packages of its working directory."""
        script = HERE / kind.scripts[language]
        if language == "python":
            command = [str(self.python), "-B"]
            folder = self.site
        else:
            command = ["node", "--input-type=module"]
            folder = self.project
        done = subprocess.run(
            [*command, "-", work, node.url, json.dumps([asdict(plan) for plan in plans])],
            input=script.read_text(encoding="utf-8"),
            stdout=subprocess.PIPE,
            encoding="utf-8",
            cwd=folder,
            env=environment(),
            timeout=TIMEOUT_S,
            check=False,
        )
        if done.returncode != 0:
            raise Failure(f"{script.name} {work} ended with {done.returncode}")
        return done.stdout


def read(name: str, weir: Path, packages: Packages) -> Iterator[str]:
    """Opens the recording, and gives a line of JSON for each language and reply."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        unpack(name, Path(home))
        nodes = servers(SERVER, weir, Path(home))
        with running(nodes):
            for kind in RECORDINGS[name]:
                for language in kind.written:
                    yield from packages.run(kind, language, "read", nodes[0], kind.plans).splitlines()


def require_open(node: Node, name: str) -> None:
    """Checks that a reply's writer timeout has not ended it yet."""
    if "stream-closed" in send(node.client, Request("HEAD", ROOT + name)).headers:
        raise Failure(f"{name} has ended too early: record it on a machine that is less busy")


def write(kinds: Sequence[Kind], packages: Packages, node: Node, is_timed: bool) -> None:
    """Writes either the replies whose writer timeouts must outlast the server, or the others. All scripts run at once."""
    with ThreadPoolExecutor() as pool:
        runs = []
        for kind in kinds:
            for language, plans in kind.written.items():
                chosen = [plan for plan in plans if (plan.end == "timeout") == is_timed]
                runs.append(pool.submit(packages.run, kind, language, "write", node, chosen))
        for each in runs:
            each.result()


def make(name: str, weir: Path, packages: Packages) -> None:
    """Writes the replies, kills the server, and records what the same packages read."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        nodes = in_the_past(servers(SERVER, weir, Path(home)))
        with running(nodes):
            write(RECORDINGS[name], packages, nodes[0], is_timed=False)
            write(RECORDINGS[name], packages, nodes[0], is_timed=True)
            for kind in RECORDINGS[name]:
                for plan in kind.plans:
                    if plan.end == "timeout":
                        require_open(nodes[0], plan.name)
        pack(name, Path(home))
    lines = [f"{line}\n" for line in read(name, weir, packages)]
    (DATA / f"{name}.jsonl").write_text("".join(lines), encoding="utf-8")


def check(name: str, weir: Path, packages: Packages) -> None:
    """Compares. New fields are allowed."""
    recorded = (DATA / f"{name}.jsonl").read_text(encoding="utf-8").splitlines()
    lines = list(read(name, weir, packages))
    for wanted, found in zip(recorded, lines, strict=True):
        if not covers(json.loads(found), json.loads(wanted)):
            raise Failure(f"{name}: a reply differs\n  was {wanted}\n  is  {found}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["make", "check"])
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(RECORDINGS)}; all when absent")
    parser.add_argument("--weir", type=Path, required=True, help="the program")
    parser.add_argument("--project", type=Path, required=True, help="has weir-client and ai installed")
    parser.add_argument("--python", type=Path, default=sys.executable, help="an interpreter that has httpx")
    parser.add_argument("--site", type=Path, required=True, help="the folder that has weir_client")
    options = parser.parse_intermixed_args()
    if options.work == "make" and not options.names:
        parser.error("make needs the name of the release's recording")
    # A resolved link would leave its virtual environment.
    packages = Packages(options.project, options.python.absolute(), options.site)
    try:
        for name in options.names or RECORDINGS:
            (make if options.work == "make" else check)(name, options.weir.resolve(), packages)
    except Failure as failure:
        print(failure, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
