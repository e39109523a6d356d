"""chats.mjs in Python, with the same plan and report."""

import asyncio
import json
import logging
import math
import signal
import ssl
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

from weir_client import AsyncWeir, AsyncWriter

PLAN = json.loads(sys.argv[1])
# Each client would otherwise load the system's certificates.
SSL_CONTEXT = ssl.create_default_context()


@dataclass
class Follower:
    words: list[int] = field(default_factory=list)
    times: list[float] = field(default_factory=list)
    abandoned: bool = False


@dataclass
class Reply:
    name: str
    began: float
    written: int = 0
    followers: list[Follower] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)


replies: list[Reply] = []
stopping = asyncio.Event()


async def write(writer: AsyncWriter, reply: Reply, words: float) -> None:
    while reply.written < words and not stopping.is_set():
        writer.append(reply.written)
        reply.written += 1
        await asyncio.sleep(PLAN["interval_s"])
    await writer.close()


async def follow(nodes: list[str], reply: Reply) -> None:
    follower = Follower()
    reply.followers.append(follower)
    async with AsyncWeir(nodes, ssl_context=SSL_CONTEXT) as weir:
        async for batch in weir.follow(reply.name):
            follower.words += batch.messages
            follower.abandoned = batch.abandoned
            if batch.messages or batch.closed:
                follower.times.append(time.time())


async def run_reply(weir: AsyncWeir, name: str, words: float) -> None:
    reply = Reply(name, time.time())
    replies.append(reply)
    writer = await weir.writer(name, create={"writer_timeout_seconds": PLAN["writer_timeout_s"]})
    tasks = [write(writer, reply, words), *(follow(nodes, reply) for nodes in PLAN["choices"])]
    reply.errors = [repr(error) for error in await asyncio.gather(*tasks, return_exceptions=True) if error]


async def run_long_replies(nodes: list[str], choice: int) -> None:
    async with AsyncWeir(nodes, ssl_context=SSL_CONTEXT) as weir:
        await asyncio.gather(*(run_reply(weir, name, math.inf) for name in PLAN["names"][choice]))


async def run_short_replies(nodes: list[str], choice: int) -> None:
    async with AsyncWeir(nodes, ssl_context=SSL_CONTEXT) as weir:
        number = 0
        while not stopping.is_set():
            await run_reply(weir, f"python-{choice}-{number}", PLAN["short_words"])
            number += 1


async def main() -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with asyncio.TaskGroup() as tasks:
        for choice, nodes in enumerate(PLAN["choices"]):
            tasks.create_task(run_long_replies(nodes, choice))
            tasks.create_task(run_short_replies(nodes, choice))


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(message)s")
    logging.getLogger("weir_client").setLevel(logging.INFO)
    asyncio.run(main())
    Path(PLAN["report"]).write_text(json.dumps([asdict(reply) for reply in replies]))
