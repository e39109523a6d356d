"""Cgroups for single nodes. Each is a new child of this process's cgroup, whose settings stay as they are."""

import tempfile
from collections.abc import Callable
from pathlib import Path

from weir_kit import Failure


def own_cgroup(memberships: str, mounts: str, controller: str = "memory") -> Path:
    """Finds a process's cgroup of a controller, given its `cgroup` and `mountinfo` files. Version 1 wins on hybrid systems."""
    entries = (line.split(":", 2) for line in memberships.splitlines())
    paths = {name: Path(path) for _, names, path in entries for name in names.split(",")}
    is_v1 = controller in paths
    path = paths.get(controller if is_v1 else "")
    for mount in mounts.splitlines():
        _, _, _, root, point, *_, kind, _, flags = mount.split(" ")
        matches = (kind == "cgroup" and controller in flags.split(",")) if is_v1 else kind == "cgroup2"
        if matches and path and path.is_relative_to(root):
            return point / path.relative_to(root)
    raise Failure(f"no {controller} cgroup is mounted")


class NodeCgroup:
    """The cgroup of one node. `settings` gives its files and their values, for version 2 or else version 1."""

    def __init__(self, controller: str, settings: Callable[[bool], dict[str, object]]) -> None:
        memberships = Path("/proc/self/cgroup").read_text()
        parent = own_cgroup(memberships, Path("/proc/self/mountinfo").read_text(), controller)
        controllers = parent / "cgroup.subtree_control"
        self.is_v2 = controllers.exists()
        if self.is_v2 and controller not in controllers.read_text().split():
            raise Failure(f"{controllers} lacks the {controller} controller: see 'Memory limit' in README.md")
        self.path = Path(tempfile.mkdtemp(prefix="weir-bench-", dir=parent))
        try:
            for file, value in settings(self.is_v2).items():
                (self.path / file).write_text(str(value))
        except OSError:
            self.remove()
            raise

    def launcher(self) -> list[str]:
        """A command prefix. The process joins before it becomes the node, which so sees the limit from its start."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs")]

    def remove(self) -> None:
        """Removes the cgroup, once its node has ended."""
        self.path.rmdir()


class CpuCgroup(NodeCgroup):
    """Limits the CPU time of one node, as if it had a slow machine of its own."""

    PERIOD_US = 10_000

    def __init__(self, cores: float) -> None:
        quota = round(cores * self.PERIOD_US)
        v1: dict[str, object] = {"cpu.cfs_period_us": self.PERIOD_US, "cpu.cfs_quota_us": quota}
        super().__init__("cpu", lambda is_v2: {"cpu.max": f"{quota} {self.PERIOD_US}"} if is_v2 else v1)


class Cgroup(NodeCgroup):
    """Limits the memory of one node, page cache included, without swap."""

    def __init__(self, limit_bytes: int) -> None:
        super().__init__("memory", lambda is_v2: {"memory.max" if is_v2 else "memory.limit_in_bytes": limit_bytes})
        swap = self.path / ("memory.swap.max" if self.is_v2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")

    def peak_bytes(self) -> int | None:
        """The highest charge, page cache included. Version 2 has it since Linux 5.19."""
        file = self.path / ("memory.peak" if self.is_v2 else "memory.max_usage_in_bytes")
        return int(file.read_text()) if file.exists() else None

    def oom_kills(self) -> int:
        events = (self.path / ("memory.events" if self.is_v2 else "memory.oom_control")).read_text()
        return sum(int(line.split()[1]) for line in events.splitlines() if line.startswith("oom_kill "))
