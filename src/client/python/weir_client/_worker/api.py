"""Starts the workers of one client, and stops them when it disconnects."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from http import HTTPStatus

from .._connection import Connection, checked, log
from .._errors import WeirError
from .._runner import background_loop
from .._webhooks import Webhooks, require_cryptography
from .options import Handler, Job, ReceiverOptions, WorkOptions
from .subscription import Subscription
from .worker import Worker

AsyncWebhookReceiver = Callable[[bytes, Mapping[str, str]], Awaitable[int]]
"""Takes the raw body and the headers of a request, and returns the status of its response."""
WebhookReceiver = Callable[[bytes, Mapping[str, str]], int]
"""The same for the blocking client."""


def receiver_job(
    name: str,
    pattern: str,
    handler: Handler,
    url: str,
    options: ReceiverOptions,
    loop: asyncio.AbstractEventLoop | None,
) -> Job:
    options = checked(options, ReceiverOptions)
    if not url:
        raise TypeError("a receiver needs the url at which Weir reaches it")
    require_cryptography()
    webhook = {"url": url, "headers": dict(options["headers"])} if "headers" in options else {"url": url}
    return Job(name, pattern, handler, options, loop, webhook)


class Workers:
    def __init__(self, connection: Connection, webhooks: Webhooks) -> None:
        self._connection = connection
        self._webhooks = webhooks
        # Each with its end, which any loop can wait for.
        self._running: dict[Worker, Future[None]] = {}
        self._is_disconnected = False

    def prepare(
        self, name: str, pattern: str, handler: Handler, options: WorkOptions, loop: asyncio.AbstractEventLoop | None
    ) -> Worker:
        options = checked(options, WorkOptions)
        if "stop" in options and not hasattr(options["stop"], "is_set"):
            raise TypeError("stop must be an Event")
        job = Job(name, pattern, handler, options, loop)
        return Worker(self._connection, job, "idle" if options.get("until_idle") else "stopped", options.get("stop"))

    async def work(self, worker: Worker) -> None:
        """A cancellation stops the worker, and is raised when that has ended."""
        ended = asyncio.wrap_future(self._start(worker))
        try:
            await asyncio.wait([ended])
        except asyncio.CancelledError:
            worker.stop()
            # anyio cancels a task again at each turn of the loop.
            while not ended.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([ended])
            raise
        ended.result()

    async def subscribe(self, job: Job) -> None:
        await Subscription(self._connection, job).create()

    async def receive(self, job: Job, body: bytes, headers: Mapping[str, str]) -> int:
        if self._is_disconnected:
            return HTTPStatus.SERVICE_UNAVAILABLE.value
        try:
            await self._webhooks.verify(body, headers, job.name, job.root)
        except WeirError as error:
            if error.type == "invalid-webhook":
                return error.status
            raise
        # One worker takes all that is ready. If it is just ending, Weir calls again.
        running = next((end for worker, end in self._running.copy().items() if worker.job is job), None)
        if not running:
            running = self._start(Worker(self._connection, job, "none-ready"))
            running.add_done_callback(lambda end: log_failure(job, end))
        # A serverless host would freeze the work at the response. Weir shows an error status to operators.
        await wait_for_ends([running], job.lease_seconds / 3)
        if running.done():
            running.result()
        return HTTPStatus.ACCEPTED.value

    async def wait_for(self, worker: Worker) -> None:
        """Ignores its error."""
        if running := self._running.get(worker):
            await wait_for_ends([running])

    def abandon(self, worker: Worker) -> None:
        """Ends a worker without waiting for its handlers."""
        if running := self._running.get(worker):
            running.cancel()

    async def stop_all(self) -> None:
        self._is_disconnected = True
        running = self._running.copy()
        for worker in running:
            worker.stop()
        if running:
            await wait_for_ends(list(running.values()))

    def _start(self, worker: Worker) -> Future[None]:
        if self._is_disconnected:
            worker.stop()
        running = worker.job.context.copy().run(asyncio.run_coroutine_threadsafe, worker.run(), background_loop())
        self._running[worker] = running
        running.add_done_callback(lambda _: self._running.pop(worker))
        return running


async def wait_for_ends(ends: list[Future[None]], seconds: float | None = None) -> None:
    """Neither a timeout nor a cancellation ends the workers, and their errors are left to others."""
    waits = [asyncio.wrap_future(end) for end in ends]
    for wait in waits:
        wait.add_done_callback(lambda wait: wait.cancelled() or wait.exception())
    await asyncio.wait(waits, timeout=seconds)


def log_failure(job: Job, end: Future[None]) -> None:
    if not end.cancelled() and (error := end.exception()):
        log.error("the receiver %s has failed", job.name, exc_info=error)
