"""Runs a node on the machine of machine.c. Usage: main.py WEIR DIRECTORY idle|busy"""

import contextlib
import http.client
import re
import statistics
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Node, running, wait_until

WEIR, HOME, CASE = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
LIBRARY = HOME / "machine.so"
BUSY_FILE = HOME / "busy"

# The numbers of src/budget/README.md.
OTHER_THREADS = 16
POOL_THREADS_AT_256_MIB = 80
WORKERS = {"256MiB": 8, "64GiB": 96}

MAX_IDLE_MIB = 40
READERS = 64
READS = 40
CONTENT = b"0123456789abcdef" * 4096


def node_with(budget, groups):
    arguments = ["serve", "--data-dir", HOME / budget, "--memory-bytes", budget, "--groups", groups]
    return Node(WEIR, arguments, HOME / f"{budget}.log", {"LD_PRELOAD": str(LIBRARY), "BUSY_FILE": str(BUSY_FILE)})


def status(node, field):
    return int(re.search(rf"^{field}:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text(), re.MULTILINE)[1])


def connect(address):
    return contextlib.closing(http.client.HTTPConnection(address, timeout=120))


def call(connection, method, stream, body=None):
    """Repeats a request while the node is overloaded. Returns the response's body."""
    content = None

    def succeeds():
        nonlocal content
        connection.request(method, f"/v1/stream/{stream}", body, {"Content-Type": "text/plain"})
        response = connection.getresponse()
        content = response.read()
        assert response.status in (200, 201, 204, 429, 503), (response.status, content)
        return response.status < 300

    wait_until(succeeds, f"{method} {stream}", poll_s=0.2)
    return content


def idle():
    for budget, workers in WORKERS.items():
        node = node_with(budget, groups=2)
        with running([node], forward_logs=True):
            threads = status(node, "Threads")
            used_mib = status(node, "RssAnon") >> 10
            print(f"{budget}: {threads} threads, {used_mib} MiB")
            assert used_mib <= MAX_IDLE_MIB
            assert status(node, "THP_enabled") == 0
            assert workers < threads < workers + POOL_THREADS_AT_256_MIB


def catch_up_and_write(address, reader):
    with connect(address) as connection:
        for read in range(READS):
            page = call(connection, "GET", "history?offset=-1")
            assert page and CONTENT.startswith(page)
            if read == READS // 2:
                call(connection, "PUT", f"written/{reader}", CONTENT)


def busy():
    # With more groups than the pool has threads, they have to take turns.
    node = node_with("256MiB", groups=100)
    with running([node], forward_logs=True), ThreadPoolExecutor(READERS) as pool:
        with connect(node.client) as connection:
            call(connection, "PUT", "history", CONTENT)
        BUSY_FILE.touch()
        readers = [pool.submit(catch_up_and_write, node.client, reader) for reader in range(READERS)]
        samples = []
        while wait(readers, timeout=0.05).not_done:
            samples.append(status(node, "Threads"))
        for reader in readers:
            reader.result()
        # Not the maximum: a thread that has left the pool is still counted until it has exited.
        threads = statistics.median_low(samples)
        print(f"{threads} threads, {status(node, 'RssAnon') >> 10} MiB")
        assert threads <= WORKERS["256MiB"] + POOL_THREADS_AT_256_MIB + OTHER_THREADS


subprocess.run(["cc", "-shared", "-fPIC", "-o", LIBRARY, Path(__file__).with_name("machine.c"), "-ldl"], check=True)
{"idle": idle, "busy": busy}[CASE]()
