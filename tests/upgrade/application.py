"""Writes and reads streams and replies until SIGTERM: `application.py JOURNAL URL...`. applications.py checks the journal."""

# The package is installed only where this script runs.
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import partial
from typing import Any

from weir_client import AsyncWeir
from weir_client.ai import Reply, read_reply, respond, resume

PACE_S = 0.1
SHORT_MESSAGES = 10

Numbers = AsyncIterator[int]
Work = Callable[[str, Numbers], Awaitable[None]]

weir = AsyncWeir(sys.argv[2:], token=os.environ.get("WEIR_TOKEN"))
ending = asyncio.Event()


def note(name: str, witness: str, numbers: Iterable[int]) -> None:
    with open(sys.argv[1], "a") as journal:
        journal.write(json.dumps([name, witness, list(numbers)]) + "\n")


def fail(error: BaseException) -> None:
    traceback.print_exception(error)
    # The package would catch an exception.
    os._exit(1)


async def count(name: str, limit: int) -> Numbers:
    for number in range(limit):
        note(name, "sent", [number])
        yield number
        await asyncio.sleep(PACE_S)
        if ending.is_set():
            return


async def write_by_appends(name: str, numbers: Numbers) -> None:
    async for number in numbers:
        await weir.append(name, [number])
    await weir.close(name)


async def write_by_writer(name: str, numbers: Numbers) -> None:
    async with await weir.writer(name) as writer:
        async for number in numbers:
            writer.append(number)


async def follow(name: str) -> None:
    async for batch in weir.follow(name):
        note(name, "live", batch.messages)


async def stream(write: Work, name: str, numbers: Numbers) -> None:
    await weir.create(name)
    await asyncio.gather(write(name, numbers), follow(name))
    note(name, "read", (await weir.read(name)).messages)


async def model(numbers: Numbers) -> AsyncIterator[dict[str, Any]]:
    yield {"type": "text-start", "id": "t"}
    async for number in numbers:
        yield {"type": "text-delta", "id": "t", "delta": f"{number} "}
    yield {"type": "text-end", "id": "t"}


async def show(name: str, witness: str, body: AsyncIterator[bytes]) -> None:
    """Reads a relayed reply as a page does."""
    chunk = {}
    async for piece in body:
        for line in piece.splitlines():
            if not line.startswith(b"data: {"):
                continue
            chunk = json.loads(line.removeprefix(b"data: "))
            assert chunk["type"] != "error", (name, chunk)
            note(name, witness, map(int, chunk.get("delta", "").split()))
    assert chunk["type"] == "finish", (name, chunk)


def note_reply(name: str, witness: str, reply: Reply | None) -> None:
    assert reply and reply.state == "complete", (name, reply)
    note(name, witness, map(int, reply.message["parts"][0]["text"].split()))


async def relay(name: str, numbers: Numbers) -> None:
    save = partial(note_reply, name, "saved")
    response = await respond(
        weir, name=name, mode="relay", messages=[], generate=lambda: model(numbers), on_end=save, on_error=fail
    )
    resumed = await resume(weir, name, mode="relay", on_error=fail)
    await asyncio.gather(show(name, "live", response.body), show(name, "resumed", resumed.body))
    note_reply(name, "read", await read_reply(weir, name))


KINDS: dict[str, Work] = {
    "streams/appends": partial(stream, write_by_appends),
    "streams/writer": partial(stream, write_by_writer),
    "replies/relay": relay,
}


async def repeat(kind: str, length: str, limit: int) -> None:
    rounds = 0
    while not ending.is_set():
        name = f"python/{kind}/{length}/{rounds}"
        await KINDS[kind](name, count(name, limit))
        rounds += 1


async def main() -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ending.set)
    async with weir, asyncio.TaskGroup() as tasks:
        for kind in KINDS:
            tasks.create_task(repeat(kind, "long", sys.maxsize))
            tasks.create_task(repeat(kind, "short", SHORT_MESSAGES))


if __name__ == "__main__":
    asyncio.run(main())
