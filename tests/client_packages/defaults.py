"""Plain writers and readers in an ordinary application: exceptions, deploys, retried jobs and everyday values."""

import asyncio
import dataclasses
import datetime
import decimal
import enum
import gc
import logging
import time
import uuid
from types import SimpleNamespace
from unittest import mock

import httpx
from gateway import Gateway
from support import NODES, UNHURRIED, UnhurriedCase, collect, new_name, weir
from weir_client import AsyncWeir, Weir, WeirError
from weir_kit import wait_until

TOLD = {"create": {}, "error_message": "failed"}


class Writers(UnhurriedCase):
    def assert_told(self, name):
        batch = weir.read(name)
        self.assertEqual((batch.messages, batch.closed), ([1, "failed"], True))

    def test_disconnect_stores_the_error_message_and_fails_the_block(self):
        async def write(name):
            client = AsyncWeir(NODES, **UNHURRIED)
            async with client.writer(name, **TOLD) as writer:
                writer.append(1)
                await client.disconnect()

        self.assertRaisesRegex(ValueError, "error message", asyncio.run, write(name := new_name()))
        self.assert_told(name)

    def test_end_of_the_loop_stores_the_error_message_of_a_task_that_is_slow_to_unwind(self):
        async def write(name, begun):
            async with AsyncWeir(NODES, **UNHURRIED).writer(name, **TOLD) as writer:
                writer.append(1)
                begun.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    await asyncio.to_thread(weir.head, name)

        async def main(name):
            begun = asyncio.Event()
            task = asyncio.create_task(write(name, begun))
            await begun.wait()
            return task

        asyncio.run(main(name := new_name()))
        self.assert_told(name)

    def test_forgotten_writer_stores_its_error_message(self):
        weir.writer(name := new_name(), **TOLD).append(1)
        gc.collect()
        self.assertEqual(collect(weir.follow(name)), [1, "failed"])

    def test_message_that_is_too_large_ends_the_stream_with_the_error_message(self):
        for flushes in [True, False]:
            with self.assertRaises(WeirError) as caught, weir.writer(name := new_name(), **TOLD) as writer:
                writer.append(1)
                writer.append("x" * 17_000_000)
                if flushes:
                    writer.flush()
            self.assertEqual(caught.exception.type, "body-too-large")
            self.assert_told(name)

    def test_writer_outside_a_block_stores_its_error_message_after_a_refusal(self):
        writer = weir.writer(name := new_name(), **TOLD)
        writer.append(1)
        self.assert_fails("body-too-large", lambda: writer.append("x" * 17_000_000))
        self.assert_told(name)

    def test_keep_alives_come_in_time_for_a_ttl_that_is_shorter_than_the_writer_timeout(self):
        gateway, name = self.enterContext(Gateway(NODES[0])), new_name()
        create = {"ttl_seconds": 12, "writer_timeout_seconds": 6000}
        with Weir(gateway.url, **UNHURRIED) as client, client.writer(name, create=create):
            wait_until(lambda: gateway.keep_alives(name) >= 2, "two keep-alives")

    def test_exception_that_leaves_readers_waiting_is_reported(self):
        for create, count in [({}, 1), ({"writer_timeout_seconds": 600}, 0)]:
            with (
                mock.patch("weir_client._outbox.warn_once") as warn,
                self.assertRaises(KeyError),
                weir.writer(new_name(), create=create),
            ):
                raise KeyError
            self.assertEqual(warn.call_count, count)

    def test_writer_is_still_a_coroutine(self):
        async def write(name):
            async with AsyncWeir(NODES, **UNHURRIED) as client:
                writer = await asyncio.create_task(client.writer(name, create={}))
                await writer.close()
            await mock.create_autospec(AsyncWeir, instance=True).writer(name)

        asyncio.run(write(name := new_name()))
        self.assertTrue(weir.head(name).closed)

    def test_writer_continues_a_stream_that_exists_with_other_options_or_as_a_fork(self):
        weir.create(source := new_name(), messages=[1], ttl_seconds=600)
        weir.create(fork := new_name(), forked_from=source)
        for name in [source, fork]:
            with weir.writer(name, create={"ttl_seconds": 900}) as writer:
                writer.append(2)
            self.assertEqual(weir.read(name).messages, [1, 2])
            self.assert_fails("stream-closed", lambda name=name: weir.writer(name, create={"ttl_seconds": 600}))
        weir.create(text := new_name(), content_type="text/plain")
        self.assert_fails("stream-exists", lambda: weir.writer(text, create={}))

    def test_writers_with_the_same_fence_do_not_interleave(self):
        first = weir.writer(name := new_name(), fence="job ü", **TOLD)
        first.append(1)
        stored_at = time.time()
        wait_until(lambda: time.time() > stored_at + 0.001, "the next millisecond")
        with weir.writer(name, fence="job ü") as second:
            second.append(2)
            second.flush()
            self.assert_fails("producer-fenced", lambda: first.append(3))
            self.assert_fails("producer-fenced", first.close)
        self.assertEqual(weir.read(name).messages, [1, 2])

    def test_ordinary_values_are_stored_as_json(self):
        id = uuid.uuid4()
        values = [
            (SimpleNamespace(model_dump=lambda **_: {"text": "Hi"}), {"text": "Hi"}),
            (dataclasses.make_dataclass("Point", ["x"])(float("inf")), {"x": None}),
            ([float("nan"), "NaN", 2**70], [None, "NaN", 2**70]),
            (datetime.datetime(2027, 1, 2, 3, 4, tzinfo=datetime.UTC), "2027-01-02T03:04:00+00:00"),
            (id, str(id)),
            (decimal.Decimal("0.10"), "0.10"),
            (enum.Enum("Color", {"RED": "red"}).RED, "red"),
        ]
        with weir.writer(name := new_name(), create={}) as writer:
            for value, _ in values:
                writer.append({"value": value})
        self.assertEqual(weir.read(name).messages, [{"value": stored} for _, stored in values])

    def test_halves_of_an_emoji_are_joined_or_replaced(self):
        pieces = ["a\ud83c", "\udf0a", "\udf0ab\ud83c"]
        with weir.writer(written := new_name(), create={"content_type": "text/plain"}) as writer:
            for piece in pieces:
                writer.append(piece)
                writer.flush()
        weir.create(created := new_name(), content_type="text/plain", messages=pieces)
        for name in [written, created]:
            self.assertEqual(weir.read(name).messages, ["a🌊\ufffdb\ufffd"])

    def test_own_requests_are_not_logged_at_info(self):
        with self.assertLogs("httpx", logging.INFO) as logs:
            with weir.writer(new_name(), create={}) as writer:
                writer.append(1)
            httpx.get(f"{NODES[0]}/own", trust_env=False)
        self.assertEqual(["/own" in line for line in logs.output], [True])


