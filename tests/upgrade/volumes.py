"""File systems of their own, for a journal's volume and for full disks. Mounting one needs Linux and root."""

from __future__ import annotations

import errno
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from weir_kit import Failure

BLOCK_BYTES = 4096


@contextmanager
def mounted(folder: Path, size_bytes: int) -> Iterator[None]:
    """Mounts an empty ext4 file system. All programs that use it must end within the block."""
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(prefix="weir-") as image:
        image.truncate(size_bytes)
        # No space is reserved for root, and the image stays sparse.
        _run("mkfs.ext4", "-q", "-F", "-m", "0", "-b", str(BLOCK_BYTES), "-E", "lazy_journal_init", image.name)
        _run("mount", "-o", "loop,noinit_itable", image.name, folder)
        try:
            yield
        finally:
            _run("umount", folder)


def fill(file: Path, free_bytes: int) -> None:
    """Takes all space of the file's disk, except for `free_bytes`. It allocates the space without writing to it."""
    with file.open("wb") as filler:
        step_bytes = 64 << 20
        while step_bytes >= BLOCK_BYTES:
            try:
                os.posix_fallocate(filler.fileno(), filler.seek(0, os.SEEK_END), step_bytes)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step_bytes //= 2
        filler.truncate(filler.seek(0, os.SEEK_END) - free_bytes)
        os.fsync(filler.fileno())


def _run(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} ended with {done.returncode}: {done.stderr}")
