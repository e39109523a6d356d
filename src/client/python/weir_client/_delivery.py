"""Makes one attempt to deliver items, and decides what becomes of each."""

import contextlib
import copy
import time
from collections.abc import Callable, Mapping

import httpx

from . import _bulk as bulk
from ._connection import NOT_SENT, Call, Connection, Progress, describe, log, refused, unanswered
from ._errors import WeirError, is_problem
from ._items import Item
from ._pool import Response, as_httpx, retire_connection
from ._repeat import is_worth_repeating

# After so many bulk requests in a row that Weir has not answered, the route counts as missing.
MAX_ROUTE_FAILURES = 2
# After so many bulk requests without any result, an item goes alone. A proxy that buffers responses may be holding its
# result back behind that of another item, whose group is unavailable. One such request may only mean a lost node,
# after which single requests would be too slow for many writers.
MAX_FRUITLESS_REQUESTS = 2
# The pause between two probes of a missing route doubles from the first value to the second.
MIN_PROBE_SECONDS = 0.25
MAX_PROBE_SECONDS = 30


class Route:
    """Whether bulk requests reach one node. A proxy may do anything with them."""

    def __init__(self) -> None:
        self.works = True
        self._failures = 0
        self._probe_at = 0.0
        self._probe_seconds = MIN_PROBE_SECONDS

    def note_success(self) -> None:
        self.works = True
        self._failures = 0
        self._probe_seconds = MIN_PROBE_SECONDS
        self._probe_at = min(self._probe_at, time.monotonic() + MIN_PROBE_SECONDS)

    def note_failure(self, error: WeirError, is_certain: bool) -> None:
        self._failures += 1
        if self.works and (is_certain or self._failures >= MAX_ROUTE_FAILURES):
            log.info("falling back to single appends: %s", error)
            self.works = False

    def begin_probe(self) -> bool:
        """Returns whether one is due."""
        if self.works or time.monotonic() < self._probe_at:
            return False
        self._probe_at = time.monotonic() + self._probe_seconds
        self._probe_seconds = min(2 * self._probe_seconds, MAX_PROBE_SECONDS)
        return True


