"""Keeps the logs of all containers in logs/pods, as a kubelet deletes them with their pod."""

import contextlib
import time
from pathlib import Path
from threading import Thread

FOLDER = Path("logs/pods")


def keep() -> None:
    def link() -> None:
        while True:
            with contextlib.suppress(FileNotFoundError):
                for log in Path().glob("machine?/log/pods/*/*/*.log"):
                    with contextlib.suppress(FileExistsError):
                        (FOLDER / "_".join(log.parts[-3:])).hardlink_to(log)
            time.sleep(1)

    FOLDER.mkdir(exist_ok=True)
    Thread(target=link, daemon=True).start()


def crashes() -> list[str]:
    """Also those of pods that have been replaced, whose exit codes are gone."""
    found = []
    for log in FOLDER.iterdir():
        is_deleted, text = log.stat().st_nlink == 1, log.read_bytes()
        if b"panicked" in text:
            found.append(f"{log} has a panic")
        elif is_deleted and b'"message":"serving"' in text and b'"message":"ended"' not in text:
            found.append(f"{log} has no graceful shutdown")
    return found
