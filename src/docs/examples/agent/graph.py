"""An agent in LangGraph. Nothing here concerns Weir: it gets a session's turns, and yields JSON events."""

import time
from collections.abc import Iterator

import langsmith
from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import AIMessage, AnyMessage, HumanMessage, ToolMessage
from langchain_core.tools import tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from model import choose_model
from sessions import Event, Turn

# A variable in the environment could otherwise send each session to LangSmith.
langsmith.configure(enabled=False)

NO_RESULT = "The reply ended before this tool returned. The tool may or may not have done its work."


@tool
def wait(seconds: int) -> str:
    """Waits for some seconds."""
    time.sleep(seconds)
    return f"Waited for {seconds} s."


model = choose_model([wait])
builder = StateGraph(MessagesState)
builder.add_node("model", lambda state: {"messages": model.invoke(state["messages"])})
builder.add_node("tools", ToolNode([wait]))
builder.add_edge(START, "model")
builder.add_conditional_edges("model", tools_condition)
builder.add_edge("tools", "model")
graph = builder.compile()


class Brake(BaseCallbackHandler):
    """Ends a call of the model at its next token. Closing the graph's stream would only wait for that call."""

    raise_error = True
    is_on = False

    def on_llm_new_token(self, *args: object, **kwargs: object) -> None:
        if self.is_on:
            raise RuntimeError("the reply has ended")


def run_agent(turns: list[Turn]) -> Iterator[Event]:
    history = [message for turn in turns for message in messages_of(turn)]
    brake = Brake()
    parts = graph.stream(
        {"messages": history}, {"callbacks": [brake]}, stream_mode=["messages", "updates"], version="v2"
    )
    try:
        for part in parts:
            if part["type"] == "messages":
                message, _ = part["data"]
                if isinstance(message, ToolMessage):
                    yield {"type": "result", "id": message.tool_call_id, "text": message.text}
                elif message.text:
                    yield {"type": "text", "text": message.text}
            # A tool call arrives in pieces, and is whole only when the model has returned.
            elif part["type"] == "updates" and "model" in part["data"]:
                for call in part["data"]["model"]["messages"].tool_calls:
                    yield {"type": "call", "id": call["id"], "name": call["name"], "args": call["args"]}
    finally:
        # This comes before `parts` is dropped, which closes it.
        brake.is_on = True


def messages_of(turn: Turn) -> Iterator[AnyMessage]:
    """Gives each tool call a result, however the reply has ended. A model's API refuses a call without one."""
    results = {event["id"]: event["text"] for event in turn.events if event["type"] == "result"}
    yield HumanMessage(turn.question)
    text = ""
    for event in turn.events:
        if event["type"] == "text":
            text += event["text"]
        elif event["type"] == "call":
            yield AIMessage(text, tool_calls=[{"id": event["id"], "name": event["name"], "args": event["args"]}])
            yield ToolMessage(results.get(event["id"], NO_RESULT), tool_call_id=event["id"])
            text = ""
    if text:
        yield AIMessage(text)
