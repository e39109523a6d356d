"""Builds and runs the C programs in `tests/kit/cloud`. Their sources describe their commands."""

import contextlib
import hashlib
import os
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from pathlib import Path

from .process import environment, run
from .waiting import Failure

SOURCES = Path(__file__).resolve().parents[2] / "cloud"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", SOURCES.parents[2] / "target")).resolve()
# Freeing gigabytes of scattered data can take minutes on a busy machine.
CLEAN_UP_TIMEOUT_S = 900


def built(name: str, sources: Sequence[str], flags: Sequence[str] = ()) -> Path:
    """Compiles a program or a library, unless that was done since the sources last changed."""
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in sorted(SOURCES.glob("*.[ch]"))))
    result = TARGET / "tmp" / f"cloud-{digest.hexdigest()[:16]}" / name
    if result.exists():
        return result
    result.parent.mkdir(parents=True, exist_ok=True)
    # Other tests may build it at the same time.
    with tempfile.TemporaryDirectory(dir=result.parent) as scratch:
        output = Path(scratch, name)
        done = run(Path("cc"), ["-O2", *flags, "-o", output, *(SOURCES / source for source in sources)])
        if done.returncode != 0:
            raise Failure(f"cannot compile {name}: {done.stderr}")
        output.replace(result)
    return result


class Model:
    """A running program. It ends by itself if this process dies."""

    def __init__(self, program: Path, arguments: Sequence[object]) -> None:
        self._name = program.name
        self._lock = threading.Lock()
        variables = environment()
        # Debian leaves sbin, with mkfs, out of some users' PATH.
        variables["PATH"] = f"{variables.get('PATH', os.defpath)}:/usr/sbin:/sbin"
        self._child = subprocess.Popen(
            [program, *map(str, arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=variables,
            # Ctrl-C must not take disks and links away before the test has ended their users.
            start_new_session=True,
        )
        self._read_response()

    @property
    def pid(self) -> int:
        return self._child.pid

    def ask(self, *words: object) -> str:
        """Executes a command, and returns its result."""
        assert self._child.stdin, "it is piped"
        with self._lock:
            # If the program has ended, reading reports why.
            with contextlib.suppress(BrokenPipeError):
                print(*words, file=self._child.stdin, flush=True)
            return self._read_response()

    def close(self) -> None:
        """Waits until the program has cleaned up, and fails if it has reported anything."""
        if self._child.returncode is not None:
            return
        _, errors = self._child.communicate(timeout=CLEAN_UP_TIMEOUT_S)
        if self._child.returncode != 0 or errors:
            raise Failure(f"{self._name} ended with {self._child.returncode}: {errors}")

    def _read_response(self) -> str:
        assert self._child.stdout, "it is piped"
        response: str = self._child.stdout.readline().strip()
        if not response:
            self.close()
            raise Failure(f"{self._name} has ended")
        if response.startswith("error: "):
            raise Failure(f"{self._name}: {response}")
        return response
