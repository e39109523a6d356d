"""Runs a workload on Weir alone, with each node in a memory cgroup."""

from argparse import Namespace
from contextlib import ExitStack

from weir_kit import Failure

import sides
from cgroup import Cgroup
from figures import Figure, Run, errors, say, show_run
from lines import SEARCHED, Workload
from processes import Home
from side_by_side import bench
from usage import measure


def limited(options: Namespace, workload: Workload, name: str) -> list[Figure]:
    """All runs use the same nodes. These survive if none has ended, and each accepts an append afterwards."""
    load = f"{workload.load} --streams {options.token_streams}" if workload in SEARCHED else workload.load
    runs: list[Run] = []
    with ExitStack() as stack:
        server = sides.weir(options, options.weir, workload, stack.enter_context(Home(options.directory)))
        cgroups = []
        for _ in range(workload.nodes):
            cgroups.append(Cgroup(options.memory_limit << 20))
            stack.callback(cgroups[-1].remove)
        stack.callback(server.kill)
        survived = True
        try:
            server.start(cgroups)
            if workload.at_follower:
                server.settle()
            for _ in range(options.runs):
                runs.append(measure(options, server, load, may_fail=True))
                show_run("weir", runs[-1])
            server.check()
            server.load_args = []
            for port in server.ports:
                bench(options, "append", server, "--count=1", "--streams=1", "--connections=1", urls=[server.url(port)])
        except Failure as failure:
            # A load that could not begin says nothing about the limit, unless the limit ended a node.
            if not runs and not any(cgroup.oom_kills() for cgroup in cgroups):
                raise
            say(f"  {failure}")
            survived = False
        more = {
            "runs": {"weir": runs},
            "limit_mib": options.memory_limit,
            "cgroup_peak_bytes": [cgroup.peak_bytes() for cgroup in cgroups],
            "oom_kills": sum(cgroup.oom_kills() for cgroup in cgroups),
            "weir_errors": errors(runs),
        }
    peak = max((run["peak_mib"] for run in runs), default=None)
    return [Figure(name, "MiB resident", peak, f"survives in {options.memory_limit} MiB", met=survived, more=more)]
