"""Creates a reply's stream, and decides which request writes it."""

import asyncio
import contextlib

import httpx

from .._client import AsyncWeir
from .._errors import WeirError
from .._streams import CreateOptions
from .._tasks import start_task
from .._writer import AsyncWriter
from ._fields import Chunk
from ._options import RespondOptions
from ._reply import BEGINNING

# Leaves time to respond within a second.
DEADLINE_SECONDS = 0.9
# Under that deadline, the next node is asked too after so long.
NEXT_NODE_SECONDS = 0.3
MAX_ATTEMPTS = 3


async def claim(weir: AsyncWeir, first: Chunk, options: RespondOptions) -> AsyncWriter | None:
    """
    Raises if another request has begun the reply. A repeated create could not tell, but a repeated append can. Returns nothing
    if a stop came first.
    """
    name = options["name"]
    try:
        writer = await (open_at_any_node(weir, options) if options.get("on_unstored") else open_writer(weir, options))
        writer.append(first)
        await writer.flush()
    except WeirError as cause:
        if cause.type not in ("offset-mismatch", "stream-closed", "stream-exists"):
            raise
        stream = await weir.head(name) if cause.type == "stream-closed" else None
        if stream and stream.offset == BEGINNING:
            return None
        conflict = httpx.Response(httpx.codes.CONFLICT)
        raise WeirError(f"{name} is taken: each reply needs a new name", "stream-exists", conflict) from cause
    return writer


async def claim_quickly(weir: AsyncWeir, first: Chunk, options: RespondOptions) -> AsyncWriter | None:
    """Like `claim`, but raises `unavailable` within a second."""
    claimed = start_task(claim(weir, first, options), weir)
    await asyncio.wait([claimed], timeout=DEADLINE_SECONDS)
    if claimed.done():
        return claimed.result()
    start_task(withdraw_later(weir, options["name"], claimed), weir)
    raise WeirError(f"{options['name']} is not stored: Weir has not begun it within a second", "unavailable")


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


async def open_at_any_node(weir: AsyncWeir, options: RespondOptions) -> AsyncWriter:
    """Does not wait for the timeout of a silent node. The earlier attempts go on, as the cluster may only be slow."""
    nodes = weir._connection.nodes
    attempts: set[asyncio.Task[AsyncWriter]] = set()
    try:
        while True:
            node = nodes.current
            attempts.add(start_task(open_writer(weir, options)))
            patience = NEXT_NODE_SECONDS if len(attempts) < MAX_ATTEMPTS else None
            done, _ = await asyncio.wait(attempts, timeout=patience, return_when=asyncio.FIRST_COMPLETED)
            if done:
                return done.pop().result()
            nodes.leave(node)
    finally:
        # A second writer is released when it is dropped.
        for attempt in attempts:
            attempt.cancel()
