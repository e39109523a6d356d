#!/usr/bin/env python3
"""Measures what subscriptions cost, and how soon they wake. README.md says what the lines are."""

import argparse
import http.client
import json
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, wait_until

import figures
from alone import is_served
from figures import say
from load import ROOT, Connection, Load, Receiver, in_threads, next_offset
from options import parse
from processes import Home, cpu_seconds, resident_bytes
from servers import WeirDev
from side_by_side import alternate, bench, time_args

SUBSCRIPTIONS = f"{ROOT}/__ds/subscriptions"
# Appends per second where latency is measured, each to another stream.
RATE = 100


def row(line, what, value):
    """A figure, as a row of the table."""
    print(f"| `{line}` | {what} | {value} |", flush=True)


def subscribe(port, count, config):
    """Creates subscriptions. `config(number)` is the body of each."""
    with Load() as load:
        in_threads(
            port,
            count,
            lambda connection, number: connection.ask(
                "PUT", f"{SUBSCRIPTIONS}/agent-{number}", json.dumps(config(number)).encode()
            ),
        )
    say(f"  {count} subscriptions after {load.seconds:.1f} s; {load.note()}")
    return load


def idle(context):
    """100,000 subscriptions with one stream each: creation, memory, start, and appends beside streams without any"""
    count = 200 if context.quick else 100_000
    appends, settle_s = (100, 2) if context.quick else (3_000, 30)
    per_run = count // context.runs
    with Home(context.directory) as home, WeirDev(context.weir, home).start() as server:
        # Each run has its own streams, so that it finds all subscriptions asleep.
        for run in range(context.runs):
            bench(context, "create", server, "--count", per_run, "--prefix", f"linked-{run}")
            bench(context, "create", server, "--count", appends, "--prefix", f"plain-{run}")
        Connection(server.port).ask("PUT", f"{ROOT}/wakes")
        time.sleep(settle_s)
        before = resident_bytes(server.process.pid)
        wake = {"type": "pull-wake", "wake_stream": "wakes"}
        made = subscribe(
            server.port,
            count,
            lambda number: {**wake, "streams": [f"linked-{number % context.runs}-{number // context.runs}"]},
        )
        row("idle", f"{count:,} subscriptions are created", f"{made.seconds:,.1f} s")
        time.sleep(settle_s)
        after = resident_bytes(server.process.pid)
        row("idle", "resident memory per subscription", f"{(after - before) / count:,.0f} B")
        started, woken = start_again(server)
        row("idle", "start after kill -9, until a read and a write succeed", f"{started:.2f} s")
        row("idle", "until an append leads to a wake", f"{woken:.2f} s")
        time.sleep(settle_s)
        row("idle", "resident memory after the start", f"{resident_bytes(server.process.pid) / 2**20:,.0f} MiB")
        rare = ("--connections", 1, "--rate", RATE, "--streams", appends, "--count", appends)
        busy = ("--connections", 64, "--streams", 100, *time_args(context))
        for what, args in ((f"an append, {RATE} per second, each wakes", rare), ("appends to 100 streams", busy)):
            beside(context, server, what, args)


def start_again(server):
    """Seconds from the start after a kill until the node serves, and until it wakes somebody."""
    head, _ = Connection(server.port).ask("HEAD", f"{ROOT}/wakes")
    server.process.kill()
    begun = time.monotonic()
    server.start(wait=False)
    path = f"{ROOT}/linked-0-0"
    wait_until(lambda: is_served(server, "GET", f"{path}?offset=-1"), "a read", poll_s=0.002)
    wait_until(lambda: is_served(server, "POST", path, b"x"), "a write", poll_s=0.002)
    started = time.monotonic() - begun
    connection, tail = Connection(server.port), next_offset(head)
    wait_until(lambda: next_offset(connection.ask("HEAD", f"{ROOT}/wakes")[0]) != tail, "a wake", poll_s=0.002)
    return started, time.monotonic() - begun


def beside(context, server, what, args):
    """Appends to linked streams, and to others of the same server, in turn."""
    runs = {"linked": [], "plain": []}
    for run in range(context.runs):
        for side in list(runs) if run % 2 else reversed(runs):
            runs[side].append(bench(context, "append", server, *args, "--prefix", f"{side}-{run}"))
            figures.show_run(side, runs[side][-1])
    for side, name in (("linked", "with a subscription"), ("plain", "without")):
        row("idle", f"{what}, {name}", outcome(runs[side]))


def outcome(runs):
    """Medians of runs of `weir bench append`."""
    latency = [statistics.median(run["latency_us"][name] for run in runs) / 1000 for name in ("p50", "p99")]
    text = f"{figures.median(runs, figures.throughput):,.0f}/s, p50 {latency[0]:.2f} ms, p99 {latency[1]:.2f} ms"
    errors = figures.errors(runs)
    return f"{text}, errors {errors}" if errors else text


