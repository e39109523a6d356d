"""The sender: what travels together, what holds up nothing, and what happens without the bulk route."""

import asyncio
import contextlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from gateway import NDJSON, Gateway, problem
from support import NODES, TEXT, UNHURRIED, UnhurriedCase, new_name, timing_out, weir
from weir_client import AsyncWeir, Weir, WeirError
from weir_client._connection import Progress
from weir_client._rounds import Round, Rounds
from weir_kit import wait_until

# What a proxy may do with a bulk request.
WITHOUT_ROUTE = {
    "rewritten path": lambda exchange: exchange.refuse(404, "unknown-path"),
    "rewritten path with a login": lambda exchange: exchange.refuse(401, "login-needed"),
    "low limit": lambda exchange: exchange.refuse(413, "body-too-large"),
    "redirect": lambda exchange: exchange.respond(302, {"location": "/login"}),
    "page": lambda exchange: exchange.respond(200, {"content-type": "text/html"}, [b"<html>"]),
    "other lines": lambda exchange: exchange.respond(200, NDJSON, [b'{"ok":true}\n']),
    "reset": lambda exchange: exchange.drop(),
    **{code: lambda exchange, code=code: exchange.respond(code) for code in [401, 403, 404, 405, 413, 502, 503]},
}


def refusal(status, type, headers=None):
    return {"status": status, "headers": headers or {}, "problem": problem(type)}


@contextlib.contextmanager
def stalled_sender(writer):
    """Keeps the rounds and ticks of the sender's thread from falling between the statements of the block."""
    stalled, ended = threading.Event(), threading.Event()
    writer._outbox._sender.loop.call_soon_threadsafe(lambda: (stalled.set(), ended.wait()))
    stalled.wait()
    try:
        yield
    finally:
        ended.set()


