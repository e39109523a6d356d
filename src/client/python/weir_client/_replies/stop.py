"""Stops a reply, even one whose stream does not exist yet."""

import asyncio
import contextlib
import math

from .._connection import Connection
from .._errors import MISSING, WeirError, is_problem, is_transient
from .._streams import CreateOptions, append, delete, head, incarnation_of, put, require_acknowledgement
from .backend import Backend
from .stored import STOP_MARK_TYPE

MARK_POLL_SECONDS = 1
MIN_MARK_SECONDS = 300
MAX_MARK_SECONDS = 86_400


async def stop(backend: Backend, name: str) -> None:
    connection = backend.connection
    own = [draft for draft in backend.drafts.copy() if draft.name == name]
    # A model in this process must not start another tool while Weir is being told. But a draft closes its stream with its
    # own credentials, so a caller who may have others needs Weir's consent first.
    for draft in own:
        if connection.has_one_identity or draft.is_unstored:
            draft.stop()
    if any(draft.is_unstored for draft in own):
        return
    existed = await close_if_exists(connection, name)
    if not existed:
        await leave_stop_mark(connection, name)
    for draft in own:
        draft.stop()


async def until_marked(connection: Connection, name: str) -> None:
    """Returns when another process has stopped an unstored reply: it leaves a mark, or closes the stream of a late claim."""
    while True:
        await asyncio.sleep(MARK_POLL_SECONDS)
        with contextlib.suppress(WeirError):
            stream = await head(connection, name)
            if stream and stream.abandoned:
                # A create has come too late for its claim. Its stream is in the way of a mark.
                await delete(connection, name, {"incarnation": stream.incarnation, "expected_offset": "-1"})
            elif stream and stream.closed:
                return


async def leave_stop_mark(connection: Connection, name: str) -> None:
    """Takes the place of a missing stream. The mark outlasts the retries of the reply's create."""
    ttl_seconds = math.ceil(min(MIN_MARK_SECONDS + connection.retry_for, MAX_MARK_SECONDS))
    try:
        mark = CreateOptions(content_type=STOP_MARK_TYPE, closed=True, ttl_seconds=ttl_seconds)
        require_acknowledgement(await put(connection, name, mark))
    except WeirError as error:
        if is_transient(error) or not is_problem(error.headers):
            raise
        # The reply's create came first, or the token or a quota allows no mark.
        await close_if_exists(connection, name)


async def close_if_exists(connection: Connection, name: str) -> bool:
    """Returns whether there was a stream. A close can be repeated only with an incarnation, so a missing stream gets none."""
    incarnation = None
    try:
        incarnation = await incarnation_of(connection, name)
        await append(
            connection, name, [], {"incarnation": incarnation, "close": True} if incarnation else {"close": True}
        )
    except WeirError as error:
        if error.type not in MISSING and error.type != "incarnation-mismatch":
            raise
        return incarnation is not None
    return True
