"""What processes use, and the directories of a run."""

import contextlib
import os
import shutil
import tempfile
import time
from pathlib import Path

from weir_kit import Failure


def children(pid: int) -> list[int]:
    """The processes that a process has started."""
    found = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if int(stat.read_text().rsplit(")", 1)[1].split()[1]) == pid:
                found.append(int(stat.parent.name))
    return found


def resident_bytes(pid):
    """What the process has of the memory."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) * 1024
    raise Failure(f"/proc/{pid}/status has no VmRSS")


def cpu_seconds(pid):
    """What the process has used of the processors, in user and system time."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def exact_cpu_seconds(pid: int) -> float:
    """`cpu_seconds` for work of a few clock ticks. This is the clock that `clock_getcpuclockid` returns on Linux."""
    return time.clock_gettime((~pid << 3) | 2)


class Home:
    """A directory for one server's data and logs, with a random name, gone at the end."""

    def __init__(self, root=None):
        self.path = Path(tempfile.mkdtemp(prefix="weir-bench-", dir=root))

    def __enter__(self):
        return self.path

    def __exit__(self, *_):
        shutil.rmtree(self.path, ignore_errors=True)
        # Pending writes must not slow down the next measurement.
        os.sync()
