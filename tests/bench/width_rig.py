"""One run of a case of width.py: it starts the case's servers, and times its sides."""

import json
import re
import resource
import shutil
import statistics
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple, TypeVar

from weir_kit import Failure

import english
import peers
import reply_backend
from figures import number, say
from processes import exact_cpu_seconds
from reply_sides import Build
from servers import Server
from width_servers import Files, SoleRedis, Weir, curl, run

# The builds.
WEIR, BASELINE = "weir", "baseline"
TIMES = WALL, SERVER_CPU, CLIENT_CPU = "wall time", "server's CPU", "client's CPU"
# Otherwise Node.js compiles its HTTP parser in the middle of the measurement, which takes 0.2 s.
NODE_FLAGS = ["--no-liftoff", "--no-wasm-lazy-compilation"]

S = TypeVar("S", bound=Server)


class Per(NamedTuple):
    """How much work a side does."""

    amount: float
    unit: str


class Sample(NamedTuple):
    unit: str
    # The side of the same case with which this one is compared.
    beside: str
    # Each of `TIMES`, in microseconds per unit.
    us: dict[str, float]
    requests: float = 0


# By build, case and side.
Medians = dict[tuple[str, str, str], Sample]


def median_of(runs: Sequence[Sample]) -> Sample:
    us = {name: statistics.median(each.us[name] for each in runs) for name in TIMES}
    return runs[0]._replace(us=us, requests=statistics.median(each.requests for each in runs))


def own_cpu_seconds() -> float:
    """With that of the commands that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


class Rig:
    def __init__(self, options: Namespace, build: Build, sides: re.Pattern[str], home: Path, started: ExitStack):
        self.options, self.build, self.home = options, build, home
        self.samples: dict[str, Sample] = {}
        self._sides, self._started = sides, started

    @property
    def is_baseline(self) -> bool:
        """The previous release lacks some features."""
        return self.build.name == BASELINE

    def size(self, usual: int) -> int:
        return max(1, round(usual * float(self.options.scale)))

    def wants(self, *sides: str) -> bool:
        return any(map(self._sides.search, sides))

    def folder(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.home))

    def file(self, data: bytes) -> Path:
        path = self.folder() / "file"
        path.write_bytes(data)
        return path

    def own(self, server: S) -> S:
        """Kills a server at the end of the run."""
        self._started.callback(server.kill)
        return server

    def new_weir(self, nodes: int = 1, *flags: str) -> Weir:
        """Nodes that are not started yet."""
        return self.own(Weir(self.build.program, self.folder(), nodes, flags))

    def weir(self, nodes: int = 1, *flags: str) -> Weir:
        weir = self.new_weir(nodes, *flags).start()
        weir.rest()
        return weir

    def nginx(self, *sides: str) -> Files | None:
        """Starts nginx if it is installed, and one of these sides is selected."""
        if not self.wants(*sides):
            return None
        try:
            peers.nginx()
        except Failure as missing:
            say(f"  left out: {missing}")
            return None
        return self.own(Files(self.build.program, self.folder())).start()

    def redis(self, *sides: str) -> SoleRedis | None:
        """The same for Redis."""
        if not self.wants(*sides):
            return None
        if not shutil.which("redis-server"):
            say("  left out: redis-server is not on the PATH")
            return None
        return self.own(SoleRedis(self.folder(), 1)).start()

    @contextmanager
    def measure(
        self, side: str, per: Per, server: Server | None, beside: str = "", then: Callable[[], object] | None = None
    ) -> Iterator[dict[str, float]]:
        """Times a block, which runs even if its side is not selected. It may put better times into the dictionary.

        `then` waits for the server's background work, which counts only towards the server's CPU time."""

        def server_cpu_seconds() -> float:
            return sum(map(exact_cpu_seconds, server.pids())) if server else 0

        counted = server if isinstance(server, Weir) and server.has_open_metrics() else None
        requests = counted.requests().total() if counted else 0
        better: dict[str, float] = {}
        server_s, client_s, began = server_cpu_seconds(), own_cpu_seconds(), time.monotonic()
        yield better
        seconds = {WALL: time.monotonic() - began, CLIENT_CPU: own_cpu_seconds() - client_s} | better
        if not self.wants(side):
            return
        if then:
            then()
        seconds[SERVER_CPU] = server_cpu_seconds() - server_s
        requests = counted.requests().total() - requests if counted and counted.has_open_metrics() else 0
        us = {name: seconds[name] / per.amount * 1e6 for name in TIMES}
        self.samples[side] = Sample(per.unit, beside, us, requests)
        say(f"  {side}, µs per {per.unit}: {', '.join(f'{name} {number(value)}' for name, value in us.items())}")

    def time(
        self,
        side: str,
        per: Per,
        server: Server | None,
        work: Callable[[], object],
        beside: str = "",
        then: Callable[[], object] | None = None,
    ) -> None:
        """Times a function, if its side is selected."""
        if self.wants(side):
            with self.measure(side, per, server, beside, then):
                work()

    def get(self, side: str, per: Per, server: Server, urls: Sequence[str], *flags: str, beside: str = "") -> None:
        """Times requests in sequence, on one connection of curl."""
        self.time(side, per, server, lambda: curl(server, urls, *flags), beside)

    def command(self, side: str, per: Per, weir: Weir, *words: object, beside: str = "") -> None:
        """Times a command of Weir."""
        self.time(side, per, weir, lambda: weir.command(*words), beside, weir.rest)

    def drive(self, side: str, per: Per, server: Server, beside: str = "", **job: object) -> None:
        """Times a job of backends/drive.py or drive.mjs. The side's name begins with LANGUAGE-LIBRARY-ACTION."""
        if not self.wants(side):
            return
        language, library, action, *_ = side.split("-")
        runtime, script = reply_backend.command("node" if language == "ts" else "python", "drive", self.build.client)
        plan = {"library": library, "action": action, "url": server.urls[0], "count": per.amount, "size": 0}
        plan |= {"text": str(english.save_tokens(self.home)), "name": side, **job}
        command = [runtime, *(NODE_FLAGS if language == "ts" else []), script, json.dumps(plan)]
        variables = {"NODE_EXTRA_CA_CERTS": str(server.load_args[1])} if server.load_args else {}
        with self.measure(side, per, server, beside) as better:
            better[WALL], better[CLIENT_CPU] = json.loads(run(*command, variables=variables, is_kept=True))
