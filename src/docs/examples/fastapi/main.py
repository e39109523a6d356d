"""A chat with FastAPI and Pydantic AI. Its messages are in a database, and its replies are relayed from Weir."""

import logging
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from uuid import uuid4

import database
import pages
from fastapi import BackgroundTasks, FastAPI, HTTPException, Response
from fastapi.responses import StreamingResponse
from model import choose_model
from pydantic_ai import Agent
from pydantic_ai.ui.vercel_ai import VercelAIAdapter
from pydantic_ai.ui.vercel_ai.request_types import SubmitMessage
from weir_client import AsyncWeir, ai

logger = logging.getLogger(__name__)
weir = AsyncWeir(
    os.environ.get("NODE_URLS", "http://127.0.0.1:4437").split(","),
    token=os.environ.get("WEIR_TOKEN"),
    ssl_context=ssl.create_default_context(cafile=os.environ.get("WEIR_CA")),
)
agent = Agent(choose_model())


@asynccontextmanager
async def lifespan(_app: FastAPI) -> AsyncIterator[None]:
    async with weir:
        yield
        # The server waits for open responses, but knows nothing of the replies whose pages have left.
        await weir.replies.drain(timeout=20)


app = FastAPI(lifespan=lifespan, openapi_url=None)
app.include_router(pages.router)


def save(name: str, reply: ai.Reply) -> None:
    database.save_reply(name, reply.message)


@app.post("/api/chat")
async def ask(body: SubmitMessage, tasks: BackgroundTasks) -> Response:
    if not body.messages or body.messages[-1].role != "user":
        raise HTTPException(422, "Send messages that end with a question.")
    name = f"replies/{uuid4()}"
    database.save_question(body.id, name, body.messages[-1].model_dump(by_alias=True, exclude_none=True))
    tasks.add_task(recover_replies, body.id)

    def on_unstored(error: BaseException) -> None:
        logger.warning(error)
        database.mark_unstored(name)

    response = await ai.respond(
        weir,
        mode="relay",
        instant=True,
        name=name,
        messages=body.messages,
        generate=VercelAIAdapter(agent, body, sdk_version=7).run_stream,
        on_end=partial(save, name),
        on_unstored=on_unstored,
    )
    return StreamingResponse(response.body, response.status, response.headers)


@app.get("/api/chat/{chat}/stream")
async def resume(chat: str) -> Response:
    name = database.last_reply_name(chat)
    if not name:
        return Response(status_code=204)
    response = await ai.resume(weir, name, mode="relay", sdk_version=7, on_end=partial(save, name))
    return StreamingResponse(response.body, response.status, response.headers)


@app.delete("/api/chat/{chat}/stream")
async def stop(chat: str) -> Response:
    response = await ai.stop(weir, database.last_reply_name(chat))
    return StreamingResponse(response.body, response.status, response.headers)


@app.get("/api/chat/{chat}")
async def messages(chat: str) -> list[object]:
    return database.load_messages(chat)


async def recover_replies(chat: str) -> None:
    """Ends and saves the replies that a new question has left behind, such as that of a killed backend."""
    for name in database.unsaved_reply_names(chat):
        await ai.stop(weir, name)
        await ai.resume(weir, name, on_end=partial(save, name))
