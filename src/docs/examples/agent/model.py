"""A scripted model, unless MODEL_URL and MODEL name one with an OpenAI-compatible API."""

import os
import time
from collections.abc import Iterator
from typing import Any
from uuid import uuid4

from langchain_core.language_models import LanguageModelInput
from langchain_core.language_models.chat_models import BaseChatModel, generate_from_stream
from langchain_core.messages import AIMessage, AIMessageChunk, BaseMessage, HumanMessage, ToolCall
from langchain_core.outputs import ChatGenerationChunk, ChatResult
from langchain_core.runnables import Runnable
from langchain_core.tools import BaseTool

SCRIPT = """This reply is scripted, so the example needs no API key. A worker appends each word to a stream, and the web \
process relays that stream to this page.

Try reloading now, or open the same address in a second tab. Stop works from either tab. Restart the web process, or \
kill one of three nodes: no word is lost, and none appears twice. To see the model fail, ask "fail"."""


class ScriptedModel(BaseChatModel):
    """Calls the tool, and then recites its script."""

    @property
    def _llm_type(self) -> str:
        return "scripted"

    def _generate(self, messages: list[BaseMessage], *args: Any, **kwargs: Any) -> ChatResult:
        return generate_from_stream(self._stream(messages))

    def _stream(self, messages: list[BaseMessage], *args: Any, **kwargs: Any) -> Iterator[ChatGenerationChunk]:
        if not isinstance(messages[-1], HumanMessage):
            yield from recite(SCRIPT)
        elif messages[-1].text == "fail":
            yield from recite("This reply breaks off in the")
            raise RuntimeError("the model has failed, as it was asked to")
        else:
            yield from recite("One moment.")
            call = ToolCall(id=uuid4().hex, name="wait", args={"seconds": 1})
            yield ChatGenerationChunk(message=AIMessageChunk(content="", tool_calls=[call]))


def recite(text: str) -> Iterator[ChatGenerationChunk]:
    for word in text.split(" "):
        time.sleep(0.15)
        yield ChatGenerationChunk(message=AIMessageChunk(content=f"{word} "))


def choose_model(tools: list[BaseTool]) -> Runnable[LanguageModelInput, AIMessage]:
    name = os.environ.get("MODEL")
    url = os.environ.get("MODEL_URL")
    if name and url:
        # It takes a second to import.
        from langchain_openai import ChatOpenAI

        key = os.environ.get("MODEL_API_KEY", "none")
        return ChatOpenAI(model=name, base_url=url, api_key=lambda: key).bind_tools(tools)
    if name or url:
        raise SystemExit("set both MODEL_URL and MODEL, or neither")
    return ScriptedModel()
