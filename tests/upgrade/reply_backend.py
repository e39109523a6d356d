"""Writes or reads replies through `weir_client.ai`: `reply_backend.py write|read URL PLANS`. See `Plan` in replies.py."""

# The package is installed only where this script runs.
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import asyncio
import inspect
import json
import os
import sys
from collections.abc import AsyncIterator
from dataclasses import asdict
from typing import Any

from weir_client import AsyncWeir
from weir_client.ai import Reply, read_reply, respond, resume, stop

Json = dict[str, Any]
STALLING = ("stop", "stall", "timeout")
# A relay may add these, as they have no content of the model. It does so to end a stopped reply with an empty step.
FRAMING = ("start", "start-step")


async def model(plan: Json) -> AsyncIterator[Json]:
    for chunk in plan["chunks"]:
        yield chunk
    if plan["end"] == "error":
        raise RuntimeError("the model has failed")
    if plan["end"] in STALLING:
        await asyncio.Event().wait()


async def write(weir: AsyncWeir, plan: Json) -> None:
    name = plan["name"]
    if plan["end"] == "mark":
        # The packages of 0.1.0 leave a mark only with this option.
        options = {"mode": "relay"} if "mode" in inspect.signature(stop).parameters else {}
        await stop(weir, name, **options)
        return
    await respond(
        weir,
        name=name,
        messages=plan["messages"],
        writer_timeout_seconds=plan["writer_timeout_s"],
        generate=lambda: model(plan),
        on_error=lambda _: None,
    )
    async for batch in weir.follow(name):
        if plan["end"] in STALLING and plan["chunks"][-1] in batch.messages:
            break
    if plan["end"] == "stop":
        await stop(weir, name)


async def replay(weir: AsyncWeir, name: str) -> list[Json] | None:
    """The chunks that a page gets after a reload, without `FRAMING`."""
    response = await resume(weir, name, mode="relay")
    body = b"".join([piece async for piece in response.body])
    if response.status == 204:
        return None
    chunks = [json.loads(line.removeprefix(b"data: ")) for line in body.splitlines() if line.startswith(b"data: {")]
    return [chunk for chunk in chunks if chunk["type"] not in FRAMING]


async def respond_late(weir: AsyncWeir, plan: Json) -> Json:
    """What becomes of a request that arrives after its stop."""
    late: Json = {"started": False}

    def generate() -> AsyncIterator[Json]:
        late["started"] = True
        return model(plan)

    def save(reply: Reply) -> None:
        late["saved"] = asdict(reply)

    name = plan["name"]
    response = await respond(weir, name=name, messages=plan["messages"], mode="relay", generate=generate, on_end=save)
    async for _ in response.body:
        pass
    return late


async def read(weir: AsyncWeir, plan: Json) -> None:
    name = plan["name"]
    found: Json = {"name": name}
    if plan["end"] != "stall":
        found["relayed"] = await replay(weir, name)
    reply = await read_reply(weir, name)
    found["backend"] = asdict(reply) if reply else None
    if plan["end"] == "mark":
        found["late"] = await respond_late(weir, plan)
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
