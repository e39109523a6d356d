"""The handlers of a page's three requests, and of the backend's shutdown."""

import asyncio
from functools import partial
from typing import Unpack

from .._client import AsyncWeir
from .._connection import checked, warn_once
from .._links import can_sign, sign_link
from .._messages import JSON_TYPE, encode_json
from .._replies.backend import call, report
from .._replies.draft import Draft, DraftOptions, Outcome, detached
from .._replies.format import Format
from .._replies.model import Model
from .._replies.relay import Relay
from .._replies.response import Response, body_of, no_content
from .._replies.stored import find_reply, follow_reply, read_claimed, until_closed
from .._streams import StreamInfo
from .._tasks import share, start_task
from ._chunks import FAILURE, claim_of
from ._decoder import Decoder
from ._fields import Message
from ._framer import Framer
from ._options import RespondOptions, ResumeOptions, check_mode, continued
from ._rebuild import chunks_for_version_6, chunks_of
from ._reply import FinishedReply, check_client, reply_of
from ._view import ChunkView

REBUILDS = {6: chunks_for_version_6, 7: chunks_of}
LINK_SECONDS = 3600


async def respond(weir: AsyncWeir, **options: Unpack[RespondOptions]) -> Response:
    """
    Handles `POST api`: begins a reply, and relays it or tells the page where to read it. A stored reply goes on without the
    page, even if this call is cancelled.
    """
    check_client(weir)
    options = checked(options, RespondOptions)
    check_mode(options)
    if not isinstance(options.get("name"), str) or not callable(options.get("generate")):
        raise TypeError("respond needs a name and a generate function that returns the chunks")
    if "messages" not in options:
        warn_once("pass messages to respond, or a tool approval or a client-side tool starts a second message")
    if options.get("instant") and options.get("mode") != "relay":
        raise ValueError('instant needs mode="relay", as a page in direct mode reads from Weir')
    continues = continued(options.get("messages", ()))
    # The model's own `finish` marks a complete reply, and only the writer timeout an interrupted one.
    format = Format(claim=claim_of(continues), endings={"failed": [FAILURE]})
    draft = Draft(weir._backend, format, draft_options(options))
    return await detached(draft, partial(begin, weir, draft, continues, options))


def draft_options(options: RespondOptions) -> DraftOptions:
    name, on_end, on_finish = options["name"], options.get("on_end"), options.get("on_finish")
    return DraftOptions(
        name=name,
        ttl_seconds=options.get("ttl_seconds"),
        writer_timeout_seconds=options.get("writer_timeout_seconds"),
        instant=options.get("instant", False),
        on_unstored=options.get("on_unstored"),
        on_end=(lambda batch: on_end(reply_of(name, batch))) if on_end else None,
        on_finish=(lambda outcome: on_finish(finished_reply_of(name, outcome))) if on_finish else None,
        on_error=options.get("on_error"),
    )


def finished_reply_of(name: str, outcome: Outcome) -> FinishedReply:
    reply = reply_of(name, outcome.batch)
    return FinishedReply(message=reply.message, state=reply.state, is_stored=outcome.is_stored)


async def begin(weir: AsyncWeir, draft: Draft, continues: Message | None, options: RespondOptions) -> Response:
    is_relayed = options.get("mode") == "relay" or draft.is_unstored
    page = draft.open_page(ChunkView()) if is_relayed else None
    try:
        model = None if draft.aborted.is_set() else await start_model(draft, continues, options)
    except Exception:
        # The page may send the same message again.
        await draft.withdraw()
        raise
    draft.start(model)
    return await (draft.respond(page) if page else ticket(weir, options["name"]))


async def start_model(draft: Draft, continues: Message | None, options: RespondOptions) -> Model:
    decoder = Decoder(lambda error: start_task(report(error, options.get("on_error")), draft.backend))
    continued_id = continues["id"] if continues else None
    is_saved = "on_end" in options or "on_finish" in options
    model = Model(options["generate"], draft, Framer(decoder, draft.append, continued_id, is_saved))
    await model.begin()
    return model


async def resume(weir: AsyncWeir, name: str | None, **options: Unpack[ResumeOptions]) -> Response:
    """Handles `GET api/ID/stream`: gives the page a reply from its beginning, or tells it that there is none."""
    check_client(weir)
    options = checked(options, ResumeOptions)
    check_mode(options)
    rebuild = REBUILDS.get(options.get("sdk_version", 6))
    if not rebuild:
        raise ValueError("sdk_version must be 6 or 7")
    if not name or not (stream := await find_reply(weir._connection, name)):
        return no_content()
    on_error = options.get("on_error")
    work = weir._backend.start_work(partial(report_when_closed, weir, name, stream, options), on_error)
    if stream.closed:
        await asyncio.wait([work])
        if not options.get("replay_ended", True):
            return no_content()
    if options.get("mode") != "relay":
        return await ticket(weir, name, ended=stream.closed and "replay_ended" not in options)
    follow = partial(follow_reply, weir._connection, name)
    # Unlike awaiting the task, waiting for it does not pass a cancellation on.
    page = Relay(ChunkView(rebuild), weir._backend, on_error, follow=follow, work=partial(asyncio.wait, [work]))
    page.read_stored()
    return await page.response()


async def report_when_closed(weir: AsyncWeir, name: str, stream: StreamInfo, options: ResumeOptions) -> None:
    on_end = options.get("on_end")
    if not on_end:
        return
    if not stream.closed:
        wait = partial(until_closed, weir._connection, name)
        # The wait outlasts its page, so each reload would add a live read.
        is_shared = weir._connection.has_one_identity
        await (share((weir, name, stream.incarnation), wait, weir._backend) if is_shared else wait())
    if batch := await read_claimed(weir._connection, name, stream.incarnation):
        await call(on_end, reply_of(name, batch))


async def stop(weir: AsyncWeir, name: str | None) -> Response:
    """
    Handles `DELETE api/ID/stream`: ends a reply in all tabs, and cancels its model on whichever backend it runs. A reply that
    has not begun yet starts no model.
    """
    check_client(weir)
    await weir.replies.stop(name)
    return no_content()


async def drain(weir: AsyncWeir) -> None:
    """The same as `weir.replies.drain()`."""
    check_client(weir)
    await weir.replies.drain()


async def ticket(weir: AsyncWeir, name: str, ended: bool = False) -> Response:
    """Tells the page where to read a reply. It may have one that has `ended` from the application's database."""
    fields: dict[str, object] = {"name": name}
    token = await weir._connection.credential().get()
    if token and can_sign(token):
        fields["link"] = sign_link(token, name, LINK_SECONDS)
    if ended:
        fields["ended"] = True
    headers = {"content-type": JSON_TYPE, "cache-control": "no-store"}
    return Response(status=200, headers=headers, body=body_of(encode_json(fields)))
