#!/usr/bin/env python3
"""Measures how fast a new node receives a snapshot, on loopback and with delay."""

import argparse
import asyncio
import contextlib
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Addresses, Node, free_base_port

from options import parse
from processes import Home
from side_by_side import bench
from weir_serve import WeirServe

# The round trip in seconds, and further flags.
LINES: dict[str, tuple[float, list[str]]] = {
    "loopback": (0, []),
    "80ms": (0.08, []),
    "80ms-small": (0.08, ["--memory-bytes=256MiB"]),
}
MIB = 1 << 20
SNAPSHOT_MIB = 128
TIMEOUT_S = 120


class Proxy:
    """Delays the bytes to a port, and times them from the first MiB until the size of the snapshot."""

    def __init__(self, port: int, delay_s: float) -> None:
        self.port = port
        self.delay_s = delay_s
        self.carried = 0
        self.began = 0.0
        self.done = asyncio.Event()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.port)
            with contextlib.closing(far_writer):
                await asyncio.gather(self.carry(reader, far_writer), self.carry(far_reader, writer))

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(MIB):
            asyncio.get_running_loop().call_later(self.delay_s, self.deliver, writer, data)

    def deliver(self, writer: asyncio.StreamWriter, data: bytes) -> None:
        if writer.is_closing():
            return
        writer.write(data)
        if self.carried < MIB:
            self.began = time.monotonic()
        self.carried += len(data)
        if self.carried >= SNAPSHOT_MIB * MIB:
            self.done.set()


async def join(first: WeirServe, round_trip_s: float) -> float:
    """Adds a node behind a proxy, and returns the MiB per second that it receives."""
    port = free_base_port(range(4))
    proxy = Proxy(port + 1, round_trip_s / 2)
    arguments = ["serve", "--data-dir", first.home / "new", *first.args]
    arguments += [f"--join=127.0.0.1:{first.addresses[0].peer}", f"--peer-advertise=127.0.0.1:{port}"]
    new = Node(first.weir, arguments, first.home / "log-new", addresses=Addresses(port + 1, port + 2, port + 3))
    with contextlib.closing(await asyncio.start_server(proxy.serve, "127.0.0.1", port, limit=MIB)):
        first.launch(new)
        await asyncio.wait_for(proxy.done.wait(), TIMEOUT_S)
        return (SNAPSHOT_MIB - 1) / (time.monotonic() - proxy.began)


def measure(options: argparse.Namespace, line: str) -> float:
    round_trip_s, flags = LINES[line]
    # With so short a log, the new node cannot catch up without a snapshot.
    flags = ["--groups=1", "--keep-log-bytes=4KiB", *flags]
    with Home(options.directory) as home, WeirServe(options.weir, home, args=flags) as first:
        first.start()
        fill = ["--streams", 16, "--stream-bytes", SNAPSHOT_MIB * MIB // 16]
        bench(options, "catch-up", first, *fill, "--duration", "1s", may_fail=True)
        speed = asyncio.run(join(first, round_trip_s))
        first.kill()
        return speed


def main() -> None:
    options = parse(argparse.ArgumentParser(description=__doc__), LINES, "what to measure; default: all")
    print("| Line | MiB/s |\n|---|---|")
    for line in options.lines or LINES:
        speed = statistics.median(measure(options, line) for _ in range(options.runs))
        print(f"| `{line}` | {speed:.1f} |")


if __name__ == "__main__":
    main()
