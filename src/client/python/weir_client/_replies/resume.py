"""Gives a page the events of a reply that it lacks."""

import asyncio
import contextlib
import time
from functools import partial

from .._connection import Connection
from .._errors import WeirError
from .._streams import StreamInfo, head
from .backend import Backend
from .events import UNSTORED, EventView, parse_event_id
from .options import ResumeReplyOptions
from .relay import Relay
from .response import Response, body_of, no_content
from .stored import follow_reply, read_stored

BAD_EVENT_ID = b"Last-Event-ID is not the id of an event of a reply.\n"

# A reload may overtake its question, whose route is still working before `begin`. This is less than a page waits for a response.
BEGIN_WAIT_SECONDS = 10
MIN_POLL_SECONDS = 0.05
MAX_POLL_SECONDS = 1
# A request counts against the wait for at most this long, as an outage delays the reply's create too.
MAX_COUNTED_SECONDS = 1


async def resume(backend: Backend, name: str | None, options: ResumeReplyOptions) -> Response:
    last_event_id = options.get("last_event_id")
    last = parse_event_id(last_event_id) if last_event_id else None
    if last_event_id and not last:
        return Response(status=400, headers={"content-type": "text/plain"}, body=body_of(BAD_EVENT_ID))
    if last and last.number is None:
        return no_content()
    if not name and not last:
        return no_content()
    connection = backend.connection
    stream = await await_stream(connection, name, 0 if last else BEGIN_WAIT_SECONDS) if name else None
    known = last or stream
    incarnation = known.incarnation if known else UNSTORED
    seen = last.number if last and last.number else 0
    new_view = partial(EventView, name or "", incarnation, options.get("end_event"), seen)
    # If the page's reply is gone or another has taken its place, the page gets only an end.
    own_name = name if stream and stream.incarnation == incarnation else None
    is_running = own_name and stream and not stream.closed
    if "end_event" in options and not is_running:
        # The response meets any error again, and reports it.
        with contextlib.suppress(WeirError):
            if new_view().is_empty(await read_stored(connection, own_name) if own_name else None):
                return no_content()
    follow = partial(follow_reply, connection, own_name, incarnation) if own_name else None
    page = Relay(new_view(), backend.resumable, options.get("on_error"), follow=follow)
    page.read_stored()
    return await page.response()


async def await_stream(connection: Connection, name: str, seconds: float) -> StreamInfo | None:
    """Returns nothing if the stream does not exist after so long."""
    seconds_left = seconds
    pause = MIN_POLL_SECONDS
    while True:
        asked_at = time.monotonic()
        stream = await head(connection, name)
        seconds_left -= min(time.monotonic() - asked_at, MAX_COUNTED_SECONDS)
        if stream or pause > seconds_left:
            return stream
        await asyncio.sleep(pause)
        seconds_left -= pause
        pause = min(2 * pause, MAX_POLL_SECONDS)
