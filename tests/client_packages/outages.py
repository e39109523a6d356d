"""Writers behind proxies that lose, cut and buffer responses, while nodes are killed and a group is split."""

import itertools
import os
import secrets
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from gateway import Gateway
from support import Case, until
from weir_client import Weir

FAULTS = ["lost", "cut", "ended early", "buffered"]


class Cluster:
    """Three nodes on a loopback address of their own, where no other test takes their ports."""

    def __init__(self, directory):
        host = ".".join(["127", *(str(1 + secrets.randbelow(254)) for _ in range(3))])
        self.clients, self.peers, self.admins = (
            [f"{host}:{base + node}" for node in range(3)] for base in [22900, 22910, 22920]
        )
        self.directory = directory
        self.processes = {}

    def start(self, node):
        addresses = [
            "--listen",
            self.clients[node],
            "--peer-listen",
            self.peers[node],
            "--admin-listen",
            self.admins[node],
        ]
        flags = [*addresses, "--nodes", ",".join(self.peers), "--data-dir", f"{self.directory}/{node}"]
        self.processes[node] = subprocess.Popen([os.environ["WEIR"], "serve", *flags], env={"WEIR_LOG_FILTER": "error"})

    def kill(self, node):
        self.processes[node].kill()
        self.processes[node].wait()

    def run(self, *arguments):
        command = [os.environ["WEIR"], "cluster", *arguments, "--admin-url", f"http://{self.admins[2]}"]
        done = subprocess.run(command, env={}, check=False, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr


class Outages(Case):
    def setUp(self):
        self.cluster = Cluster(self.enterContext(tempfile.TemporaryDirectory()))
        for node in range(3):
            self.cluster.start(node)
            self.addCleanup(self.cluster.kill, node)
        self.cluster.run("status", "--wait")
        self.faults = itertools.cycle([step for fault in FAULTS for step in [fault, None, None]])
        self.faults_met = set()
        self.streams_in_bulk = set()
        self.gateways = [self.enterContext(Gateway(f"http://{node}", self.spoil)) for node in self.cluster.clients]

    def spoil(self, exchange):
        """Each fault strikes after the node has stored the items."""
        streams = {item["stream"] for item in exchange.items if "json" in item}
        self.streams_in_bulk.update(streams)
        if not streams or not (fault := next(self.faults)):
            exchange.relay()
            return
        with exchange.upstream(exchange.body) as response:
            body = response.read()
        if response.status == 200:
            self.faults_met.add(fault)

        def chunks():
            yield body if fault == "buffered" else body[: len(body) * 3 // 5]
            if fault == "cut":
                exchange.drop()

        if fault == "lost":
            exchange.drop()
        exchange.respond(response.status, response.headers, chunks())

    def disturb(self, writers):
        def await_progress():
            """Every writer stores more and uses the bulk route, which meets every fault again."""
            for writer in writers:
                writer.flush()
            self.faults_met.clear()
            self.streams_in_bulk.clear()
            until(lambda: len(self.faults_met) == len(FAULTS) and len(self.streams_in_bulk) == len(writers))

        await_progress()
        self.cluster.run("split", "1", "--wait")
        for node in range(2):
            await_progress()
            self.cluster.kill(node)
            await_progress()
            self.cluster.start(node)
        await_progress()

    def test_each_message_is_stored_once_through_kills_and_a_split(self):
        client = self.enterContext(Weir([gateway.url for gateway in self.gateways], retry_for=300))
        writers = {f"r{number}": client.writer(f"r{number}", create={}).__enter__() for number in range(16)}
        count = 0
        with ThreadPoolExecutor() as pool:
            disturbed = pool.submit(self.disturb, writers.values())
            while not disturbed.done():
                for writer in writers.values():
                    writer.append(count)
                count += 1
                time.sleep(0.1)
            disturbed.result()
        for name, writer in writers.items():
            writer.close()
            self.assertEqual(client.read(name).messages, list(range(count)))
