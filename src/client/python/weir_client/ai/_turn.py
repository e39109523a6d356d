"""Writes one reply, from its claim to `on_end`."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from .._client import AsyncWeir
from .._errors import MISSING, WeirError, is_transient
from .._replies.claim import claim, claim_quickly, withdraw
from .._replies.model import Model, Sink
from .._replies.relay import Relay
from .._replies.response import Response, ticket
from .._tasks import start_task
from .._writer import AsyncWriter
from ._chunks import FAILURE, claim_of
from ._framer import Framer
from ._memory import MemoryStream
from ._options import ReplyOptions, RespondOptions, call, continued, report
from ._reply import follow_reply, read_stored, reply_of, until_closed


class Turn:
    def __init__(self, weir: AsyncWeir, options: RespondOptions) -> None:
        self._weir = weir
        self._options = options
        self._name = options["name"]
        self._continues = continued(options.get("messages", ()))

    async def begin(self) -> Response:
        on_unstored = self._options.get("on_unstored")
        claim_stream = claim_quickly if on_unstored else claim
        try:
            writer = await claim_stream(self._weir, claim_of(self._continues), self._options)
        except WeirError as error:
            if not on_unstored or not is_transient(error):
                raise
            await call(on_unstored, error)
        else:
            return await self._begin_stored(writer)
        return await self._begin_unstored()

    async def _begin_stored(self, writer: AsyncWriter | None) -> Response:
        model = None
        if writer:
            try:
                model = await self._start_model(writer)
            except Exception:
                # The page may send the same message again.
                await withdraw(self._weir, self._name, writer)
                raise
        work = start_work(self._weir, partial(self._finish_stored, model, writer), self._options)
        if self._options.get("mode") != "relay":
            return await ticket(self._weir, self._name)
        return await Relay(self._weir, follow_reply(self._weir, self._name), work, self._options).response()

    async def _begin_unstored(self) -> Response:
        stream = MemoryStream(self._name, claim_of(self._continues))
        model = await self._start_model(stream)
        work = start_work(self._weir, partial(self._finish_unstored, model, stream), self._options)
        # A page that leaves stops the reply, which no other request could reach.
        return await Relay(self._weir, stream.follow(), work, self._options, on_leave=stream.close).response()

    async def _start_model(self, sink: Sink) -> Model:
        continued_id = self._continues["id"] if self._continues else None
        framer = Framer(sink.append, continued_id, has_on_end=bool(self._options.get("on_end")))
        model = Model(self._options["generate"], sink, framer)
        await model.begin()
        return model

    async def _finish_stored(self, model: Model | None, writer: AsyncWriter | None) -> None:
        if model and writer:
            await self._finish_model(model, writer)
            await self._close(writer)
            await report_end(self._weir, self._name, writer.position.incarnation, self._options)
        elif on_end := self._options.get("on_end"):
            # Only the request that was to write the reply knows that a stop mark stands for one.
            batch = await self._weir.read(self._name)
            await call(on_end, reply_of(self._name, replace(batch, messages=[claim_of(self._continues)])))

    async def _finish_unstored(self, model: Model, stream: MemoryStream) -> None:
        with contextlib.closing(stream):
            await self._finish_model(model, stream)
        if on_end := self._options.get("on_end"):
            await call(on_end, reply_of(self._name, stream.read()))

    async def _finish_model(self, model: Model, sink: Sink) -> None:
        if error := await model.end():
            await report(error, self._options)
            # The close follows without a wait, so that both are one batch. It raises a writer's error again.
            with contextlib.suppress(WeirError):
                sink.append(FAILURE)

    async def _close(self, writer: AsyncWriter) -> None:
        try:
            await writer.close()
        except WeirError as error:
            if error.type in MISSING or (error.type == "stream-closed" and not error.abandoned):
                return
            # Unlike a stop, the writer timeout is a fault: the backend was cut off for that long.
            refusal = None if error.abandoned else await self._close_as_failed(writer)
            if refusal not in (None, "stream-closed", "quota-exceeded"):
                raise
            await report(error, self._options)
            if refusal == "quota-exceeded":
                # A bare close would fit, but would pass the reply off as stopped.
                await until_closed(self._weir, self._name)

    async def _close_as_failed(self, writer: AsyncWriter) -> str | None:
        """Returns the type of a refusal. If the stream stays open, pages wait for the writer timeout."""
        try:
            await self._weir.append(self._name, [FAILURE], incarnation=writer.position.incarnation, close=True)
        except WeirError as refusal:
            return refusal.type
        return None


def start_work(weir: AsyncWeir, work: Callable[[], Awaitable[None]], options: ReplyOptions) -> asyncio.Task[None]:
    """Starts what goes on after the response."""

    async def reporting() -> None:
        try:
            await work()
        except Exception as error:  # noqa: BLE001 (it is reported)
            await report(error, options)

    return start_task(reporting(), weir)


async def report_end(weir: AsyncWeir, name: str, incarnation: str, options: ReplyOptions) -> None:
    on_end = options.get("on_end")
    if not on_end:
        return
    batch = await read_stored(weir, name)
    # Without a claim, the message that the reply continues is unknown, and an empty one must not be saved in its place.
    if batch and batch.incarnation == incarnation and batch.messages:
        await call(on_end, reply_of(name, batch))
