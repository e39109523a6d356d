"""Starts, kills and restarts nodes for the Python tests and benchmarks, finds ports, and waits for conditions.

The kit needs only the standard library. A script that is run directly appends `tests/kit/python` to `sys.path`.
The module `bucket` gives cold tiers a bucket on the Rust kit's S3 server. `Disk` and `Links` model a cloud's
volumes and network, and need a C compiler.
"""

from .cluster import DevCluster, cluster_of, running, settle
from .disk import GP3, UNLIMITED, Disk, DiskCounts, Speed
from .links import Links
from .node import Node, announce_fault
from .ports import Addresses, claimed, free_addresses, free_base_port, free_dev_addresses
from .process import Process, environment, run
from .waiting import TIMEOUT_S, Failure, attempts, wait_until

__all__ = [
    "GP3",
    "TIMEOUT_S",
    "UNLIMITED",
    "Addresses",
    "DevCluster",
    "Disk",
    "DiskCounts",
    "Failure",
    "Links",
    "Node",
    "Process",
    "Speed",
    "announce_fault",
    "attempts",
    "claimed",
    "cluster_of",
    "environment",
    "free_addresses",
    "free_base_port",
    "free_dev_addresses",
    "run",
    "running",
    "settle",
    "wait_until",
]
