"""An agent of Pydantic AI for AG-UI's clients, with FastAPI. Its scripted model calls a tool that needs an approval."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from uuid import UUID

from ag_ui.core import BaseEvent, RunAgentInput
from ag_ui_events import as_run
from fastapi import FastAPI, Response
from fastapi.responses import StreamingResponse
from pydantic_ai import Agent, DeferredToolRequests
from pydantic_ai.messages import ModelMessage, UserPromptPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel
from pydantic_ai.ui.ag_ui import AGUIAdapter
from weir_client import AsyncWeir, WeirError

weir = AsyncWeir(os.environ.get("NODE_URLS", "http://127.0.0.1:4437").split(","), token=os.environ.get("WEIR_TOKEN"))


async def recite(messages: list[ModelMessage], _: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    """Repeats a question or a tool's result, word by word. It calls the tool for `order`, and raises for `fail`."""
    last = messages[-1].parts[-1]
    if isinstance(last, UserPromptPart) and last.content == "order":
        yield {0: DeltaToolCall(name="order_tea", json_args="{}")}
        return
    for word in str(last.content).split(" "):
        await asyncio.sleep(0.1)
        if word == "fail":
            raise RuntimeError("The model has failed.")
        yield f"{word} "


agent = Agent(FunctionModel(stream_function=recite), output_type=[str, DeferredToolRequests])


@agent.tool_plain(requires_approval=True)
def order_tea() -> str:
    return "The tea is ordered."


def run_agent(run: RunAgentInput) -> AsyncIterator[BaseEvent]:
    events: AsyncIterator[BaseEvent] = AGUIAdapter(agent, run).run_stream()
    return events


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    yield
    await weir.replies.drain(timeout=20)


app = FastAPI(lifespan=lifespan, openapi_url=None)


@app.post("/ag-ui")
async def ag_ui(run: RunAgentInput) -> Response:
    name = f"replies/{UUID(run.run_id)}"
    try:
        if (run.forwarded_props or {}).get("reconnect"):
            response = await weir.replies.resume(name)
        else:
            response = await weir.replies.begin(name, lambda: run_agent(run))
    except WeirError as error:
        earlier = await weir.replies.read(name) if error.type == "stream-exists" else None
        if not earlier or earlier.state != "streaming":
            raise
        response = await weir.replies.resume(name)
    return StreamingResponse(as_run(run, response.body), response.status, response.headers)


@app.delete("/ag-ui/{run_id}")
async def stop(run_id: UUID) -> Response:
    await weir.replies.stop(f"replies/{run_id}")
    return Response(status_code=204)
