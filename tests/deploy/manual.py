"""Whether the commands in src/docs/kubernetes.md wait for what they need."""

import re

from rules_workload import seconds

STOP = "--replicas=0"
# `scale` returns at once, and the pods go on meanwhile. `wait` gives up after 30 s by itself.
WAIT = re.compile(r" &&\nkubectl -n weir wait --for=delete pod -l \S+ --timeout=(\w+)\b")
# What is broken on purpose: a part of the text, and what it becomes.
MUTATIONS = [(f"{STOP} &&", STOP), ("name=weir --timeout=5m", "name=weir"), ("--timeout=5m", "--timeout=30s")]


def broken(text, grace):
    """A sentence for each thing that is wrong."""
    stops = [found.end() for found in re.finditer(re.escape(STOP), text)]
    if not stops:
        yield f"kubernetes.md: no command has {STOP}, so nothing was checked"
    for end in stops:
        line = text.count("\n", 0, end) + 1
        wait = WAIT.match(text, end)
        if wait is None:
            yield f"kubernetes.md:{line}: nothing waits until the pods are deleted"
        elif seconds(wait[1]) <= grace:
            yield f"kubernetes.md:{line}: the pods may take {grace} s to end, and the wait ends after {wait[1]}"


def unnoticed(text, grace):
    """Every mutation that goes unnoticed."""
    for old, changed in MUTATIONS:
        assert old in text, f"{old} is not in kubernetes.md"
        if not list(broken(text.replace(old, changed), grace)):
            yield f"kubernetes.md: '{changed}' instead of '{old}' was not noticed"
