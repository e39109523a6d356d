"""backend.mjs in Python, with the same arguments. Each side imports only its own client."""

import asyncio
import json
import os
import ssl
import sys
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from redis.asyncio import Redis

TICK_S = 0.005
TOKEN = os.environ.get("TOKEN")


class Writer(Protocol):
    def append(self, message: dict[str, str], /) -> object: ...

    async def close(self) -> object: ...


class RedisWriter:
    """Sends what a reply has queued as one pipeline."""

    def __init__(self, redis: "Redis", name: str) -> None:
        self.redis = redis
        self.name = name
        self.queue: asyncio.Queue[str] = asyncio.Queue()
        self.task = asyncio.create_task(self.run())

    def append(self, message: dict[str, str]) -> None:
        self.queue.put_nowait(json.dumps(message))

    async def close(self) -> None:
        self.queue.put_nowait("end")
        await self.task

    async def run(self) -> None:
        texts: list[str] = []
        while "end" not in texts:
            texts = [await self.queue.get()]
            texts += [self.queue.get_nowait() for _ in range(self.queue.qsize())]
            pipeline = self.redis.pipeline(transaction=False)
            for text in texts:
                pipeline.xadd(self.name, {"m": text})
                pipeline.publish(self.name, text)
            await pipeline.execute()


async def redis_writers(urls: str, names: list[str]) -> Sequence[Writer]:
    from redis.asyncio import Redis

    redis = Redis.from_url(urls, password=TOKEN, max_connections=10_000)
    # This opens the connections before the measurement.
    await asyncio.gather(*(redis.ping() for _ in names))
    return [RedisWriter(redis, name) for name in names]


async def weir_writers(urls: str, names: list[str]) -> Sequence[Writer]:
    from weir_client import AsyncWeir

    weir = AsyncWeir(urls.split(","), token=TOKEN, ssl_context=ssl.create_default_context())
    return [await weir.writer(name, create={"ttl_seconds": 3600, "writer_timeout_seconds": 30}) for name in names]


async def write(writers: Sequence[Writer], rate: int, seconds: int) -> None:
    replies = len(writers)
    total = replies * rate * seconds
    began = time.time()
    token = 0
    while token < total:
        end = time.time()
        while token < total and (due := began + token / rate / replies) <= end:
            writers[token % replies].append({"type": "text-delta", "id": "1", "delta": f"@{due * 1000:.1f}"})
            token += 1
        await asyncio.sleep(TICK_S)
    await asyncio.gather(*(writer.close() for writer in writers))


async def main() -> None:
    target, urls = sys.argv[1:3]
    replies, rate, seconds = map(int, sys.argv[3:])
    open_writers = redis_writers if target == "redis" else weir_writers
    writers = await open_writers(urls, [f"r{reply}" for reply in range(replies)])
    print("ready", flush=True)
    await asyncio.to_thread(input)
    await write(writers, rate, seconds)
    # The process stays, so that its exit does not count as CPU time.
    await asyncio.to_thread(input)


if __name__ == "__main__":
    asyncio.run(main())
