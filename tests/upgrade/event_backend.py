"""Writes or reads replies of events through `weir.replies`: `event_backend.py write|read URL PLANS`. See `Plan` in replies.py."""

# The package is installed only where this script runs.
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import asyncio
import json
import os
import re
import sys
from collections.abc import AsyncIterator
from dataclasses import asdict
from typing import Any

from weir_client import AsyncWeir, WeirError

Json = dict[str, Any]
STALLING = ("stop", "stall", "timeout", "drain")


async def model(plan: Json) -> AsyncIterator[object]:
    for chunk in plan["chunks"]:
        yield chunk
    if plan["end"] == "error":
        raise RuntimeError("the model has failed")
    if plan["end"] in STALLING:
        await asyncio.Event().wait()


async def settle(weir: AsyncWeir, plan: Json) -> None:
    """Waits until the reply has ended, or has stored all that its model yields before it stalls."""
    async for batch in weir.follow(plan["name"]):
        if plan["end"] in STALLING and plan["chunks"][-1] in batch.messages:
            return


async def write(weir: AsyncWeir, plan: Json) -> None:
    name = plan["name"]
    timeout = plan["writer_timeout_s"]
    start_timeout = plan["start_timeout_s"]
    if start_timeout:
        await weir.replies.reserve(name, writer_timeout_seconds=timeout, start_timeout_seconds=start_timeout)
    if plan["end"] == "mark":
        await weir.replies.stop(name)
        return
    if plan["worker"]:
        return
    if not start_timeout:
        await weir.replies.begin(name, lambda: model(plan), writer_timeout_seconds=timeout, on_error=lambda _: None)
    elif plan["end"] != "reserve":
        await weir.replies.write(name, lambda: model(plan))
    await settle(weir, plan)
    if plan["end"] == "stop":
        await weir.replies.stop(name)
    if plan["end"] == "drain":
        await weir.replies.drain(0)


async def resume(weir: AsyncWeir, name: str, last_event_id: str | None = None) -> list[Json]:
    """The fields of the events that a page gets when it reconnects."""
    response = await weir.replies.resume(name, last_event_id=last_event_id)
    body = b"".join([piece async for piece in response.body]).decode()
    events = [dict(re.findall(r"^(id|event|data): (.*)$", text, re.MULTILINE)) for text in body.split("\n\n")]
    return [{**event, "data": json.loads(event["data"])} for event in events if "data" in event]


async def attempt(weir: AsyncWeir, plan: Json) -> Json:
    """What becomes of a job that arrives now."""
    job: Json = {"started": False}

    def generate() -> AsyncIterator[object]:
        job["started"] = True
        return model({**plan, "end": "finish"})

    try:
        job["state"] = await weir.replies.write(plan["name"], generate)
    except WeirError as error:
        job["error"] = error.type
    return job


async def stored(weir: AsyncWeir, name: str) -> Json | None:
    reply = await weir.replies.read(name)
    return asdict(reply) if reply else None


async def read(weir: AsyncWeir, plan: Json) -> None:
    if plan["worker"] not in (None, "python"):
        return
    name = plan["name"]
    found: Json = {"name": name}
    if plan["worker"]:
        found["waiting"] = await stored(weir, name)
        found["worker"] = await attempt(weir, plan)
    if plan["end"] != "stall":
        page = await resume(weir, name)
        found["page"] = page
        # The recording has this id, so a page that got it from the released backend can go on.
        found["rest"] = await resume(weir, name, page[-3]["id"] if len(page) >= 3 else None)
    found["job"] = await attempt(weir, plan)
    found["backend"] = await stored(weir, name)
    print(json.dumps(found, separators=(",", ":")))


async def main(work: str, url: str, plans: str) -> None:
    async with AsyncWeir(url) as weir:
        for plan in json.loads(plans):
            await (write if work == "write" else read)(weir, plan)
        if work == "write":
            # The stalled replies lose their backend. A regular exit would end them.
            os._exit(0)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
