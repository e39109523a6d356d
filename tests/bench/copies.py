#!/usr/bin/env python3
"""Measures how fast a new node receives a copy of a store, on loopback and with delay."""

import argparse
import os
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Links, Node, Process, free_addresses, wait_until

from load import ROOT, Connection
from options import parse
from processes import Home
from weir_serve import WeirServe

# The round trip in microseconds, and further flags.
LINES: dict[str, tuple[int, list[str]]] = {
    "loopback": (0, []),
    "80ms": (80_000, []),
    "80ms-small": (80_000, ["--memory-bytes=256MiB"]),
}
MIB = 1 << 20
STORE_MIB = 128
STREAMS = 16
TIMEOUT_S = 120
POLL_S = 0.005
FIRST, NEW = 0, 1


class Growing(WeirServe):
    """One node, and a second one that joins it later over a delayed link."""

    def __init__(self, weir: Path, home: Path, args: list[str], round_trip_us: int) -> None:
        super().__init__(weir, home, args=args)
        [self.new_addresses] = free_addresses(1)
        self.links = Links([self.addresses[FIRST].peer, self.new_addresses.peer], round_trip_us)

    def launch(self, process: Process) -> Process:
        self.links.attach(len(self.processes), process)
        return super().launch(process)

    def fill(self) -> None:
        """The data does not compress, so that the link carries all of it."""
        connection = Connection(self.ports[FIRST])
        for number in range(STORE_MIB):
            method = "PUT" if number < STREAMS else "POST"
            connection.ask(method, f"{ROOT}/s{number % STREAMS}", os.urandom(MIB), "application/octet-stream")

    def join(self) -> float:
        """Adds the second node, and returns the MiB per second that it receives after the first MiB."""
        arguments = ["serve", "--data-dir", self.home / "new", *self.args]
        arguments.append(f"--join=127.0.0.1:{self.addresses[FIRST].peer}")
        self.launch(Node(self.weir, arguments, self.home / "log-new", addresses=self.new_addresses))
        began = self._time_of(1)
        return (STORE_MIB - 1) / (self._time_of(STORE_MIB) - began)

    def _time_of(self, mib: int) -> float:
        wait_until(lambda: self.links.received_bytes(NEW) >= mib * MIB, f"{mib} MiB", TIMEOUT_S, POLL_S)
        return time.monotonic()


def measure(options: argparse.Namespace, line: str) -> float:
    round_trip_us, flags = LINES[line]
    # With so short a log, the new node cannot catch up without a copy.
    flags = ["--groups=1", "--keep-log-bytes=4KiB", *flags]
    with Home(options.directory) as home, Growing(options.weir, home, flags, round_trip_us) as server, server.links:
        server.start()
        server.fill()
        speed: float = server.join()
        server.kill()
        return speed


def main() -> None:
    options = parse(argparse.ArgumentParser(description=__doc__), LINES, "what to measure; default: all")
    print("| Line | MiB/s |\n|---|---|")
    for line in options.lines or LINES:
        speed = statistics.median(measure(options, line) for _ in range(options.runs))
        print(f"| `{line}` | {speed:.1f} |")


if __name__ == "__main__":
    main()
