#!/usr/bin/env python3
"""Measures appends to three nodes while all of them scrub, beside the same cluster without a scrub."""

import argparse
import json
import sys
import threading
import urllib.request
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, wait_until

import figures
from options import parse
from processes import Home
from servers import WeirCluster
from side_by_side import bench, time_args

LINES = {"append-64": ("append", "--connections", 64, "--streams", 100, "--size", 256)}

# Writes 256 MiB, which is what the scrubs then read.
FILL = ("catch-up", "--connections", 16, "--streams", 16, "--duration", "1s")


def scrub(cluster, start):
    """Starts a scrub on each node that runs none, or only asks. Returns whether one is running."""
    request = urllib.request.Request(
        f"{cluster.admin_url(1)}/v1/cluster/scrub", b"{}" if start else None, {"Content-Type": "application/json"}
    )
    with urllib.request.urlopen(request, timeout=30) as response:
        return any(node["state"] == "running" for node in json.load(response)["nodes"])


def scrubbed_bytes(cluster):
    with urllib.request.urlopen(f"{cluster.admin_url(1)}/metrics", timeout=30) as response:
        return next(int(line.split()[1]) for line in response if line.startswith(b"weir_scrubbed_bytes_total "))


def measure(options, cluster, args, with_scrub):
    """One run. Both sides send the same number of requests to the admin port."""
    done = threading.Event()

    def keep_asking():
        while not done.wait(0.25):
            scrub(cluster, with_scrub)

    wait_until(lambda: not scrub(cluster, False), "the last scrub to end", timeout_s=300, poll_s=0.5)
    before = scrubbed_bytes(cluster)
    asking = threading.Thread(target=keep_asking)
    asking.start()
    try:
        run = bench(options, args[0], cluster, *args[1:], *time_args(options))
    finally:
        done.set()
        asking.join()
    run["scrubbed_mib"] = (scrubbed_bytes(cluster) - before) / 2**20
    if figures.errors([run]) or with_scrub != (run["scrubbed_mib"] > 0):
        raise Failure(f"the run is not valid: {run}")
    figures.show_run("scrub" if with_scrub else "no scrub", run)
    return run


def main():
    options = parse(argparse.ArgumentParser(description=__doc__), LINES, "what to measure; default: all")
    print("| Line | Side | Appends/s | Ratio | p99 | Scrubbed per node and run |\n|---|---|---|---|---|---|")
    # A periodic scrub would fall into the runs without one.
    flags = ("--groups", 16, "--scrub-interval", "0s")
    with Home(options.directory) as home, WeirCluster(options.weir, home, flags) as cluster:
        cluster.start()
        bench(options, FILL[0], cluster, *FILL[1:])
        for name in options.lines or LINES:
            runs = {False: [], True: []}
            for number in range(options.runs):
                for with_scrub in (False, True) if number % 2 == 0 else (True, False):
                    runs[with_scrub].append(measure(options, cluster, LINES[name], with_scrub))
            base = figures.median(runs[False], figures.throughput)
            for with_scrub, side in runs.items():
                rate, p99 = (figures.median(side, pick) for pick in (figures.throughput, figures.p99_ms))
                mib = figures.median(side, lambda run: run["scrubbed_mib"])
                label = "with a scrub" if with_scrub else "without"
                print(f"| `{name}` | {label} | {rate:,.0f} | {rate / base:.2f} | {p99:.1f} ms | {mib:.0f} MiB |")


if __name__ == "__main__":
    main()
