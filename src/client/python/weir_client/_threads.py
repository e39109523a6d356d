"""The thread, the event loop and the events that a `Runner` is made of, with and without gevent."""

import asyncio
import os
import socket
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from importlib import import_module
from typing import Any, NamedTuple, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")

Loop = asyncio.AbstractEventLoop

# How long a signal may wait for its handler.
SIGNAL_SECONDS = 0.5
FOREVER_SECONDS = 1e9

# By process id, as a forked process lacks its parent's threads.
_idle_threads: dict[int, list["HubThread"]] = {}


def call_soon(loop: Loop, callback: Callable[[], object]) -> bool:
    """Schedules a callback from any thread. Returns false if the loop is closed."""
    try:
        loop.call_soon_threadsafe(callback)
    except RuntimeError:
        return False
    return True


def running_loop() -> Loop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def choose_threads() -> "Threads":
    monkey = sys.modules.get("gevent.monkey")
    return GeventThreads() if monkey and monkey.is_module_patched("threading") else Threads()


class Latch(NamedTuple):
    """One thread waits until another has opened it, once."""

    open: Callable[[], object]
    wait: Callable[[], object]


class Threads:
    def start(self, run: Callable[[Loop], None]) -> tuple[Loop, Callable[[], object]]:
        """Calls `run` with a new loop in a daemon thread. Returns the loop, and a function that waits for the thread."""
        # The application's policy may choose a loop that lacks features, as uvloop lacks `happy_eyeballs_delay`.
        if sys.platform == "win32":
            loop = asyncio.ProactorEventLoop()
        else:
            loop = asyncio.SelectorEventLoop()
        loop.set_default_executor(LastingExecutor())
        thread = threading.Thread(target=run, args=[loop], name="weir-client", daemon=True)
        thread.start()
        return loop, thread.join

    def new_event(self) -> threading.Event:
        """An event that the calling thread waits for, and that another thread sets."""
        return threading.Event()

    def new_latch(self) -> Latch:
        """Unlike setting an event, opening it cannot block while a signal handler interrupts the waiting thread."""
        lock = threading.Lock()
        lock.acquire()

        def wait() -> bool:
            # Only the main thread runs signal handlers, and it is not interrupted if the kernel has chosen another thread.
            timeout = SIGNAL_SECONDS if threading.current_thread() is threading.main_thread() else -1
            while not lock.acquire(timeout=timeout):
                pass
            return True

        return Latch(lock.release, wait)


class LastingExecutor(ThreadPoolExecutor):
    """
    Gives each function a daemon thread. Python's own executors take no more work after the main thread's end, and hold up the exit
    for as long as a function blocks.
    """

    def submit(self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future: Future[T] = Future()

        def run() -> None:
            if not future.set_running_or_notify_cancel():
                return
            try:
                future.set_result(work(*args, **kwargs))
            except BaseException as error:  # noqa: BLE001 (the future raises it)
                future.set_exception(error)

        try:
            threading.Thread(target=run, name="weir-client-call", daemon=True).start()
        except RuntimeError:
            # Some versions of Python start no thread in an exit handler.
            run()
        return future


class GeventThreads(Threads):
    """
    gevent turns threads into greenlets. An event loop in a greenlet counts as running in all the others, where Django then
    refuses queries, and no second loop can start. So the loop gets a thread of the operating system.
    """

    def start(self, run: Callable[[Loop], None]) -> tuple[Loop, Callable[[], object]]:
        gevent = import_module("gevent")
        application = gevent.get_hub()
        loops: list[Loop] = []
        started = HubEvent()
        ended = HubEvent()

        def run_with_hub() -> None:
            try:
                # Its selector belongs to the thread that creates it.
                loops.append(HubLoop(application))
                started.set()
                run(loops[0])
            except Exception:  # noqa: BLE001 (it must be printed before the program exits)
                sys.excepthook(*sys.exc_info())
            finally:
                started.set()

        HubThread.take().run(run_with_hub, ended)
        started.wait()
        if not loops:
            raise RuntimeError("the client's event loop could not be created")
        return loops[0], ended.wait

    def new_event(self) -> threading.Event:
        return HubEvent()

    def new_latch(self) -> Latch:
        event = HubEvent()
        return Latch(event.set, event.wait)


class HubThread:
    """
    A thread of the operating system that waits for further work instead of ending. At a thread's very end, which nobody can wait
    for, greenlet takes a global lock. A process that is forked just then, as after a `disconnect`, hangs when it exits.
    """

    def __init__(self) -> None:
        original = import_module("gevent.monkey").get_original
        # Its wait blocks the hub too. Python crashes if it exits while this thread still switches between greenlets.
        self._work = original("queue", "SimpleQueue")()
        original("_thread", "start_new_thread")(self._serve, ())

    @staticmethod
    def take() -> "HubThread":
        try:
            return _idle_threads[os.getpid()].pop()
        except LookupError:
            return HubThread()

    def run(self, work: Callable[[], None], ended: threading.Event) -> None:
        self._work.put((work, ended))

    def _serve(self) -> None:
        while True:
            work, ended = self._work.get()
            try:
                work()
                # Python's exit never frees what a waiting thread refers to.
                del work
                _idle_threads.setdefault(os.getpid(), []).append(self)
            finally:
                ended.set()


class HubEvent(threading.Event):
    """
    Wakes greenlets through their own hub, which is gevent's scheduler of one thread. Its base class is gevent's only if the program
    was patched before this module's import, which `gunicorn --preload` does not do.
    """

    def __init__(self) -> None:
        super().__init__()
        self._hub = import_module("gevent").get_hub()
        self._event = import_module("gevent.event").Event()

    def is_set(self) -> bool:
        return bool(self._event.is_set())

    def set(self) -> None:
        self._hub.loop.run_callback_threadsafe(self._event.set)

    def clear(self) -> None:
        self._event.clear()

    def wait(self, timeout: float | None = None) -> bool:
        # A hub without any timer takes the wait for a deadlock.
        return bool(self._event.wait(FOREVER_SECONDS if timeout is None else timeout))


class HubLoop(asyncio.SelectorEventLoop):
    """Runs the application's functions in greenlets of the application's thread, to which their sockets belong."""

    def __init__(self, application: Any) -> None:
        super().__init__(import_module("gevent.selectors").GeventSelector())
        self._gevent = import_module("gevent")
        self._application = application

    def run_in_executor(self, executor: object, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        future: asyncio.Future[T] = self.create_future()

        def settle(setter: Callable[[Any], None], value: object) -> None:
            call_soon(self, lambda: None if future.done() else setter(value))

        def run() -> None:
            try:
                settle(future.set_result, func(*args))
            except Exception as error:  # noqa: BLE001 (the future raises it)
                settle(future.set_exception, error)
            except BaseException as error:  # noqa: BLE001 (gevent's Timeout is one, and the caller would wait for ever)
                settle(future.set_exception, RuntimeError(f"the function has raised {error!r}"))

        # A new connection must not wait for the application, which may be blocked.
        hub = self._gevent.get_hub() if func is socket.getaddrinfo else self._application
        hub.loop.run_callback_threadsafe(self._gevent.spawn, run)
        return future
