"""Creates a reply's stream, and decides which request writes it."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from weakref import WeakKeyDictionary

import httpx

from .._client import AsyncWeir
from .._errors import WeirError
from .._streams import CreateOptions
from .._tasks import start_task
from .._writer import AsyncWriter
from ..ai._fields import Chunk
from ..ai._options import RespondOptions
from ..ai._reply import BEGINNING, is_stop_mark

# Time is counted in ticks, so that it hardly passes while the event loop is blocked.
TICK_SECONDS = 0.1
# Leaves time to respond within a second.
SILENCE_TICKS = 9
# Weir may serve other requests while the reply's group has no leader.
DEADLINE_TICKS = 40
# The next node is asked too after so long.
NEXT_NODE_SECONDS = 0.3
MAX_ATTEMPTS = 3
# Only so many replies at a time ask further nodes. In a burst all are slow, and further creates would add to that.
MAX_HEDGED = 8

Opener = Callable[[AsyncWeir, RespondOptions], Awaitable[AsyncWriter]]

# For each client, the names whose create is repeated at another node.
_hedged: WeakKeyDictionary[AsyncWeir, set[str]] = WeakKeyDictionary()


async def claim(
    weir: AsyncWeir, first: Chunk, options: RespondOptions, opener: Opener | None = None
) -> AsyncWriter | None:
    """
    Raises if another request has begun the reply. A repeated create could not tell, but a repeated append can. Returns nothing
    if a stop came first.
    """
    name = options["name"]
    try:
        writer = await (opener or open_writer)(weir, options)
        writer.append(first)
        await writer.flush()
    except WeirError as cause:
        if cause.type not in ("offset-mismatch", "stream-closed", "stream-exists"):
            raise
        stream = None if cause.type == "offset-mismatch" else await weir.head(name)
        if stream and stream.offset == BEGINNING and (cause.type == "stream-closed" or is_stop_mark(stream)):
            return None
        conflict = httpx.Response(httpx.codes.CONFLICT)
        raise WeirError(f"{name} is taken: each reply needs a new name", "stream-exists", conflict) from cause
    return writer


async def claim_quickly(weir: AsyncWeir, first: Chunk, options: RespondOptions) -> AsyncWriter | None:
    """Like `claim`, but raises `unavailable` once Weir is silent."""
    given_up = asyncio.Event()
    claimed = start_task(claim(weir, first, options, partial(open_at_any_node, given_up=given_up)), weir)
    try:
        await wait_while_served(weir, claimed)
    finally:
        given_up.set()
        _hedged.get(weir, set()).discard(options["name"])
    if claimed.done():
        return claimed.result()
    start_task(withdraw_later(weir, options["name"], claimed), weir)
    raise WeirError(f"{options['name']} is not stored: Weir did not create the stream in time", "unavailable")


async def wait_while_served(weir: AsyncWeir, task: asyncio.Task[object]) -> None:
    """Waits for a task while Weir serves any request of this client."""
    nodes = weir._connection.nodes
    silent_ticks = 0
    for _ in range(DEADLINE_TICKS):
        served_count = nodes.served_count
        await asyncio.wait([task], timeout=TICK_SECONDS)
        silent_ticks = silent_ticks + 1 if nodes.served_count == served_count else 0
        if task.done() or silent_ticks >= SILENCE_TICKS:
            return


async def withdraw_later(weir: AsyncWeir, name: str, claimed: asyncio.Task[AsyncWriter | None]) -> None:
    """Cancelling would not undo a create that is on its way, and only the claim shows that the stream is no other request's."""
    with contextlib.suppress(WeirError):
        if writer := await claimed:
            await withdraw(weir, name, writer)


async def withdraw(weir: AsyncWeir, name: str, writer: AsyncWriter) -> None:
    """Frees the name of a reply that will not be written. If that fails, the writer timeout ends the reply."""
    with contextlib.suppress(WeirError):
        await writer.release()
    with contextlib.suppress(WeirError):
        await weir.delete(name, incarnation=writer.position.incarnation)


async def open_writer(weir: AsyncWeir, options: RespondOptions) -> AsyncWriter:
    create: CreateOptions = {
        "ttl_seconds": options.get("ttl_seconds", 86_400),
        "writer_timeout_seconds": options.get("writer_timeout_seconds", 20),
    }
    return await weir.writer(options["name"], create=create, expected_offset="-1")


async def open_at_any_node(weir: AsyncWeir, options: RespondOptions, given_up: asyncio.Event) -> AsyncWriter:
    """Does not wait for the timeout of a silent node. The earlier attempts go on, as the cluster may only be slow."""
    nodes = weir._connection.nodes
    hedged = _hedged.setdefault(weir, set())
    node = nodes.current
    attempts = {start_task(open_writer(weir, options))}
    try:
        while len(attempts) < MAX_ATTEMPTS:
            done, _ = await asyncio.wait(attempts, timeout=NEXT_NODE_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            if done or given_up.is_set():
                break
            if options["name"] in hedged or len(hedged) < MAX_HEDGED:
                hedged.add(options["name"])
                nodes.leave(node)
                node = nodes.current
                attempts.add(start_task(open_writer(weir, options)))
        done, _ = await asyncio.wait(attempts, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        # A second writer is released when it is dropped.
        for attempt in attempts:
            attempt.cancel()
