#!/usr/bin/env python3
"""Measures what tenants can do to a cluster and to each other. README.md says what the lines are."""

import argparse
import contextlib
import statistics
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import greedy
import impatient
from cgroup import Cgroup, CpuCgroup, NodeCgroup
from figures import say
from options import parse, positive, program
from processes import Home
from side_by_side import turns
from tenant import Session, Tenant, allow_many_connections, be_quiet
from tenant_cluster import Cluster, Peak
from usage import measure, wait_until_idle

NODES = 3
GREEDY_TENANTS = 3
LIMIT_MIB = 512
# After this time, a client has used up the burst that its limit allows.
BURST_S = 2
OVERLOAD_WRITERS = 4000
OVERLOAD_WARM_UP_S = 9


@contextlib.contextmanager
def running(
    options: argparse.Namespace,
    new_cgroup: Callable[[], NodeCgroup] = lambda: Cgroup(LIMIT_MIB << 20),
    weir: Path | None = None,
) -> Iterator[Cluster]:
    """Three nodes, each in a cgroup."""
    with contextlib.ExitStack() as stack:
        cluster = Cluster(weir or options.weir, stack.enter_context(Home(options.directory)), NODES)
        cgroups = []
        for _ in range(NODES):
            cgroups.append(new_cgroup())
            stack.callback(cgroups[-1].remove)
        stack.callback(cluster.kill)
        cluster.start(cgroups)
        cluster.settle()
        yield cluster


def row(line: str, what: str, value: str, is_met: bool) -> bool:
    print(f"| `{line}` | {what} | {value} | {'yes' if is_met else 'NO'} |", flush=True)
    return is_met


def mix_within(options: argparse.Namespace, limit_mib: int) -> bool:
    seconds = options.mix_seconds or (20 if options.quick else 600)
    with running(options, lambda: Cgroup(limit_mib << 20)) as cluster, ProcessPoolExecutor(GREEDY_TENANTS) as pool:
        quiet = cluster.tenant("quiet")
        tenants = [cluster.tenant(f"greedy{number}") for number in range(GREEDY_TENANTS)]
        loads = options.load or list(greedy.LOADS)
        mixes = [
            pool.submit(greedy.mix, tenant, options.seed * GREEDY_TENANTS + number, loads, seconds)
            for number, tenant in enumerate(tenants)
        ]
        peak = Peak(cluster, limit_mib)
        peak.start()
        run = be_quiet(quiet, seconds)
        statuses = sum((each.result() for each in mixes), Counter())
        peak.done.set()
        ended = sum(process.is_over() for process in cluster.processes)
    say(f"  statuses of the greedy tenants: {dict(sorted(statuses.items()))}")
    for error, count in run.errors.most_common(5):
        say(f"  quiet tenant, {count} times: {error}")
    appends = run.append_seconds
    figure = (
        f"{ended} nodes ended, peak {peak.mib} MiB; the quiet tenant had {run.errors.total()} errors in "
        f"{len(appends):,} rounds, appends in {statistics.median(appends) * 1000:.0f} ms, at most {max(appends):.1f} s"
    )
    return row("mix", f"{seconds} s at {limit_mib} MiB", figure, not ended and not run.errors)


def mix(options: argparse.Namespace) -> bool:
    """A seeded random mix of requests at the documented limits, beside a quiet tenant"""
    results = [mix_within(options, limit_mib) for limit_mib in options.limit or [256, 512]]
    return all(results)


def neighbour(options: argparse.Namespace) -> bool:
    """A quiet tenant's appends, beside a neighbour that is over its limit and retries at once"""
    medians: dict[str, list[float]] = {"alone": [], "beside": []}
    with running(options) as cluster, ProcessPoolExecutor(1) as pool:
        quiet = cluster.tenant("quiet")
        limited = cluster.tenant("limited", "--max-requests", "200")
        be_quiet(quiet, 1)
        for side in turns(list(medians), options.runs):
            seconds = BURST_S + options.seconds if side == "beside" else 0
            retries = pool.submit(greedy.retry_at_once, limited, 64, seconds)
            time.sleep(BURST_S)
            run = be_quiet(quiet, options.seconds)
            if run.errors:
                raise Failure(f"the quiet tenant got {run.errors}")
            medians[side].append(statistics.median(run.append_seconds) * 1000)
            say(f"  {side}: {medians[side][-1]:.2f} ms; the neighbour's statuses: {dict(retries.result())}")
    alone, beside = map(statistics.median, medians.values())
    figure = f"{beside:.2f} ms beside {alone:.2f} ms: {beside / alone:.2f}"
    return row("neighbour", "median append", figure, beside / alone <= 1.5)


def write_all(tenant: Tenant, method: str, streams: list[str]) -> None:
    connections = 32

    def write(first: int) -> None:
        session = Session(tenant, tenant.ports[first % NODES])
        for stream in streams[first::connections]:
            while (response := session.ask(method, stream, b"x")).status in (429, 503):
                time.sleep(0.1)
            if not 200 <= response.status < 300:
                raise Failure(f"{method} {stream}: {response}")
        session.close()

    with ThreadPoolExecutor(connections) as pool:
        list(pool.map(write, range(connections)))


