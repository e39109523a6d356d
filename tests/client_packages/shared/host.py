"""Lets remote.mjs use the Python package: `AsyncWeir`, or with the argument `blocking` the class `Weir`."""

import asyncio
import dataclasses
import inspect
import json
import os
import re
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

from weir_client import AsyncWeir, Weir, WeirError

IS_BLOCKING = sys.argv[1:] == ["blocking"]

# Each client would parse all public authorities. A directory is searched only during a handshake.
os.environ.pop("SSL_CERT_FILE", None)
os.environ["SSL_CERT_DIR"] = os.path.dirname(__file__)

clients = {}
steps = []
lock = threading.RLock()


def send(**line):
    with lock:
        print(json.dumps(line, default=to_typescript), flush=True)


def to_typescript(value):
    if isinstance(value, bytes):
        return {"bytes": list(value)}
    fields = dataclasses.asdict(value).items()
    return {re.sub("_(.)", lambda found: found[1].upper(), name): field for name, field in fields}


def snake_case(name):
    return re.sub("[A-Z]", lambda found: f"_{found[0].lower()}", name)


def to_python(options):
    converted = {}
    for name, value in options.items():
        if name.endswith("Ms"):
            converted["lease_seconds" if name == "leaseMs" else snake_case(name[:-2])] = value / 1000
        elif name == "fork":
            converted |= {"forked_from": value["source"], "fork_offset": value.get("offset")}
            converted["fork_sub_offset"] = value.get("subOffset")
        elif name == "fence" and isinstance(value, dict) and "step" in value:
            converted[name] = steps[value["step"]].delivery.fence
        elif name == "fence" and isinstance(value, dict):
            converted[name] = SimpleNamespace(name=value["name"], next_epoch=iter(value["epochs"]).__next__)
        else:
            converted[snake_case(name)] = to_python(value) if name == "create" else value
    return converted


def describe(error):
    if isinstance(error, WeirError):
        return {"message": str(error), "type": error.type, "isOutcomeUnknown": error.is_outcome_unknown}
    return {"message": str(error), "type": "bad argument" if isinstance(error, TypeError | ValueError) else "other"}


async def run(function, /, *arguments, **options):
    """Calls a function of either client, and collects what a generator yields."""
    call = partial(function, *arguments, **options)
    result = await asyncio.to_thread(call) if IS_BLOCKING else call()
    if inspect.isgenerator(result):
        return await asyncio.to_thread(list, result)
    if hasattr(result, "__aiter__"):
        return [each async for each in result]
    return await result if inspect.isawaitable(result) else result


def callback(client, kind):
    def begin(*arguments):
        message, delivery = [None, *arguments][-2:]
        fields = {name: getattr(delivery, name) for name in ["stream", "incarnation", "offset", "attempt", "key"]}
        with lock:
            steps.append(SimpleNamespace(delivery=delivery, end=Future()))
            send(client=client, step=len(steps) - 1, kind=kind, message=message, **fields)
            return steps[-1].end

    async def handle(*arguments):
        await asyncio.wrap_future(begin(*arguments))

    return (lambda *arguments: begin(*arguments).result()) if IS_BLOCKING else handle


class Operations:
    async def connect(self, id, options):
        weir = (Weir if IS_BLOCKING else AsyncWeir)(**to_python(options))
        clients[id] = SimpleNamespace(weir=weir, stop=threading.Event() if IS_BLOCKING else asyncio.Event())

    async def call(self, id, method, values, options):
        return await run(getattr(clients[id].weir, snake_case(method)), *values, **to_python(options))

    async def write(self, id, name, messages, options, end):
        writer = await run(clients[id].weir.writer, name, **to_python(options))
        for message in messages:
            await run(writer.append, message)
            await run(writer.flush)
        await run(getattr(writer, end))

    async def start(self, id, method, name, pattern, options):
        client = clients[id]
        usual = {f"on_{kind}": callback(id, kind) for kind in ["close", "delete", "missed"]}
        usual["on_error"] = lambda error, stream: send(client=id, kind="error", stream=stream, **describe(error))
        if method == "work":
            usual["stop"] = client.stop
        handler = callback(id, "message")
        client.receiver = await run(getattr(client.weir, method), name, pattern, handler, **usual | to_python(options))

    async def receive(self, id, body, headers):
        return await run(clients[id].receiver, body.encode(), headers)

    async def stop(self, id):
        clients[id].stop.set()

    async def is_aborted(self, index):
        return steps[index].delivery.aborted.is_set()

    async def finish(self, index, error):
        if error is None:
            steps[index].end.set_result(None)
        else:
            steps[index].end.set_exception(RuntimeError(error))


async def serve(id, operation, arguments):
    try:
        send(id=id, result=await getattr(Operations(), snake_case(operation))(*arguments))
    except Exception as error:  # noqa: BLE001 (the test gets it)
        send(id=id, error=describe(error))


async def main():
    # Each worker of the blocking client keeps a thread.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1000))
    async with asyncio.TaskGroup() as requests:
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            requests.create_task(serve(**json.loads(line)))
        os._exit(0)


asyncio.run(main())
