"""The worker of consumer.mjs in Python, with the same plan and report."""

import asyncio
import json
import os
import signal
import sys
import time
from pathlib import Path
from typing import Any

from weir_client import AsyncWeir, Delivery

PLAN = json.loads(sys.argv[1])

report: dict[str, Any] = {"began": 0, "failures": 0, "nats_messages": 0, "handled": []}


async def handle(event: dict[str, Any], _: Delivery) -> None:
    if event["stream"] == PLAN["failing_stream"]:
        report["failures"] += 1
        raise RuntimeError("this stream always fails")
    if not report["handled"]:
        Path(PLAN["ready"]).touch()
    report["handled"].append((event["stream"], event["number"], time.monotonic()))
    if PLAN["wait_ms"]:
        await asyncio.sleep(PLAN["wait_ms"] / 1000)


def end() -> None:
    Path(PLAN["report"]).write_text(json.dumps(report))
    os._exit(0)


async def main() -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, end)
    weir = AsyncWeir(PLAN["urls"])
    report["began"] = time.monotonic()
    await weir.work(PLAN["name"], f"{PLAN['prefix']}/*", handle, until_idle=bool(PLAN["total"]))
    end()


if __name__ == "__main__":
    asyncio.run(main())