def cost_with_pending(options: argparse.Namespace, pending: int) -> list[float]:
    """The CPU microseconds of a create and of an append, with the work that follows them."""
    count = 300 if options.quick else 3000
    with running(options) as cluster:
        tenant = cluster.tenant("tenant")
        session = Session(tenant, tenant.ports[0])

        def cost(method: str, streams: list[str]) -> float:
            before = cluster.cpu_seconds()
            write_all(tenant, method, streams)
            wait_until_idle(cluster)
            return (cluster.cpu_seconds() - before) / len(streams) * 1e6

        session.ask_json("PUT", "wakes", [])
        config = {"type": "pull-wake", "pattern": "tenant/linked/*", "wake_stream": "tenant/wakes"}
        if (response := session.ask_json("PUT", f"{greedy.SUBSCRIPTIONS}/idle", config)).status != 201:
            raise Failure(f"no subscription: {response}")
        # Both sides get stores of one size. With few links, most streams have no subscription.
        total = 2000 if options.quick else 100_000
        write_all(tenant, "PUT", [f"{'linked' if number < pending else 'other'}/{number}" for number in range(total)])
        for _ in range(12):
            wait_until_idle(cluster)
        streams = [f"linked/new-{number}" for number in range(count)]
        return [cost("PUT", streams), cost("POST", streams)]


def links(options: argparse.Namespace) -> bool:
    """CPU per create and per append with 100,000 pending links, beside 10"""
    few = cost_with_pending(options, 10)
    many = cost_with_pending(options, 100_000)
    results = [
        row("links", f"CPU per {what}", f"{large:.0f} µs beside {small:.0f}: {large / small:.2f}", large <= 1.5 * small)
        for what, small, large in zip(["create", "append"], few, many, strict=True)
    ]
    return all(results)


def sole(options: argparse.Namespace) -> bool:
    """Appends per second of a sole client, beside another build"""
    programs = {"this": options.weir, "other": options.beside}
    rates: dict[str, list[float]] = {side: [] for side in programs}
    for side in turns(list(programs), options.runs):
        with running(options, weir=programs[side]) as cluster:
            rates[side].append(measure(options, cluster, "append --connections 64 --streams 100")["per_second"])
        say(f"  {side}: {rates[side][-1]:,.0f} appends/s")
    this, other = map(statistics.median, rates.values())
    return row(
        "sole", "appends per second", f"{this:,.0f} beside {other:,.0f}: {this / other:.2f}", this >= 0.95 * other
    )


def handled_appends(cluster: Cluster) -> Counter[str]:
    """The buckets of the nodes' latency histogram, by their upper bounds."""
    return cluster.metric('weir_http_request_duration_seconds_bucket{operation="append",le=')


def overload(options: argparse.Namespace) -> bool:
    """4,000 writers that give up after 3 s and reconnect, at nodes with too little CPU time"""
    with running(options, lambda: CpuCgroup(options.cores)) as cluster, ProcessPoolExecutor(1) as pool:
        tenant = cluster.tenant("writers")
        write_all(tenant, "PUT", impatient.STREAMS)
        start = time.monotonic() + OVERLOAD_WARM_UP_S
        end = start + options.seconds
        writing = pool.submit(impatient.write, tenant, OVERLOAD_WRITERS, options.body_bytes, start, end)
        time.sleep(OVERLOAD_WARM_UP_S)
        before = handled_appends(cluster)
        queued = [cluster.unaccepted_connections()]
        while time.monotonic() < end:
            time.sleep(1)
            queued.append(cluster.unaccepted_connections())
        handled = handled_appends(cluster) - before
        durations = writing.result()
        cluster.check()
    say(f"  connections in the accept queues, each second: {queued}")
    say(f"  appends by the seconds within which they left their handlers: {dict(handled)}")
    for outcome, seconds in sorted(durations.items()):
        say(f"  {outcome}: {len(seconds) / options.seconds:,.0f}/s, median {statistics.median(seconds):.2f} s")
    if statistics.median(durations.get("timeout", [0])) > 1.2 * impatient.PATIENCE_S:
        raise Failure("the writers gave up late, so they lacked CPU time themselves")
    counts = Counter({outcome: len(seconds) for outcome, seconds in durations.items()})
    successes, refusals, timeouts = (counts[outcome] / counts.total() for outcome in ["204", "429", "timeout"])
    if successes == 1:
        raise Failure("the cluster kept up: lower --cores, or raise --body-bytes")
    figure = f"{successes:.0%} succeed, {refusals:.0%} get 429, {timeouts:.0%} time out"
    return row("overload", "appends", figure, successes > 0 and successes + refusals >= 0.95)


LINES = {"mix": mix, "neighbour": neighbour, "links": links, "sole": sole, "overload": overload}


def main() -> int:
    lines = "\n".join(f"  {name:<10} {work.__doc__}" for name, work in LINES.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"lines:\n{lines}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--beside", type=program, help="another build, for the line sole")
    parser.add_argument("--seed", type=int, default=1, help="of the mix")
    parser.add_argument("--mix-seconds", type=positive, help="the length of a mix (default: 600)")
    parser.add_argument("--limit", type=positive, action="append", help="MiB per node in a mix (default: 256 and 512)")
    parser.add_argument("--load", choices=greedy.LOADS, action="append", help="mix only these loads")
    parser.add_argument("--cores", type=float, default=0.1, help="per node in the line overload (default: %(default)s)")
    parser.add_argument(
        "--body-bytes", type=positive, default=16384, help="in the line overload (default: %(default)s)"
    )
    options = parse(parser, LINES, "what to measure; all when absent, sole only with --beside")
    if "sole" in options.lines and not options.beside:
        parser.error("the line sole needs --beside")
    allow_many_connections()
    print("| Line | What | Figure | Met |\n|---|---|---|---|", flush=True)
    is_met = True
    for name in options.lines or [name for name in LINES if name != "sole" or options.beside]:
        say(f"{name}: {LINES[name].__doc__}")
        try:
            is_met &= LINES[name](options)
        except (Failure, OSError) as failure:
            say(f"{name}: FAILED: {failure}")
            is_met = False
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