class Readers(UnhurriedCase):
    def test_option_that_is_none_counts_as_missing(self):
        weir.create(name := new_name(), messages=[1], content_type=None, ttl_seconds=None)
        weir.writer(name, create=None, incarnation=None, expected_offset=None).close()
        for offset in [None, ""]:
            self.assertEqual(collect(weir.follow(name, offset=offset, tail=None, on_restart=None)), [1])
        self.assertEqual(collect(weir.pages_backwards(name, before=None, size=None)), [1])

    def test_reader_returns_control_while_its_stream_is_idle(self):
        position = weir.create(name := new_name(), messages=[1])
        batches = weir.follow(name, idle_seconds=0.01)
        self.assertEqual(next(batch for batch in batches if batch.up_to_date).messages, [1])
        for _ in range(2):
            idle = next(batches)
            self.assertEqual((idle.messages, idle.offset, idle.closed), ([], position.offset, False))
        weir.append(name, [2], close=True)
        self.assertEqual(collect(batches), [2])
        self.assertRaises(ValueError, collect, weir.follow(name, idle_seconds=0))

    def test_reader_returns_control_while_weir_is_silent_and_ends_its_read_when_it_is_left(self):
        def stay_silent(exchange):
            events.append("request")
            try:
                exchange.stay_silent()
            finally:
                events.append("left")

        events = []
        with Weir(self.enterContext(Gateway(NODES[0], stay_silent)).url, **UNHURRIED) as client:
            for batch in client.follow("a", idle_seconds=0.01):
                self.assertEqual(batch.messages, [])
                if events:
                    break
            wait_until(lambda: events == ["request", "left"], "the disconnect")

    def test_cancelled_wait_ends_the_read_and_does_not_pass_for_the_end_of_the_stream(self):
        async def read(name, **options):
            async with AsyncWeir(NODES, **UNHURRIED) as client:
                others = asyncio.all_tasks()
                batches = client.follow(name, **options)
                await anext(batches)
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(anext(batches), 0.01)
                reads = [task for task in asyncio.all_tasks() - others if "next_batch" in repr(task)]
                self.assertEqual(reads, [])
                with self.assertRaisesRegex(RuntimeError, "idle_seconds"):
                    await anext(batches)

        weir.create(name := new_name())
        asyncio.run(read(name))
        asyncio.run(read(name, idle_seconds=600))
