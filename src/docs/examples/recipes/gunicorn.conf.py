"""Gunicorn reads this file from its working directory."""

import sys
from typing import Any

threads = 200
timeout = 60


def post_fork(server: Any, worker: Any) -> None:
    # How long the worker waits for open responses. The master process keeps its own 30 seconds.
    worker.cfg.set("graceful_timeout", 5)


def worker_exit(server: Any, worker: Any) -> None:
    # Gunicorn may also call this in its master process, which has loaded no views.
    if views := sys.modules.get("project.blocking_views"):
        views.weir.replies.drain(timeout=20)
        views.weir.disconnect()
