"""Measures the lines of one workload together."""

from argparse import Namespace

from figures import Figure, cpu_cores, errors, median
from lines import LINES, Workload
from sides import take_turns


def compare(options: Namespace, workload: Workload, names: list[str]) -> list[Figure]:
    builds = ["weir", "before"] if options.before else ["weir"]
    peers = dict.fromkeys(peer for name in names for peer in LINES[name].peers)
    runs = take_turns(options, workload, [*builds, *peers])
    results = []
    for name in names:
        peer = LINES[name].peers[0]
        weir, other = median(runs["weir"], workload.pick), median(runs[peer], workload.pick)
        own = {side: runs[side] for side in builds + LINES[name].peers}
        more = {
            "runs": own,
            "weir_client_cores": cpu_cores(own["weir"]),
            "peer_client_cores": cpu_cores(own[peer]),
            "weir_errors": errors(run for side in ("weir", "tls", "nginx") for run in own.get(side, [])),
            "peer_errors": errors(own[peer]),
        }
        ratio, met = workload.ratio(weir, other), not more["weir_errors"]
        results.append(Figure(name, workload.unit, weir, "no errors", other, peer, ratio, met, more))
    return results
