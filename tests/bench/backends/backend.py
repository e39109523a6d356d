"""backend.mjs in Python. Each side imports only its own client."""

import asyncio
import itertools
import json
import random
import socket
import ssl
import sys
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path

PLAN = json.loads(sys.argv[1])
WORDS = json.loads(Path(PLAN["text"]).read_bytes())
# Each client would otherwise load the system's certificates.
SSL_CONTEXT = ssl.create_default_context()

Chunks = AsyncIterator[dict[str, str]]
# Creates the reply of this name, and then writes the chunks without waiting for each acknowledgement.
Writer = Callable[[str, Chunks], Awaitable[None]]
# Answers a page with a reply of this name and so many tokens.
Backend = Callable[[str, int, asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

# A task that fails ends the process.
tasks = asyncio.TaskGroup()


async def weir_writer(urls: list[str]) -> Writer:
    from weir_client import AsyncWeir

    weir = AsyncWeir(urls, ssl_context=SSL_CONTEXT)

    async def write(name: str, chunks: Chunks) -> None:
        writer = await weir.writer(name, create={"ttl_seconds": PLAN["ttl_s"], "writer_timeout_seconds": 30})
        async for chunk in chunks:
            writer.append(chunk)
        await writer.close()

    return write


async def nats_writer(urls: list[str]) -> Writer:
    import nats

    stream = (await nats.connect(urls[0])).jetstream()

    async def write(name: str, chunks: Chunks) -> None:
        subject = f"reply.{name}"
        ids = ({"Nats-Msg-Id": f"{name}-{number}"} for number in itertools.count())
        await stream.publish(subject, b"{}", headers=next(ids))
        acknowledgements = [
            await stream.publish_async(subject, encode(each), headers=next(ids)) async for each in chunks
        ]
        await stream.publish(subject, b"end", headers=next(ids))
        for acknowledgement in acknowledgements:
            await acknowledgement

    return write


async def redis_writer(urls: list[str]) -> Writer:
    from redis.asyncio import Redis

    redis = Redis.from_url(urls[0], max_connections=10_000)
    queue: asyncio.Queue[tuple[str, bytes]] = asyncio.Queue()

    # All replies share a pipeline, which the client for Node.js arranges by itself.
    async def send() -> None:
        while True:
            messages = [await queue.get()]
            messages += [queue.get_nowait() for _ in range(queue.qsize())]
            pipeline = redis.pipeline(transaction=False)
            for name, data in messages:
                pipeline.xadd(name, {"m": data})
                pipeline.publish(name, data)
            await pipeline.execute()

    async def write(name: str, chunks: Chunks) -> None:
        pipeline = redis.pipeline(transaction=False)
        pipeline.xadd(name, {"m": "{}"})
        pipeline.expire(name, PLAN["ttl_s"])
        await pipeline.execute()
        async for chunk in chunks:
            queue.put_nowait((name, encode(chunk)))
        queue.put_nowait((name, b"end"))
        await redis.expire(name, PLAN["ttl_s"])

    tasks.create_task(send())
    return write


def encode(chunk: dict[str, str]) -> bytes:
    return json.dumps(chunk, separators=(",", ":")).encode()


def timed_chunks(tokens: int) -> Iterator[tuple[dict[str, str], float]]:
    """Each comes with the time when the next is due."""
    first = random.randrange(len(WORDS) - tokens)
    due = time.monotonic()
    yield {"type": "text-start", "id": "1"}, due
    for number in range(tokens):
        due += random.uniform(0.5, 1.5) / PLAN["rate"]
        delta = f"{WORDS[first + number]}@{number}:{time.monotonic_ns() // 1000};"
        yield {"type": "text-delta", "id": "1", "delta": delta}, due
    yield {"type": "text-end", "id": "1"}, due


async def model(tokens: int) -> Chunks:
    for chunk, due in timed_chunks(tokens):
        yield chunk
        if (early := due - time.monotonic()) > 0:
            await asyncio.sleep(early)


def blocking_model(tokens: int) -> Iterator[dict[str, str]]:
    for chunk, due in timed_chunks(tokens):
        yield chunk
        if (early := due - time.monotonic()) > 0:
            time.sleep(early)


async def writing(connect: Callable[[list[str]], Awaitable[Writer]], urls: list[str]) -> Backend:
    """A backend whose pages read from the servers."""
    write = await connect(urls)

    async def answer(name: str, tokens: int, from_page: asyncio.StreamReader, to_page: asyncio.StreamWriter) -> None:
        async def chunks() -> Chunks:
            # The model begins when the page follows the reply.
            to_page.write(b"\n")
            await from_page.readline()
            async for chunk in model(tokens):
                yield chunk

        await write(name, chunks())

    return answer


async def async_backend(urls: list[str]) -> Backend:
    from weir_client import AsyncWeir

    weir = AsyncWeir(urls, ssl_context=SSL_CONTEXT)

    async def answer(name: str, tokens: int, _: asyncio.StreamReader, to_page: asyncio.StreamWriter) -> None:
        response = await weir.replies.begin(name, partial(model, tokens), ttl_seconds=PLAN["ttl_s"])
        async for piece in response.body:
            to_page.write(piece)

    return answer


def serve_in_threads() -> None:
    """Gives each page a thread, as a WSGI server does."""
    from weir_client import Weir

    clients = [Weir(urls, ssl_context=SSL_CONTEXT) for urls in PLAN["backends"]]

    def answer(page: socket.socket) -> None:
        with page, page.makefile() as lines:
            page.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            if line := lines.readline():
                question = json.loads(line)
                replies, generate = clients[question["backend"]].replies, partial(blocking_model, question["tokens"])
                for piece in replies.begin(question["name"], generate, ttl_seconds=PLAN["ttl_s"]).body:
                    page.sendall(piece)

    with socket.create_server(("127.0.0.1", PLAN["backend_port"]), backlog=4096) as server:
        while True:
            threading.Thread(target=answer, args=[server.accept()[0]], daemon=True).start()


async def answer(backends: list[Backend], from_page: asyncio.StreamReader, to_page: asyncio.StreamWriter) -> None:
    if line := await from_page.readline():
        question = json.loads(line)
        await backends[question["backend"]](question["name"], question["tokens"], from_page, to_page)
    to_page.close()


async def serve() -> None:
    writers = {"weir": weir_writer, "nats": nats_writer, "redis": redis_writer}
    connect = partial(writing, writers[PLAN["kind"]]) if PLAN["kind"] in writers else async_backend
    async with tasks:
        backends = [await connect(urls) for urls in PLAN["backends"]]
        server = await asyncio.start_server(
            lambda *page: tasks.create_task(answer(backends, *page)), "127.0.0.1", PLAN["backend_port"], backlog=4096
        )
        await server.serve_forever()


if __name__ == "__main__":
    if PLAN["kind"] == "weir-blocking":
        serve_in_threads()
    else:
        asyncio.run(serve())
