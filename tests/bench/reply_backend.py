"""Installs and runs the programs in backends/."""

import contextlib
import hashlib
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from weir_kit import Failure, environment

import peers

SOURCES = Path(__file__).resolve().parent / "backends"
CLIENT = peers.ROOT / "src/client"
PROJECT = peers.TARGET / "replies"
GATEWAY = PROJECT / "gateway.mjs"
COMMANDS: dict[str, list[object]] = {
    "node": ["node", PROJECT / "backend.mjs"],
    "python": [PROJECT / "venv/bin/python", PROJECT / "backend.py"],
}


def install() -> None:
    """Installs the checkout's packages and the clients of Redis, unless no source has changed since the last time."""
    receipt = PROJECT / f"installed-{digest_of_sources()}"
    if receipt.exists():
        return
    shutil.rmtree(PROJECT, ignore_errors=True)
    shutil.copytree(SOURCES, PROJECT)

    def run(*command: object) -> None:
        with contextlib.redirect_stdout(sys.stderr):
            peers.run(command, cwd=PROJECT, stdout=sys.stderr)

    run(CLIENT / "pack", PROJECT)
    run("npm", "install", "--loglevel=error", "--ignore-scripts", "--no-audit", "--no-fund", *PROJECT.glob("*.tgz"))
    run(sys.executable, "-m", "venv", "venv")
    run(
        "venv/bin/pip", "install", "-q", "--disable-pip-version-check", "-r", "requirements.txt", *PROJECT.glob("*.whl")
    )
    receipt.touch()


def digest_of_sources() -> str:
    files = list(SOURCES.iterdir())
    for pattern in ("typescript/*.json", "typescript/src/**/*", "python/*.toml", "python/weir_client/**/*.py"):
        files += CLIENT.glob(pattern)
    contents = b"".join(file.read_bytes() for file in sorted(files) if file.is_file())
    return hashlib.sha256(sys.version.encode() + contents).hexdigest()


@contextlib.contextmanager
def prepared(language: str, args: Sequence[object], variables: Mapping[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    """A backend that has opened its writers, and waits for `begin`."""
    command = [str(word) for word in [*COMMANDS[language], *args]]
    env = {**environment(), **variables}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, env=env) as backend:
        try:
            assert backend.stdout
            if backend.stdout.readline() != b"ready\n":
                raise Failure("the backend could not open its writers")
            yield backend
        finally:
            backend.kill()


def begin(backend: subprocess.Popen[bytes]) -> None:
    assert backend.stdin
    backend.stdin.write(b"go\n")
