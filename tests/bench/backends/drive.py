"""drive.mjs in Python, with the same plan and report. Each library is imported only by its own side."""

import asyncio
import http.client
import json
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

PLAN = json.loads(sys.argv[1])
URL, NAME, COUNT, SIZE = PLAN["url"], PLAN["name"], PLAN["count"], PLAN["size"]
PATH = f"/v1/stream/{NAME}"
TYPE = "application/octet-stream" if SIZE else "application/json"
# Messages, or bytes.
AMOUNT = COUNT << 20 if SIZE else COUNT
MESSAGES = AMOUNT // (SIZE or 1)
WORDS = json.loads(Path(PLAN["text"]).read_bytes())
TEXT = "".join(WORDS).encode()


def message(number: int) -> Any:
    if SIZE:
        start = number * SIZE % (len(TEXT) - SIZE)
        return TEXT[start : start + SIZE]
    return {"type": "text-delta", "id": "0", "delta": WORDS[number % len(WORDS)]}


def batches(length: int) -> Iterator[list[Any]]:
    for first in range(0, MESSAGES, length):
        yield [message(number) for number in range(first, min(first + length, MESSAGES))]


def amount(messages: Sequence[Any]) -> int:
    return sum(map(len, messages)) if SIZE else len(messages)


def check(amounts: Iterable[int]) -> None:
    if (got := sum(amounts)) != AMOUNT:
        sys.exit(f"got {got} of {AMOUNT}")


class Repeated(ABC):
    """The actions that make one request after the other."""

    @abstractmethod
    def append_one(self, number: int) -> object: ...

    @abstractmethod
    def read_last(self) -> object: ...

    def append(self) -> None:
        for number in range(COUNT):
            self.append_one(number)

    def small(self) -> None:
        for _ in range(COUNT):
            self.read_last()


class Blocking(Repeated):
    def __init__(self) -> None:
        from weir_client import Weir

        self.weir = Weir(URL)
        self.weir.head("warm-up")

    def write(self) -> None:
        with self.weir.writer(NAME, create={"content_type": TYPE}) as writer:
            for number in range(MESSAGES):
                writer.ready()
                writer.append(message(number))

    def batch(self) -> None:
        self.weir.create(NAME)
        for batch in batches(5000):
            self.weir.append(NAME, batch)

    def read(self) -> None:
        check([amount(self.weir.read(NAME).messages)])

    def follow(self) -> None:
        check(amount(batch.messages) for batch in self.weir.follow(NAME))

    def append_one(self, number: int) -> object:
        return self.weir.append(NAME, [message(number)])

    def read_last(self) -> object:
        return self.weir.read(NAME, tail=20)

    def threads(self) -> None:
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(lambda _: self.read_last(), range(COUNT)))

    def work(self) -> None:
        handled = []
        self.weir.work(NAME, PLAN["pattern"], lambda *_: handled.append(1), until_idle=True)
        check(handled)

    def list(self) -> None:
        pages = [self.weir.list(limit=1000)]
        while pages[-1].next:
            pages.append(self.weir.list(limit=1000, after=pages[-1].next))
        check(len(page.streams) for page in pages)


class Async:
    def __init__(self) -> None:
        from weir_client import AsyncWeir

        self.weir = AsyncWeir(URL)
        runner.run(self.weir.head("warm-up"))

    async def write(self, is_paced: bool = True) -> None:
        async with self.weir.writer(NAME, create={"content_type": TYPE}) as writer:
            for number in range(MESSAGES):
                if is_paced:
                    await writer.ready()
                writer.append(message(number))

    async def flood(self) -> None:
        await self.write(is_paced=False)

    async def append(self) -> None:
        for number in range(COUNT):
            await self.weir.append(NAME, [message(number)])

    async def keyed(self) -> None:
        for number in range(COUNT):
            await self.weir.append(NAME, [message(number)], key=f"python-{number}")

    async def fenced(self) -> None:
        for number in range(COUNT):
            await self.weir.append(NAME, [message(number)], fence="python", epoch=number + 1)

    async def flush(self) -> None:
        writer = await self.weir.writer(NAME)
        for number in range(COUNT):
            writer.append(message(number))
            await writer.flush()
        await writer.release()

    async def small(self) -> None:
        for _ in range(COUNT):
            await self.weir.read(NAME, tail=20)

    async def burst(self) -> None:
        await asyncio.gather(*(self.weir.read(NAME, tail=20) for _ in range(COUNT)))

    async def work(self) -> None:
        handled = []

        async def handle(*_: object) -> None:
            handled.append(1)

        await self.weir.work(NAME, PLAN["pattern"], handle, until_idle=True)
        check(handled)


