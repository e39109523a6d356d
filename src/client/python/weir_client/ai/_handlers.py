"""The handlers of a page's three requests, and of the backend's shutdown."""

import asyncio
from functools import cache, partial
from typing import Unpack
from weakref import WeakSet

from .._client import AsyncWeir
from .._connection import check_options, log
from .._errors import WeirError
from .._replies.relay import Relay
from .._replies.response import Response, no_content, ticket
from .._replies.stop import close_if_exists, leave_stop_mark
from .._streams import StreamInfo
from .._tasks import share, start_task, tasks_of
from ._options import ReplyMode, RespondOptions, ResumeOptions, check_mode
from ._rebuild import chunks_for_version_6, chunks_of
from ._reply import check_client, follow_reply, is_stop_mark, until_closed
from ._turn import Turn, report_end, start_work

REBUILDS = {6: chunks_for_version_6, 7: chunks_of}

_relaying_clients: WeakSet[AsyncWeir] = WeakSet()


async def respond(weir: AsyncWeir, **options: Unpack[RespondOptions]) -> Response:
    """
    Handles `POST api`: begins a reply, and relays it or tells the page where to read it. A stored reply goes on without the
    page, even if this call is cancelled.
    """
    check_client(weir)
    check_options(options, RespondOptions)
    check_mode(options)
    if not isinstance(options.get("name"), str) or not callable(options.get("generate")):
        raise TypeError("respond needs a name and a generate function that returns the chunks")
    if "messages" not in options:
        warn_once("pass messages to respond, or a tool approval or a client-side tool starts a second message")
    if options.get("mode") == "relay":
        _relaying_clients.add(weir)
    begun = start_task(Turn(weir, options).begin(), weir)
    try:
        # Unlike awaiting the task, this does not pass a cancellation on.
        await asyncio.wait([begun])
    except asyncio.CancelledError:
        start_work(weir, partial(discard, begun), options)
        raise
    if begun.cancelled():
        raise WeirError(f"{options['name']} has not begun: the client is disconnected", "unavailable")
    return begun.result()


@cache
def warn_once(warning: str) -> None:
    log.warning(warning)


async def discard(begun: asyncio.Task[Response]) -> None:
    """Ends a response that no page will read."""
    response = await begun
    await response.body.aclose()


async def resume(weir: AsyncWeir, name: str | None, **options: Unpack[ResumeOptions]) -> Response:
    """Handles `GET api/ID/stream`: gives the page a reply from its beginning, or tells it that there is none."""
    check_client(weir)
    check_options(options, ResumeOptions)
    check_mode(options)
    rebuild = REBUILDS.get(options.get("sdk_version", 6))
    if not rebuild:
        raise ValueError("sdk_version must be 6 or 7")
    if not name or not (stream := await weir.head(name)) or is_stop_mark(stream):
        return no_content()
    work = start_work(weir, partial(report_when_closed, weir, name, stream, options), options)
    if stream.closed:
        await asyncio.wait([work])
        if not options.get("replay_ended", True):
            return no_content()
    if options.get("mode") != "relay":
        return await ticket(weir, name, ended=stream.closed and "replay_ended" not in options)
    return await Relay(weir, follow_reply(weir, name), work, options, rebuild).response()


async def report_when_closed(weir: AsyncWeir, name: str, stream: StreamInfo, options: ResumeOptions) -> None:
    if options.get("on_end") and not stream.closed:
        # The wait outlasts its page, so each reload would add a live read.
        await share((weir, name, stream.incarnation), partial(until_closed, weir, name), weir)
    await report_end(weir, name, stream.incarnation, options)


async def stop(weir: AsyncWeir, name: str | None, *, mode: ReplyMode | None = None) -> Response:
    """
    Handles `DELETE api/ID/stream`: ends a reply in all tabs, and cancels its model on whichever backend it runs. In relay mode
    that also holds for a reply that has not begun, so that its name starts no model for some minutes.
    """
    check_client(weir)
    if mode is not None:
        check_mode({"mode": mode})
    elif weir in _relaying_clients:
        warn_once('stop needs mode="relay" too; otherwise it cannot stop a reply that has not begun')
    if not name:
        return no_content()
    existed = await close_if_exists(weir, name)
    # A `WeirChatTransport` repeats a stop that may have come before the reply. A stock page does not.
    if not existed and mode == "relay":
        await leave_stop_mark(weir, name)
    return no_content()


async def drain(weir: AsyncWeir) -> None:
    """
    Waits until the client's replies have ended, and `on_end` has returned for each. Call it before `disconnect`, which
    interrupts them. Cancelling it, as with `asyncio.timeout`, ends only the wait.
    """
    check_client(weir)
    while tasks := tasks_of(weir):
        await asyncio.wait(tasks)
