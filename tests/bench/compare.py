"""Measures the lines of one workload together."""

from argparse import Namespace

from figures import Figure, cpu_cores, errors, median
from lines import LINES, Workload
from sides import sides_of, take_turns


def compare(options: Namespace, workload: Workload, names: list[str]) -> list[Figure]:
    peers = [peer for name in names for peer in LINES[name].peers]
    runs = take_turns(options, workload, sides_of(options, peers))
    results = []
    for name in names:
        own = {side: runs[side] for side in sides_of(options, LINES[name].peers)}
        weir = median(own["weir"], workload.pick)
        failed = errors(run for side in ("weir", "weir-16", "tls", "nginx") for run in own.get(side, []))
        more = {"runs": own, "weir_client_cores": cpu_cores(own["weir"]), "weir_errors": failed}
        figure = Figure(name, workload.unit, weir, "no errors", met=not failed, more=more)
        for peer in [peer for peer in LINES[name].peers if peer in own][:1]:
            figure.peer, figure.peer_name = median(own[peer], workload.pick), peer
            figure.ratio = workload.ratio(weir, figure.peer)
            figure.more |= {"peer_client_cores": cpu_cores(own[peer]), "peer_errors": errors(own[peer])}
        results.append(figure)
    return results