class Official(Repeated):
    def __init__(self) -> None:
        import durable_streams
        import httpx

        self.client, self.stream = httpx.Client(timeout=60), durable_streams.stream
        self.client.head(f"{URL}/v1/stream/warm-up")
        self.handle = durable_streams.DurableStream(URL + PATH, client=self.client, content_type=TYPE)

    def read(self) -> None:
        kept, offset, is_done = [], None, False
        while not is_done:
            with self.stream(URL + PATH, offset=offset, live=False, client=self.client) as response:
                kept.append(response.read_bytes() if SIZE else response.read_json())
                offset, is_done = response.offset, response.up_to_date
        check(map(len, kept))

    def append_one(self, number: int) -> object:
        return self.handle.append(message(number))

    def read_last(self) -> object:
        with self.stream(URL + PATH, live=False, params={"tail": "20"}, client=self.client) as response:
            return response.read_json()


class Floor(Repeated):
    """The least that a program needs with the standard library."""

    def __init__(self) -> None:
        self.connection = http.client.HTTPConnection(URL.removeprefix("http://"))

    def send(self, method: str, path: str, body: bytes | None = None) -> tuple[http.client.HTTPMessage, bytes]:
        self.connection.request(method, path, body, {"Content-Type": TYPE})
        response = self.connection.getresponse()
        if response.status >= 300:
            sys.exit(f"{method} {path}: {response.status}")
        return response.headers, response.read()

    def write(self) -> None:
        self.send("PUT", PATH)
        for batch in batches(64 if SIZE else 5000):
            self.send("POST", PATH, b"".join(batch) if SIZE else json.dumps(batch, separators=(",", ":")).encode())

    def read(self) -> None:
        kept, offset, is_done = [], "-1", False
        while not is_done:
            headers, body = self.send("GET", f"{PATH}?offset={offset}")
            kept.append(body if SIZE else json.loads(body))
            offset, is_done = headers["Stream-Next-Offset"], "Stream-Up-To-Date" in headers
        check(map(len, kept))

    def append_one(self, number: int) -> object:
        return self.send("POST", PATH, json.dumps([message(number)]).encode())

    def read_last(self) -> object:
        return json.loads(self.send("GET", f"{PATH}?offset=-1&tail=20")[1])


class Redis(Repeated):
    def __init__(self) -> None:
        import redis

        self.redis: Any = redis.Redis.from_url(URL)
        self.redis.ping()

    def write(self) -> None:
        for batch in batches(1000):
            pipeline = self.redis.pipeline(transaction=False)
            for each in batch:
                pipeline.xadd(NAME, {"m": json.dumps(each)})
            pipeline.execute()

    def read(self) -> None:
        kept, start = [], b"-"
        while page := self.redis.xrange(NAME, start, count=10_000):
            kept.append([json.loads(fields[b"m"]) for _, fields in page])
            start = b"(" + page[-1][0]
        check(map(len, kept))

    def append_one(self, number: int) -> object:
        return self.redis.xadd(NAME, {"m": json.dumps(message(number))})

    def read_last(self) -> object:
        return [json.loads(fields[b"m"]) for _, fields in self.redis.xrevrange(NAME, count=20)]


LIBRARIES: dict[str, type] = {
    "blocking": Blocking,
    "async": Async,
    "official": Official,
    "floor": Floor,
    "redis": Redis,
}

if __name__ == "__main__":
    with asyncio.Runner() as runner:
        action = getattr(LIBRARIES[PLAN["library"]](), PLAN["action"])
        began, cpu_s = time.monotonic(), time.process_time()
        if asyncio.iscoroutine(work := action()):
            runner.run(work)
        print(json.dumps([time.monotonic() - began, time.process_time() - cpu_s]))
