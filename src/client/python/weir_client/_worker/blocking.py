"""Waits for a worker of the blocking client, and stops it gracefully after Ctrl-C or SIGTERM."""

import contextlib
import signal
import threading
from collections.abc import Iterator

from .._runner import Runner
from .api import Workers
from .worker import Worker

# What a shell reports for a process that SIGTERM has ended.
TERMINATED = 128 + signal.SIGTERM


def work(runner: Runner, workers: Workers, worker: Worker, until_idle: bool) -> None:
    # A job that was to handle all messages has not succeeded.
    with stopping_at_sigterm(worker, TERMINATED if until_idle else 0):
        try:
            runner.run(lambda: workers.work(worker))
        except BaseException:
            worker.stop()
            try:
                if runner.is_running():
                    runner.run(lambda: workers.wait_for(worker))
            finally:
                # After a second Ctrl-C.
                workers.abandon(worker)
            raise


@contextlib.contextmanager
def stopping_at_sigterm(worker: Worker, exit_code: int) -> Iterator[None]:
    """The signal still ends the program, but by `SystemExit` at the end of the block. The application's own handler goes first."""
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
        return
    is_terminated = False

    def stop(*_: object) -> None:
        nonlocal is_terminated
        is_terminated = True
        worker.stop()

    signal.signal(signal.SIGTERM, stop)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    if is_terminated:
        raise SystemExit(exit_code)
