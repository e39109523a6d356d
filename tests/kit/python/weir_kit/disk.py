"""A file system on a model of a cloud's network volume. It needs root, FUSE and loop devices."""

from dataclasses import dataclass
from pathlib import Path
from typing import Literal, NamedTuple, Self

from .model import Model, built


@dataclass(frozen=True)
class Speed:
    """The limits of a disk. Each is 0 for no limit."""

    latency_us: int = 0
    operations_per_s: int = 0
    bytes_per_s: int = 0


# A gp3 volume of AWS, without extras.
GP3 = Speed(latency_us=1000, operations_per_s=3000, bytes_per_s=125_000_000)
# For preparing a test's data.
UNLIMITED = Speed()


class DiskCounts(NamedTuple):
    """What a disk has done since it was created. An operation has at most 256 KiB."""

    reads: int
    read_bytes: int
    writes: int
    written_bytes: int
    # Those that ended over 10 ms later than the model says, because the machine was busy.
    late_operations: int

    def since(self, earlier: "DiskCounts") -> "DiskCounts":
        return DiskCounts(*(now - then for now, then in zip(self, earlier, strict=True)))


class Disk:
    """An empty file system, mounted at `path` until `close`. Its data takes space on the file system around `path`."""

    def __init__(
        self,
        path: Path,
        speed: Speed = GP3,
        capacity_bytes: int = 16 << 30,
        file_system: Literal["ext4", "xfs"] = "ext4",
    ) -> None:
        self.path = path
        path.mkdir(exist_ok=True)
        self._model = Model(built("disk", ["disk.c", "volume.c"]), [path, file_system, capacity_bytes])
        try:
            self.limit(speed)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def limit(self, speed: Speed) -> None:
        """Changes the speed, also while the disk is in use."""
        self._model.ask("limit", speed.latency_us, speed.operations_per_s, speed.bytes_per_s)

    def counts(self) -> DiskCounts:
        return DiskCounts(*map(int, self._model.ask("counts").split()))

    def drop_caches(self) -> None:
        """Writes the dirty pages of this disk, and drops its pages from the page cache."""
        self._model.ask("drop-caches")

    def close(self) -> None:
        """Unmounts the disk, and discards its data. A process that still uses it gets errors."""
        self._model.close()