class Delivery:
    """Each item ends up with its outbox, or with `repeat`, which also gets the pause and whether it must go alone."""

    def __init__(self, connection: Connection, repeat: Callable[[Item, float, bool], None]) -> None:
        self.routes = {node: Route() for node in connection.nodes.urls}
        self._connection = connection
        self._repeat = repeat

    async def send_single(self, node: str, item: Item) -> bool:
        """Returns whether it has succeeded."""
        try:
            response = await self._connection.attempt(node, item.outbox.producer.as_call(item), self._progress(item))
        except WeirError as error:
            self._repeat_or_reject(node, item, error)
            return False
        self._accept(node, item, response.status_code, response.headers)
        return True

    async def send_bulk(self, node: str, items: list[Item], call: Call) -> None:
        """All items have the same token."""
        timeouts = max((item.progress.timeouts for item in items if item.progress), default=0)
        request = Progress(items[0].outbox.connection.credential(), timeouts=timeouts)
        pending = dict(enumerate(items))
        try:
            response = await self._open(node, call, request)
        except WeirError as error:
            self._fail_request(node, items, error, request)
            return
        self.routes[node].note_success()
        try:
            async with contextlib.aclosing(response):
                await self._read_results(node, response, pending, request)
        except httpx.RequestError as cause:
            request.note(cause, is_write=True)
            broken = unanswered(describe(node, call), cause, request)
            broken.__cause__ = cause
            for item in pending.values():
                if len(pending) == len(items):
                    item.fruitless_requests += 1
                self._repeat_or_reject(node, item, self._share(broken, request, item))

    async def probe(self, node: str, item: Item) -> None:
        """Tries the route with a check of the item's stream, so that no message has to wait for the outcome."""
        [(_, call)] = bulk.pack([Item(item.outbox, "check", item.began)])
        request = Progress(item.outbox.connection.credential())
        with contextlib.suppress(WeirError, httpx.RequestError):
            async with contextlib.aclosing(await self._open(node, call, request)) as response:
                async for _ in response.aiter_bytes():
                    pass
            self.routes[node].note_success()

    async def _open(self, node: str, call: Call, request: Progress) -> Response:
        response = await self._connection.attempt(node, call, request)
        if not bulk.has_results(response):
            await response.aclose()
            request.is_outcome_unknown = True
            raise WeirError(f"{describe(node, call)}: the response did not come from Weir", response=as_httpx(response))
        return response

    async def _read_results(self, node: str, response: Response, pending: dict[int, Item], request: Progress) -> None:
        """Removes each item from `pending` as its result arrives."""
        rest = b""
        async for chunk in response.aiter_bytes():
            lines, _, rest = (rest + chunk).rpartition(b"\n")
            for result in bulk.parse_results(lines):
                item = pending.pop(result["item"], None)
                if item is None:
                    raise httpx.DecodingError("the response has a result for an unknown item")
                if 200 <= result["status"] < 300:
                    self._accept(node, item, result["status"], result["headers"])
                    continue
                if result["status"] == httpx.codes.SERVICE_UNAVAILABLE:
                    # Weir closes the connection after a single request's 503, so that a load balancer chooses again.
                    retire_connection(response)
                self._fail_item(node, item, bulk.error_response(result), request)
        if pending:
            raise httpx.ReadError("the response has ended without the item's result")

    def _accept(self, node: str, item: Item, status: int, headers: Mapping[str, str]) -> None:
        self._connection.nodes.note_served(node, item.outbox.detour)
        item.outbox.accept(item, status, headers)

    def _fail_item(self, node: str, item: Item, response: httpx.Response, request: Progress) -> None:
        progress = self._progress(item)
        progress.secret = request.secret
        progress.sent_at = request.sent_at
        what = describe(node, item.outbox.producer.as_call(item))
        self._repeat_or_reject(node, item, refused(what, response, item.kind != "check", progress))

    def _fail_request(self, node: str, items: list[Item], error: WeirError, request: Progress) -> None:
        """If the route may be to blame, no writer fails of that: a single request has the last word."""
        if would_fail_alone(error):
            for item in items:
                self._repeat_or_reject(node, item, self._share(error, request, item))
            return
        is_refusal = bool(error.status) and not is_worth_repeating(error.status, error.type)
        # A token that has expired is no reason to leave the route.
        needs_login = error.status == 401 and is_problem(error.headers)
        is_missing = is_refusal and not needs_login
        self.routes[node].note_failure(error, is_certain=is_missing)
        for item in items:
            item.fruitless_requests += 1
            own_error = self._share(error, request, item)
            pause = None if is_missing else self._connection.pause_after(node, own_error, self._progress(item))
            self._repeat(item, pause or 0, pause is None or item.fruitless_requests >= MAX_FRUITLESS_REQUESTS)

    def _share(self, error: WeirError, request: Progress, item: Item) -> WeirError:
        """Counts the failure of a whole request as that of one item, and returns the item's own error."""
        progress = self._progress(item)
        progress.secret = request.secret
        progress.sent_at = request.sent_at
        progress.timeouts += isinstance(error.__cause__, httpx.TimeoutException)
        progress.is_outcome_unknown |= request.is_outcome_unknown and item.kind != "check"
        own = copy.copy(error)
        own.__cause__ = error.__cause__
        own.is_outcome_unknown = progress.is_outcome_unknown
        if not own.status and own.is_outcome_unknown:
            own.type = "outcome-unknown"
        return own

    def _repeat_or_reject(self, node: str, item: Item, error: WeirError) -> None:
        pause = self._connection.pause_after(node, error, self._progress(item))
        if pause is None:
            item.outbox.reject(item, error)
        else:
            self._repeat(item, pause, item.fruitless_requests >= MAX_FRUITLESS_REQUESTS)

    def _progress(self, item: Item) -> Progress:
        if item.progress is None:
            deadline = item.began + self._connection.retry_for
            item.progress = Progress(item.outbox.connection.credential(), deadline, detour=item.outbox.detour)
        return item.progress


def would_fail_alone(error: WeirError) -> bool:
    """Whether the failure of a bulk request says nothing about the route: it never left, or Weir itself is busy."""
    if error.status:
        return is_problem(error.headers) and is_worth_repeating(error.status, error.type)
    return isinstance(error.__cause__, NOT_SENT) or not isinstance(error.__cause__, httpx.RequestError)
