"""Runs application.mjs and application.py on the client packages of an older commit, and checks their journals.

An application writes the numbers from 0 to each of its streams, and ends at its first error. A line of its journal has a
stream's name, a witness, and the numbers that this witness has just seen."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import zip_longest
from pathlib import Path

from weir_kit import Failure, Node, Process, wait_until

from load import START, Client

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[1]
# A series is a folder of streams that are written one after the other. Each way of writing has a long and a short one.
SERIES = {"typescript": 8, "python": 6}
STREAM_WITNESSES = ("live", "read")
REPLY_WITNESSES = (*STREAM_WITNESSES, "resumed", "saved")

Command = Sequence[str | Path]


def _run(folder: Path, *command: str | Path) -> str:
    """Keeps the caller's environment, as the package managers may need a proxy."""
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


def install(commit: str, home: Path) -> dict[str, Command]:
    """Builds a commit's packages, and installs them with the dependencies of its tests. Returns each application's command."""
    home.mkdir()
    archive = home / "sources.tar"
    _run(CHECKOUT, "git", "archive", "--output", archive, commit, "LICENSE", "src/client", "tests/client_packages")
    _run(home, "tar", "-xf", archive)
    tarball, wheel = _run(home, home / "src/client/pack", home, "typescript", "python").splitlines()
    project = home / "tests/client_packages"
    _run(project, "npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", tarball)
    _run(home, sys.executable, "-m", "venv", "venv")
    python = home / "venv/bin/python"
    _run(project, python, "-m", "pip", "install", "--disable-pip-version-check", "-c", "requirements.txt", wheel)
    return {
        "typescript": ["node", shutil.copy(HERE / "application.mjs", project)],
        # Isolated, so that PYTHONPATH cannot bring in today's package.
        "python": [python, "-I", HERE / "application.py"],
    }


class Application(Process):
    def __init__(self, language: str, command: Command, home: Path, nodes: Sequence[Node], token: str | None) -> None:
        self.language = language
        self._journal = home / f"{language}.jsonl"
        self._journal.touch()
        self._bytes_read = 0
        # By stream and witness.
        self._seen: dict[str, dict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
        arguments = [self._journal, *(node.url for node in nodes)]
        super().__init__([*command, *arguments], home / f"{language}.log", {"WEIR_TOKEN": token} if token else {})

    def _read_journal(self) -> None:
        with self._journal.open("rb") as journal:
            journal.seek(self._bytes_read)
            for line in journal:
                if not line.endswith(b"\n"):
                    return
                self._bytes_read += len(line)
                name, witness, numbers = json.loads(line)
                self._seen[name][witness] += numbers

    def _count(self, witness: str) -> Counter[str]:
        """How many numbers a witness has seen, by series."""
        self.must_live()
        self._read_journal()
        counts: Counter[str] = Counter()
        for name, seen in self._seen.items():
            counts[name.rpartition("/")[0]] += len(seen[witness])
        return counts

    def wait_for_progress(self) -> None:
        """Waits until each series' live reader has a number that was sent after this call."""
        sent = self._count("sent")

        def all_have_advanced() -> bool:
            return len(self._count("live") - sent) == SERIES[self.language]

        wait_until(all_have_advanced, f"the {self.language} application to advance beyond {dict(sent)}")

    def check(self, clients: Sequence[Client]) -> None:
        """After a stop without an error, all that was sent is acknowledged, so all witnesses and nodes must have it."""
        self._read_journal()
        for name, seen in self._seen.items():
            for witness in REPLY_WITNESSES if _is_reply(name) else STREAM_WITNESSES:
                _compare(f"{name}, {witness}", seen[witness], seen["sent"])
            for client in clients:
                _compare(f"{name} on {client.addresses[0]}", _stored(client, name), seen["sent"])
        messages = sum(len(seen["sent"]) for seen in self._seen.values())
        replies = sum(map(_is_reply, self._seen))
        where = f"{len(self._seen) - replies} streams and {replies} replies"
        print(f"{self.language}: no error; {messages} messages are in {where}, once and in order", flush=True)


def _is_reply(name: str) -> bool:
    return "/replies/" in name


def _compare(who: str, found: Sequence[int], sent: Sequence[int]) -> None:
    for got, wanted in zip_longest(found, sent, fillvalue="the end"):
        if got != wanted:
            raise Failure(f"{who}: {got} comes instead of {wanted}")


def _stored(client: Client, name: str) -> list[int]:
    """A stream's numbers, read without the packages."""
    messages = [message for body in client.bodies(name, START) for message in json.loads(body)]
    if _is_reply(name):
        return [int(number) for chunk in messages for number in chunk.get("delta", "").split()]
    return messages


@contextmanager
def running_applications(
    commands: Mapping[str, Command], home: Path, nodes: Sequence[Node], token: str | None
) -> Iterator[Sequence[Application]]:
    """Starts the applications. Kills those that still run at the end of the block."""
    applications = [Application(language, command, home, nodes, token) for language, command in commands.items()]
    with ExitStack() as stack:
        for application in applications:
            stack.callback(application.start().kill)
        yield applications
