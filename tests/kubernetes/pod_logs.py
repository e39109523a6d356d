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


def panics() -> list[str]:
    return [f"{log} has a panic" for log in FOLDER.iterdir() if b"panicked" in log.read_bytes()]
