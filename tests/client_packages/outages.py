"""Writers behind proxies that lose, cut and buffer responses, while nodes are killed and a group is split."""

import itertools
import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from gateway import Gateway
from support import Case
from weir_client import Weir
from weir_kit import cluster_of, free_addresses, running, settle, wait_until

FAULTS = ["lost", "cut", "ended early", "buffered"]


class Outages(Case):
    def setUp(self):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.nodes = cluster_of(Path(os.environ["WEIR"]), home, free_addresses(3))
        for node in self.nodes:
            node.variables = {"WEIR_LOG_FILTER": "error"}
        self.enterContext(running(self.nodes, forward_logs=True))
        settle(self.nodes)
        self.faults = itertools.cycle([step for fault in FAULTS for step in [fault, None, None]])
        self.faults_met = set()
        self.streams_in_bulk = set()
        self.gateways = [self.enterContext(Gateway(node.url, self.spoil)) for node in self.nodes]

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
            wait_until(lambda: len(self.faults_met) == len(FAULTS) and len(self.streams_in_bulk) == len(writers))

        await_progress()
        self.nodes[2].require("cluster", "split", "1", "--wait")
        for node in self.nodes[:2]:
            await_progress()
            node.kill()
            await_progress()
            node.start()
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