def webhooks(context, line, subscriptions, config):
    """The time from appends, each to another stream, until a webhook names that stream as pending."""
    count, appends = (500, 200) if context.quick else (10_000, 6_000)
    with Home(context.directory) as home, WeirDev(context.weir, home).start() as server, Receiver() as receiver:
        in_threads(server.port, count, lambda connection, number: connection.ask("PUT", f"{ROOT}/orders/{number}"))
        hook = {"type": "webhook", "webhook": {"url": receiver.url}}
        subscribe(server.port, subscriptions or count, lambda number: {**hook, **config(number)})
        time.sleep(2 if context.quick else 10)
        begun, answered = time.monotonic() + 0.1, {}

        def append(connection, number):
            time.sleep(max(0, begun + number / RATE - time.monotonic()))
            connection.ask("POST", f"{ROOT}/orders/{number}", b"{}")
            answered[f"orders/{number}"] = time.monotonic()

        with Load() as load:
            in_threads(server.port, appends, append)
        wakes, seconds = receiver.wakes, time.monotonic() - begun
        wait_until(lambda: len(receiver.arrived) >= appends, "all webhooks")
        say(f"  {receiver.wakes} webhooks for {appends} appends; {load.note()}")
        for what, moments in (("an append", answered), ("from an append to its webhook", receiver.arrived)):
            times = [moments[f"orders/{number}"] - begun - number / RATE for number in range(appends)]
            p50, p99 = (statistics.quantiles(times, n=100)[place - 1] * 1000 for place in (50, 99))
            row(line, f"{what}, {appends / seconds:.0f} per second", f"p50 {p50:,.1f} ms, p99 {p99:,.1f} ms")
        row(line, "webhooks", f"{wakes / seconds:.0f}/s of {receiver.bytes / receiver.wakes / 1000:,.1f} kB")


def pattern(context):
    """One webhook subscription whose pattern matches 10,000 streams, 100 appends per second"""
    webhooks(context, "pattern", 1, lambda _: {"pattern": "orders/*"})


def agents(context):
    """10,000 webhook subscriptions with one stream each, 100 wakes per second"""
    webhooks(context, "agents", None, lambda number: {"streams": [f"orders/{number}"]})


def wake_cost(context: argparse.Namespace, links: int) -> tuple[float, float, float]:
    """Processor seconds, latency and bytes of one append with its wake. Wakes do not overlap."""
    wakes = 200 if context.quick else 3_000
    with Home(context.directory) as home, WeirDev(context.weir, home).start() as server, Receiver() as receiver:
        in_threads(server.port, links, lambda connection, number: connection.ask("PUT", f"{ROOT}/orders/{number}"))
        config = {"type": "webhook", "webhook": {"url": receiver.url}, "pattern": "orders/*", "pending_only": True}
        subscribe(server.port, 1, lambda _: config)
        # The leader sets the watches after it has responded.
        time.sleep(10)
        connection, latencies, before = Connection(server.port), [], cpu_seconds(server.process.pid)
        for number in range(wakes):
            stream, begun = f"orders/{number % links}", time.monotonic()
            connection.ask("POST", f"{ROOT}/{stream}", b"{}")
            wait_until(lambda: receiver.arrived, "a webhook", poll_s=0.005)
            latencies.append(receiver.arrived.pop(stream) - begun)
        used = cpu_seconds(server.process.pid) - before
        return used / wakes, statistics.median(latencies), receiver.bytes / receiver.wakes


def pending(context: argparse.Namespace) -> None:
    """A wake that names pending streams only, at 10 and at 10,000 links; fails above twice the cost"""
    runs = [{links: wake_cost(context, links) for links in (10, 10_000)} for _ in range(context.runs)]
    costs = {}
    for links in runs[0]:
        costs[links], latency, size = map(statistics.median, zip(*(run[links] for run in runs), strict=True))
        figure = f"{costs[links] * 1000:.2f} ms of processor time, p50 {latency * 1000:.1f} ms, {size:.0f} B"
        row("pending", f"an append and its wake, {links:,} links", figure)
    ratio = costs[10_000] / costs[10]
    row("pending", "processor time at 10,000 links, relative to 10", f"{ratio:.2f}")
    if ratio > 2:
        raise Failure("the cost of a wake grows with the number of links")


def appends(context):
    """Appends without any subscription, beside another build (--beside)"""
    if not context.beside:
        raise Failure("--beside PROGRAM is missing")
    for connections, count in ((64, 150_000), (1, 20_000)):
        count //= 20 if context.quick else 1
        args = ("--connections", connections, "--streams", 100, "--prefix", "plain")

        def side(program, args=args, count=count):
            def run(home):
                with WeirDev(program, home).start() as server:
                    bench(context, "append", server, *args, "--count", count // 10)
                    before = cpu_seconds(server.process.pid)
                    run = bench(context, "append", server, *args, "--count", count)
                    return {**run, "server_us": (cpu_seconds(server.process.pid) - before) / count * 1e6}

            return run

        outcomes = alternate(context, {"this": side(context.weir), "other": side(context.beside)})
        for name, runs in outcomes.items():
            used = figures.median(runs, lambda run: run["server_us"])
            row(
                "appends",
                f"{connections} connections, {name} build",
                f"{outcome(runs)}, {used:.0f} us of processor time each",
            )


LINES = {"idle": idle, "pattern": pattern, "pending": pending, "agents": agents, "appends": appends}


def main():
    lines = "\n".join(f"  {name:<10} {work.__doc__}" for name, work in LINES.items())
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"lines:\n{lines}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--beside", type=Path, help="another build, for the line appends")
    lines_help = "what to measure; all when absent, appends only with --beside"
    options = parse(parser, LINES, lines_help, "small sizes: to see that it works")
    failed = False
    print("| Line | What | Figure |\n|---|---|---|", flush=True)
    for name in options.lines or [name for name in LINES if name != "appends" or options.beside]:
        say(f"{name}: {LINES[name].__doc__}")
        try:
            LINES[name](options)
        except (Failure, OSError, http.client.HTTPException) as failure:
            say(f"{name}: FAILED: {failure}")
            failed = True
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
