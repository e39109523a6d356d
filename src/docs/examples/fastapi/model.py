"""A scripted model, unless MODEL_URL and MODEL name one with an OpenAI-compatible API."""

import asyncio
import os
from collections.abc import AsyncIterator

from pydantic_ai.messages import ModelMessage
from pydantic_ai.models import Model
from pydantic_ai.models.function import AgentInfo, FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

SCRIPT = """This reply is scripted, so the example needs no API key. FastAPI appends each word to a stream, and relays \
that stream to this page.

Try reloading now, or open the same address in a second tab. Stop works from either tab, and cancels the agent.

With three nodes, kill one: no word is lost, and none appears twice. Kill the backend instead and start it again, and \
the words so far still reach the database."""


async def recite(_messages: list[ModelMessage], _info: AgentInfo) -> AsyncIterator[str]:
    for word in SCRIPT.split(" "):
        await asyncio.sleep(0.15)
        yield f"{word} "


def choose_model() -> Model:
    name = os.environ.get("MODEL")
    url = os.environ.get("MODEL_URL")
    if name and url:
        provider = OpenAIProvider(base_url=url, api_key=os.environ.get("MODEL_API_KEY", "none"))
        return OpenAIChatModel(name, provider=provider)
    if name or url:
        raise SystemExit("set both MODEL_URL and MODEL, or neither")
    return FunctionModel(stream_function=recite)
