"""Gunicorn reads this file from its working directory."""

import sys
from typing import Any

threads = 32
graceful_timeout = 60
timeout = 60


def worker_exit(server: Any, worker: Any) -> None:
    # Gunicorn may also call this in its master process, which has loaded no views.
    if views := sys.modules.get("project.blocking_views"):
        views.weir.replies.drain(timeout=25)
