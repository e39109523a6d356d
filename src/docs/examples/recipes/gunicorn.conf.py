"""Gunicorn reads this file from its working directory."""

import os
import signal
import socket
import sys
from typing import Any

threads = 200
timeout = 60


def post_worker_init(worker: Any) -> None:
    # How long the worker waits for open responses. The master process keeps its own 30 seconds.
    worker.cfg.set("graceful_timeout", 5)

    def stop_listening(*arguments: Any) -> None:
        worker.handle_exit(*arguments)
        # A proxy sends a refused request to another backend. Gunicorn fails if a socket is closed, so it gets an unused one.
        with socket.create_server(("127.0.0.1", 0)) as unused:
            unused.setblocking(False)
            for listener in worker.sockets:
                os.dup2(unused.fileno(), listener.fileno())

    signal.signal(signal.SIGTERM, stop_listening)


def worker_exit(server: Any, worker: Any) -> None:
    # Gunicorn may also call this in its master process, which has loaded no views.
    if views := sys.modules.get("project.blocking_views"):
        views.weir.replies.drain(timeout=20)
        views.weir.disconnect()
