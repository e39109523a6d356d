"""Turns the response of `weir.replies` into a run of AG-UI, which must have exactly one last event."""

import json
from collections.abc import AsyncIterator
from typing import Any

from ag_ui.core import RunAgentInput

Event = dict[str, Any]

# For each event that begins something: the events that end it, of which a stop sends the first, and the fields that identify it.
ENDS = {
    "TEXT_MESSAGE_START": (["TEXT_MESSAGE_END"], ["messageId"]),
    "REASONING_START": (["REASONING_END"], ["messageId"]),
    "REASONING_MESSAGE_START": (["REASONING_MESSAGE_END"], ["messageId"]),
    "TOOL_CALL_START": (["TOOL_CALL_END"], ["toolCallId"]),
    "STEP_STARTED": (["STEP_FINISHED"], ["stepName", "subagentRunId"]),
    "SUBAGENT_STARTED": (["SUBAGENT_ERROR", "SUBAGENT_FINISHED"], ["subagentRunId"]),
}


class Run:
    def __init__(self, run: RunAgentInput) -> None:
        self._ids = {"threadId": run.thread_id, "runId": run.run_id}
        # What must be sent before the run may finish, the most urgent last.
        self._owed: list[Event] = []
        self._has_started = False
        self._last: Event | None = None

    def add(self, event: Event) -> list[Event]:
        """Holds the agent's own last event back, so that the page gets it only when the whole reply is stored."""
        if event["type"] in ("RUN_FINISHED", "RUN_ERROR"):
            self._last = self._last or event
            return []
        if event["type"] == "RUN_STARTED":
            self._has_started = True
        for start, (ends, fields) in ENDS.items():
            end = {"type": ends[0]} | {field: event[field] for field in fields if event.get(field) is not None}
            if end["type"] == "SUBAGENT_ERROR":
                end["message"] = "The run was stopped."
            if event["type"] == start:
                self._owed.append(end)
            elif event["type"] in ends and end in self._owed:
                self._owed.remove(end)
        return [event]

    def end(self, state: str) -> list[Event]:
        finished = {"type": "RUN_FINISHED", **self._ids}
        if state == "complete":
            return [self._last or finished]
        if state == "stopped":
            start = [] if self._has_started else [{"type": "RUN_STARTED", **self._ids}]
            return [*start, *reversed(self._owed), {**finished, "outcome": {"type": "cancelled"}}]
        return [{"type": "RUN_ERROR", "code": state, "message": f"The reply has ended as {state}."}]


async def as_run(run_input: RunAgentInput, body: AsyncIterator[bytes]) -> AsyncIterator[str]:
    run = Run(run_input)
    async for piece in body:
        # Each piece has whole events, or the comment that keeps a connection open.
        for block in piece.decode().split("\n\n")[:-1]:
            fields, _, data = block.partition("\ndata: ")
            if not data:
                yield ":\n\n"
                continue
            value = json.loads(data)
            for event in run.end(value["state"]) if fields.endswith("\nevent: end") else run.add(value):
                yield f"data: {json.dumps(event)}\n\n"