class Sender(UnhurriedCase):
    def setUp(self):
        super().setUp()
        self.gateway = self.enterContext(Gateway(NODES[0]))
        self.gate = threading.Event()
        self.run_async = self.enterContext(asyncio.Runner()).run

    def tearDown(self):
        self.gate.set()

    def connect(self, **options):
        return self.enterContext(Weir(self.gateway.url, **(UNHURRIED | options)))

    def open_async(self, count, **options):
        """Returns the names, and their writers."""
        client = AsyncWeir(self.gateway.url, **(UNHURRIED | options))
        self.addCleanup(lambda: self.run_async(client.disconnect()))
        names = [new_name() for _ in range(count)]
        return names, self.finish(*(client.writer(name, create={}) for name in names))

    def finish(self, *works):
        async def gather():
            async with asyncio.timeout(120):
                return await asyncio.gather(*works)

        return self.run_async(gather())

    def append_together(self, writers, message):
        before = len(self.gateway.bulks)
        with stalled_sender(writers[0]):
            for writer in writers:
                writer.append(message)
        wait_until(lambda: len(self.gateway.bulks) > before)

    def on_bulk(self, rule):
        self.gateway.rule = lambda exchange: rule(exchange) if exchange.items else None

    def on_item(self, name, result):
        self.on_bulk(lambda exchange: exchange.respond(200, NDJSON, exchange.lines(name, result)))

    def hold(self):
        self.gate.wait()

    def test_writers_share_requests_within_the_limits(self):
        names, writers = self.open_async(40)
        self.append_together(writers, TEXT)
        self.finish(*(writer.flush() for writer in writers))
        self.assertEqual([item["stream"] for item in self.gateway.bulks[0]], names)
        # Together they are more than a request may have.
        self.append_together(writers, "x" * 30_000)
        self.finish(*(writer.close() for writer in writers))
        self.assertEqual(self.gateway.singles, [])
        for name, writer in zip(names, writers, strict=True):
            batch = weir.read(name)
            self.assertTrue(batch.messages == [TEXT, "x" * 30_000])
            self.assertEqual((batch.closed, batch.offset), (True, writer.position.offset))

    def test_rounds_overlap_only_while_they_wait_for_disks_and_links(self):
        def at_once(shortest_ms, usual_ms, has_written=True):
            rounds = Rounds()
            for second, ms in enumerate([shortest_ms, *[usual_ms] * 24]):
                rounds.end(Round(second, has_written=has_written), second + ms / 1000)
            count = 0
            while rounds.free_at() <= 25:
                rounds.begin(Round(25))
                count += 1
            self.assertAlmostEqual(rounds.free_at(), 25.025)
            return count

        self.assertEqual(at_once(3, 4), 4, "a cloud")
        self.assertEqual(at_once(3, 30), 1, "a busy cloud")
        self.assertEqual(at_once(0.5, 1), 1, "loopback")
        self.assertEqual(at_once(80, 80), 1, "a distant cluster")
        self.assertEqual(at_once(3, 4, False), 1, "only checks")

    def test_bytes_names_and_conditions_pass_unchanged(self):
        client = self.connect()
        for content_type in ["text/plain; charset=latin-1", "application/octet-stream"]:
            name = f'{new_name()}/a "b"?%2F ü'
            writer = client.writer(name, create={"content_type": content_type}, expected_offset="-1")
            writer.append(bytes(range(256)))
            writer.append("ü")
            self.assertEqual(
                weir.request("GET", weir.link(name, 60).partition("?")[0]).content, bytes(range(256)) + "ü".encode()
            )
        self.assert_fails("offset-mismatch", lambda: client.writer(name, expected_offset="-1").append("late"))
        self.assertEqual(self.gateway.singles, [])

    def test_interval_holds_back_neither_the_first_message_nor_a_flush(self):
        [name, _], [writer, other] = self.open_async(2, send_interval=3600)
        writer.append(1)
        wait_until(lambda: weir.read(name).messages == [1])
        for number in [2, 3]:
            writer.append(number)
            other.append(number)
            self.finish(other.flush())
        self.assertEqual(weir.read(name).messages, [1])
        self.finish(writer.flush())
        self.assertEqual(self.gateway.bulks[-1][0]["json"], [2, 3])

    def test_round_leaves_when_the_previous_one_has_ended(self):
        # The sender's clock stands still, so no wait for a time would end.
        now = time.monotonic()
        self.enterContext(mock.patch("weir_client._sender.time", monotonic=lambda: now))
        names, [first, *others] = self.open_async(3)
        self.on_bulk(lambda _: self.hold())
        self.append_together([first], 1)
        for writer in others:
            with stalled_sender(writer):
                writer.append(1)
        self.gate.set()
        wait_until(lambda: len(self.gateway.bulks) >= 2)
        self.assertEqual([[item["stream"] for item in items] for items in self.gateway.bulks], [names[:1], names[1:]])

    def test_slow_item_holds_up_nobody(self):
        [name, _], [slow, other] = self.open_async(2)
        self.on_item(name, self.hold)
        self.append_together([slow, other], 1)
        other.append(2)
        self.finish(other.close())
        self.assertEqual(weir.read(name).messages, [])
        self.gate.set()
        self.finish(slow.close())
        self.assertEqual(weir.read(name).messages, [1])

    def test_slow_item_behind_a_buffering_proxy_is_left_behind(self):
        def buffer(exchange):
            if name in exchange.path or any(item["stream"] == name for item in exchange.items):
                exchange.respond(504)

        [name, _], [slow, other] = self.open_async(2)
        self.gateway.rule = buffer
        self.append_together([slow, other], 1)
        self.finish(other.close())
        self.gateway.rule = lambda _: None
        self.finish(slow.close())
        self.assertEqual(weir.read(name).messages, [1])

    def test_buffering_proxy_holds_items_for_only_two_timeouts(self):
        def attempts():
            """Each item has a random pause of its own, so repetitions need not share a request. Probes have no message."""
            return [sum("json" in item for item in self.gateway.items_of(name)) for name in names]

        names, writers = self.open_async(2)
        self.on_bulk(lambda exchange: exchange.stay_silent())
        with timing_out(lambda _, call: call.is_bulk):
            self.append_together(writers, 1)
            self.finish(*(writer.flush() for writer in writers))
        # The gateway may read a request after the client has given it up.
        wait_until(lambda: min(attempts()) >= 2)
        self.assertEqual(attempts(), [2, 2])
        self.assertCountEqual(self.gateway.singles, names)

    def test_refused_item_fails_only_its_writer(self):
        names, [closed, deleted, other] = self.open_async(3)
        weir.close(names[0])
        weir.delete(names[1])
        self.append_together([closed, deleted, other], 1)
        self.finish(other.close())
        error = self.assert_fails("stream-closed", lambda: self.finish(closed.flush()))
        self.assertEqual((error.status, error.headers["Stream-Closed"], error.is_outcome_unknown), (409, "true", False))
        self.assert_fails("stream-not-found", lambda: self.finish(deleted.flush()))
        self.assertEqual(self.gateway.singles, [])

    def test_repeated_item_stays_the_same_and_apart_from_fresh_ones(self):
        def attempts():
            return [items for items in self.gateway.bulks if any(item["stream"] == name for item in items)]

        [name, _], [unlucky, other] = self.open_async(2)
        self.on_item(name, lambda: None if self.gate.is_set() else refusal(503, "unavailable"))
        self.append_together([unlucky], 1)
        unlucky.append(2)
        wait_until(lambda: other.append(0) or len(attempts()) >= 4)
        self.finish(other.close())
        self.assertEqual(attempts()[:4], [attempts()[0]] * 4)
        self.gate.set()
        self.finish(unlucky.close())
        self.assertEqual(weir.read(name).messages, [1, 2])

    def test_unavailable_item_lets_a_load_balancer_choose_again(self):
        def refuse_on_first_connection(exchange):
            connections.append(exchange)
            if exchange is connections[0]:
                exchange.respond(200, NDJSON, exchange.lines(name, lambda: refusal(503, "unavailable")))

        connections = []
        self.on_bulk(refuse_on_first_connection)
        self.connect().writer(name := new_name(), create={}).append(1)
        self.assertEqual(connections.count(connections[0]), 1)

    def connect_with_second_node(self):
        second = self.enterContext(Gateway(NODES[1]))
        return self.enterContext(Weir([self.gateway.url, second.url], **UNHURRIED)), second

    def test_unavailable_group_takes_no_other_writer_to_a_silent_node(self):
        client, second = self.connect_with_second_node()
        unlucky = client.writer(name := new_name(), create={}).__enter__()
        other = client.writer(new_name(), create={})
        second.rule = lambda exchange: self.hold() if name.encode() in exchange.body else None
        self.on_item(name, lambda: refusal(503, "unavailable"))
        unlucky.append(1)
        wait_until(lambda: second.bulks)
        other.append(1)
        self.assertEqual([item["stream"] for items in second.bulks for item in items], [name])

    def test_call_to_an_unavailable_group_takes_no_writer_to_a_silent_node(self):
        client, second = self.connect_with_second_node()
        nodes_in_use = []
        self.gateway.rule = lambda exchange: exchange.refuse(503, "unavailable")
        second.rule = lambda _: nodes_in_use.append(client.link("any", 60))
        client.head(new_name())
        self.assertIn(self.gateway.url, nodes_in_use[0])

    def test_call_that_fails_at_every_node_moves_no_writer(self):
        client, second = self.connect_with_second_node()
        pauses = iter(["0", "0", "3600"])
        self.gateway.rule = second.rule = lambda exchange: exchange.respond(503, {"retry-after": next(pauses)})
        self.assert_fails("unavailable", lambda: client.head(new_name()))
        self.assertIn(self.gateway.url, client.link("any", 60))

    def test_writer_avoids_a_node_without_its_group_and_the_client_one_that_serves_nothing(self):
        def refuse_while_serving():
            other.append(0)
            return refusal(503, "unavailable")

        client, second = self.connect_with_second_node()
        unlucky = client.writer(name := new_name(), create={})
        other = client.writer(new_name(), create={})
        self.on_item(name, refuse_while_serving)
        for number in range(3):
            unlucky.append(number)
            other.append(number)
        self.assertEqual([items[0]["stream"] for items in self.gateway.bulks].count(name), 1)
        self.assertEqual([items[0]["stream"] for items in second.bulks], [name] * 3)
        self.on_bulk(lambda exchange: exchange.drop())
        other.append(3)
        self.assertIn(second.url, client.link(name, 60))

    def test_closing_batch_is_not_sent_if_its_writer_fails_while_it_is_cut(self):
        def fail_and_cut(now):
            outbox.fail(WeirError("cancelled in another thread"))
            return cut_batch(now)

        async def close_together():
            with stalled_sender(failing):
                failing.append(1)
                closes = asyncio.gather(failing.close(), other.close(), return_exceptions=True)
                await asyncio.sleep(0)
            self.assertEqual(await closes, [outbox.failure, None])

        # The batch would share a request with the other writer's, so the gateway would have it by the end of that close.
        (name, _), (failing, other) = self.open_async(2)
        outbox = failing._outbox
        cut_batch = outbox._cut_batch
        with mock.patch.object(outbox, "_cut_batch", fail_and_cut):
            self.finish(close_together())
        self.assertEqual(self.gateway.items_of(name), [])

    def test_repeated_check_delays_neither_a_keep_alive_nor_a_message(self):
        def limit_checks(exchange):
            if exchange.items[0].get("method") == "HEAD":
                exchange.respond(200, NDJSON, exchange.lines(name, lambda: limited))

        def repetitions():
            return sum("repeating" in line and name in line for line in logs.output)

        limited = refusal(429, "limit-reached", {"retry-after": "200"})
        self.on_bulk(limit_checks)
        writer = self.connect().writer(name := new_name(), create={"writer_timeout_seconds": 600})
        with self.assertLogs("weir_client") as logs, writer:
            wait_until(lambda: self.gateway.keep_alives(name) == 1)
            aborted = writer.aborted
            wait_until(lambda: repetitions() == 1)
            # It makes the next one due, without a writer timeout that could run out.
            writer._outbox._keep_alive_at = 0
            wait_until(lambda: self.gateway.keep_alives(name) == 2)
            wait_until(lambda: repetitions() == 2)
            writer.append(1)
            wait_until(lambda: weir.read(name).messages)
            self.assertFalse(aborted.is_set())

    def test_keep_alives_overtake_a_batch_that_has_timed_out_but_not_one_that_is_slow(self):
        with self.connect().writer(name := new_name(), create={"writer_timeout_seconds": 600}) as writer:
            wait_until(lambda: self.gateway.keep_alives(name) == 1)
            writer.append(1)
            writer.flush()
            self.on_bulk(lambda _: self.hold())
            writer.append(2)
            wait_until(lambda: self.gateway.items_of(name)[-1].get("json") == [2])
            # It makes them due, without a writer timeout that could run out.
            writer._outbox.producer.overdue_seconds = 0
            writer._outbox._keep_alive_at = 0
            self.assertIsNone(writer._outbox.take_overdue_keep_alive(time.monotonic()))
            writer._outbox._in_flight.progress = Progress(None, timeouts=1)
            wait_until(lambda: self.gateway.keep_alives(name) >= 3)
            self.gate.set()
        self.assertEqual(weir.read(name).messages, [1, 2])

    def test_refusal_alone_tells_a_timeout_from_a_stop(self):
        def write():
            self.connect().writer(name, create={"writer_timeout_seconds": 300}).append(1)

        for headers, abandoned in [({"weir-abandoned": "true"}, True), ({}, False)]:
            self.gateway.bulks.clear()
            self.on_item(name := new_name(), lambda headers=headers: refusal(409, "stream-closed", headers))
            self.assertEqual(self.assert_fails("stream-closed", write).abandoned, abandoned)
            self.assertEqual(len(self.gateway.bulks), 1)

    def test_item_gives_up_as_a_single_request_does(self):
        writer = self.connect().writer(name := new_name(), create={})
        results = [refusal(503, "outcome-unknown"), refusal(503, "unavailable", {"retry-after": "3600"})]
        self.on_item(name, lambda: results.pop(0))
        self.assertTrue(self.assert_fails("unavailable", lambda: writer.append(1)).is_outcome_unknown)

    def test_rate_limit_lengthens_the_interval(self):
        [name], [writer] = self.open_async(1)
        results = [refusal(429, "limit-reached")] * 4
        self.on_item(name, lambda: results.pop() if results else None)
        with mock.patch("weir_client._repeat.SLOWDOWN_HALF_LIFE_SECONDS", 1e9):
            # A flush could let the next message skip the interval.
            empty = writer.position
            writer.append(0)
            wait_until(lambda: writer.position != empty)
            began, before = time.monotonic(), len(self.gateway.bulks)
            self.append_together([writer], 0)
            wait_until(lambda: writer.append(0) or len(self.gateway.bulks) >= before + 2)
        self.assertGreater(time.monotonic() - began, 0.39)

    def test_large_message_goes_alone(self):
        [name, _], [large, other] = self.open_async(2)
        self.gateway.rule = lambda exchange: self.hold() if len(exchange.body) > 100_000 else None
        large.append("x" * 100_000)
        other.append(1)
        wait_until(lambda: self.gateway.singles)
        self.finish(other.close())
        self.gate.set()
        self.finish(large.flush())
        self.assertEqual(self.gateway.singles, [name])

    def test_large_message_leaves_a_node_that_reads_nothing(self):
        def is_frozen(node, _):
            return node.endswith(f":{port}")

        def refuse_appends(exchange):
            if exchange.is_single:
                exchange.refuse(503, "unavailable")

        port = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        first = self.enterContext(Gateway(NODES[0], refuse_appends))
        with (
            timing_out(is_frozen),
            Weir([first.url, f"http://127.0.0.1:{port}", self.gateway.url], **UNHURRIED) as client,
        ):
            client.writer(name := new_name(), create={}).append("x" * 3_000_000)
        self.assertEqual(self.gateway.singles, [name])

    def test_ready_waits_until_the_queue_drains_or_the_writer_fails(self):
        client = self.connect()
        names = [new_name(), new_name()]
        writers = [client.writer(name, create={}).__enter__() for name in names]
        self.gateway.rule = lambda _: self.hold()
        for writer in writers:
            writer.append(1)
            writer.ready()
            for _ in range(15):
                writer.append("x" * 100_000)
        with ThreadPoolExecutor() as pool:
            drained, failed = (pool.submit(writer.ready) for writer in writers)
            weir.close(names[1])
            were_waiting = not drained.done() and not failed.done()
            self.gate.set()
            drained.result(60)
            self.assert_fails("stream-closed", lambda: failed.result(60))
        self.assertTrue(were_waiting)
        self.assert_fails("stream-closed", writers[1].ready)

    def test_idle_writers_are_checked_together_and_only_if_watched(self):
        names, writers = self.open_async(4)
        with stalled_sender(writers[0]):
            events = [writer.aborted for writer in writers[:3]]
        wait_until(lambda: self.gateway.bulks)
        self.assertEqual(len(self.gateway.bulks[0]), 3)
        weir.delete(names[0])
        self.finish(events[0].wait())
        self.assert_fails("stream-not-found", lambda: writers[0].append(1))
        sent = {(item["stream"], item["method"]) for items in self.gateway.bulks for item in items}
        self.assertEqual(sent, {(name, "HEAD") for name in names[:3]})

    def test_check_without_the_route_finds_the_stream_missing(self):
        self.gateway.rule = lambda exchange: exchange.respond(404) if exchange.items else None
        [name], [writer] = self.open_async(1)
        weir.delete(name)
        self.finish(writer.aborted.wait())
        self.assert_fails("stream-not-found", lambda: writer.append(1))

    def test_idle_writer_survives_a_full_disk(self):
        self.on_item(name := new_name(), lambda: None if len(self.gateway.bulks) > 1 else refusal(507, "storage-full"))
        with self.connect().writer(name, create={"writer_timeout_seconds": 300}):
            wait_until(lambda: self.gateway.bulks)

    def test_writers_fall_back_and_return(self):
        def fall_back(rule):
            def without_route(exchange):
                if exchange.items:
                    rule(exchange)

            def append():
                """Returns whether it needed no single request."""
                before = len(gateway.singles)
                sent.append(len(sent))
                writer.append(sent[-1])
                return len(gateway.singles) == before

            sent = []
            with Gateway(NODES[0], without_route) as gateway, Weir(gateway.url, **UNHURRIED) as client:
                writer = client.writer(name := new_name(), create={})
                self.assertEqual([append(), append(), append()], [False] * 3)
                gateway.rule = lambda _: None
                wait_until(append, poll_s=0.25)
            self.assertEqual(weir.read(name).messages, sent)

        with ThreadPoolExecutor(5) as pool:
            for kind, work in {kind: pool.submit(fall_back, rule) for kind, rule in WITHOUT_ROUTE.items()}.items():
                with self.subTest(kind):
                    work.result()

    def test_single_append_decides_even_without_retries(self):
        self.on_bulk(WITHOUT_ROUTE[502])
        self.connect(retry_for=0).writer(name := new_name(), create={}).append(1)
        self.assertEqual(weir.read(name).messages, [1])

    def test_slow_creates_hold_up_no_other(self):
        barrier = threading.Barrier(20, timeout=60)
        self.gateway.rule = lambda exchange: barrier.wait() if exchange.command == "PUT" else None
        names, _ = self.open_async(barrier.parties)
        self.assertTrue(all(map(weir.head, names)))

    def test_dead_group_takes_no_places_without_the_route(self):
        def rule(exchange):
            if exchange.items:
                exchange.respond(404)
            elif name not in exchange.path:
                self.hold()

        [name, *_], [healthy, *stuck] = self.open_async(61)
        self.gateway.rule = rule
        began = time.monotonic()
        self.append_together(stuck, 1)
        wait_until(lambda: len(self.gateway.singles) == len(stuck))
        # They have not all begun at once.
        self.assertGreater(time.monotonic() - began, 0.09)
        healthy.append(1)
        self.finish(healthy.close())
