"""Records the CPU time and memory of servers during a run, and the CPU time of everything else on the machine."""

import contextlib
import os
import re
import threading
import time
from argparse import Namespace
from pathlib import Path
from typing import NamedTuple, Self

from figures import Run
from processes import cpu_seconds
from servers import Server
from side_by_side import bench, time_args

INTERVAL_S = 0.1


class Sample(NamedTuple):
    time: float
    server_cpu_s: float
    machine_cpu_s: float


def machine_cpu_seconds() -> float:
    """CPU time of all processes, and what the hypervisor gave to other guests."""
    user, nice, system, _, _, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")


class Usage(threading.Thread):
    """Samples a server's processes during a `with` block. One that dies keeps its last values."""

    def __init__(self, server: Server) -> None:
        super().__init__()
        self.cpu_s = dict.fromkeys(server.pids(), 0.0)
        self.peak_bytes = 0
        self.samples: list[Sample] = []
        self.done = threading.Event()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.done.set()
        self.join()

    def run(self) -> None:
        for pid in self.cpu_s:
            # Resets the peak, so that it covers neither the start nor earlier runs.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")
        self.sample()
        while not self.done.wait(INTERVAL_S):
            self.sample()
        self.sample()

    def sample(self) -> None:
        for pid in self.cpu_s:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                self.cpu_s[pid] = cpu_seconds(pid)
                if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
                    self.peak_bytes = max(self.peak_bytes, int(peak[1]) * 1024)
        self.samples.append(Sample(time.time(), sum(self.cpu_s.values()), machine_cpu_seconds()))

    def nearest(self, moment: float) -> Sample:
        return min(self.samples, key=lambda sample: abs(sample.time - moment))


def measure(options: Namespace, server: Server, load: str, may_fail: bool = False) -> Run:
    """Runs `weir bench LOAD`, and adds the usage to its report. CPU time leaves out preparation and warm-up."""
    work, *args = load.split()
    with Usage(server) as usage:
        run: Run = bench(options, work, server, *args, *time_args(options), may_fail=may_fail)
    # etcd's load generator reports no start, and exits when its measurement ends.
    start = run.get("started_at", time.time() - run["seconds"])
    first, last = usage.nearest(start), usage.nearest(start + run["seconds"])
    seconds = last.time - first.time
    server_cores = (last.server_cpu_s - first.server_cpu_s) / seconds
    all_cores = (last.machine_cpu_s - first.machine_cpu_s) / seconds
    return run | {
        "server_us": round(server_cores / run["per_second"] * 1e6, 1) if run["per_second"] else None,
        "other_cores": round(max(0, all_cores - server_cores - run["client_cpu_seconds"] / run["seconds"]), 2),
        "peak_mib": round(usage.peak_bytes / 2**20),
    }


def wait_until_idle(server: Server) -> None:
    """Gives a server up to five seconds to finish its background work, which would slow down the next side."""
    for _ in range(25):
        before = sum(map(cpu_seconds, server.pids()))
        time.sleep(0.2)
        if sum(map(cpu_seconds, server.pids())) - before < 0.04:
            return
