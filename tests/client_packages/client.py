"""
The Python package. PROXIES are faulty proxies before the NODES.

It needs the packages of `requirements.txt` in this directory, and in WEIR the path of the server, which makes certificates,
and runs a further cluster whose nodes a test kills.
"""

import asyncio
import contextlib
import gc
import os
import random
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

import httpx
from support import NODES, PATIENT, PROXIES, TEXT, TOKEN, Case, collect, new_name, run_program, weir
from weir_client import AsyncWeir, RestartError, Weir, WeirError
from weir_client._connection import Connection
from weir_client._outbox import Outbox
from weir_kit import wait_until


def plan(number):
    """Messages, each with the pause after it. Without one, the writer flushes."""
    rng = random.Random(f"{os.environ['SEED']} {number}")
    messages = [[n, TEXT] if n % 67 else {"large": "x" * rng.randrange(400_000)} for n in range(200)]
    return [(message, rng.random() > 0.05 and rng.random() / 100) for message in messages]


def first_post_gets(replace):
    """The next POST takes effect, but its response is the result of `replace`."""
    send = Connection._send
    pending = [replace]

    async def replacing(connection, node, call, *arguments):
        response = await send(connection, node, call, *arguments)
        if call.method != "POST" or not pending:
            return response
        await response.aclose()
        return pending.pop()()

    return mock.patch.object(Connection, "_send", replacing)


class Tests(Case):
    def assert_exchanged(self, name, number, followed):
        expected = [message for message, _ in plan(number)]
        self.assertTrue(weir.read(name).messages == expected, "stored")
        self.assertTrue(followed == expected, "followed")

    def test_each_message_arrives_once_behind_faulty_proxies(self):
        def exchange(number):
            name = new_name()
            followed = pool.submit(collect, faulty.follow(name, wait_for_stream=True))
            with faulty.writer(name, create={"writer_timeout_seconds": 300}) as writer:
                for message, pause in plan(number):
                    writer.append(message)
                    time.sleep(pause) if pause else writer.flush()
            self.assert_exchanged(name, number, followed.result())

        def append_singly():
            name = new_name()
            faulty.create(name)
            for number in range(12):
                faulty.append(name, [number])
            self.assertEqual(faulty.read(name).messages, list(range(12)))

        async def follow(client, name):
            return [message async for batch in client.follow(name, wait_for_stream=True) for message in batch.messages]

        async def exchange_async(client, number):
            name = new_name()
            followed = asyncio.create_task(follow(client, name))
            async with await client.writer(name, create={}) as writer:
                for message, pause in plan(number):
                    writer.append(message)
                    await (asyncio.sleep(pause) if pause else writer.flush())
            self.assert_exchanged(name, number, await followed)

        async def exchange_all():
            async with AsyncWeir(PROXIES, **PATIENT) as client:
                await asyncio.gather(*(exchange_async(client, number) for number in range(4, 8)))

        with (
            ThreadPoolExecutor(12) as pool,
            Weir(PROXIES, **PATIENT) as faulty,
            self.assertLogs("httpx", "DEBUG") as logs,
        ):
            works = [pool.submit(append_singly), *(pool.submit(exchange, number) for number in range(4))]
            asyncio.run(exchange_all())
            for work in works:
                work.result()
        self.assertIn('/v1/bulk "HTTP/1.1 200', str(logs.output))

    def test_plain_append_is_not_repeated(self):
        name = new_name()
        weir.create(name)
        acknowledged, unknown = set(), set()
        with Weir(PROXIES, **PATIENT) as faulty:
            while len(unknown) < 6:
                number = len(acknowledged) + len(unknown)
                try:
                    faulty.request("POST", f"/v1/stream/{name}", json=number)
                    acknowledged.add(number)
                except WeirError as error:
                    self.assertTrue(error.is_outcome_unknown)
                    unknown.add(number)
        stored = weir.read(name).messages
        self.assertEqual(len(stored), len(set(stored)))
        self.assertLessEqual(acknowledged, set(stored))

    def test_writer_stops_after_a_close(self):
        name = new_name()
        writer = weir.writer(name, create={})
        self.assertRaises(TypeError, writer.append, object())
        self.assertFalse(writer.aborted.is_set())
        weir.close(name)
        self.assertTrue(writer.aborted.wait(120))
        self.assert_fails("stream-closed", lambda: writer.append(1))
        self.assert_fails("stream-closed", writer.flush)

    def test_idle_writer_keeps_stream_open_until_an_exception(self):
        name, marker = new_name(), new_name()
        with self.assertRaises(KeyError), weir.writer(name, create={"writer_timeout_seconds": 12}) as writer:
            weir.create(marker, writer_timeout_seconds=14)
            collect(weir.follow(marker))
            writer.append(1)
            raise KeyError
        *_, last = weir.follow(name)
        self.assertEqual((last.abandoned, weir.read(name).messages), (True, [1]))

    def test_exit_loses_nothing_also_in_a_forked_process(self):
        name = new_name()
        code = f"""
import multiprocessing, os, weir_client
weir = weir_client.Weir({NODES}, token=os.environ["TOKEN"])
weir.create({name!r})
worker = multiprocessing.get_context("fork").Process(target=lambda: weir.writer({name!r}).append("worker"))
worker.start()
worker.join()
if child := os.fork():
    os.waitpid(child, 0)
weir.writer({name!r}).append("parent" if child else "child")
"""
        subprocess.run([sys.executable, "-c", code], check=True)
        self.assertEqual(weir.read(name).messages, ["worker", "child", "parent"])

    def test_last_thread_connects_to_a_host_name(self):
        name = new_name()
        code = f"""
import os, threading, weir_client
weir = weir_client.Weir({NODES[0].replace("127.0.0.1", "localhost")!r}, token=os.environ["TOKEN"])
writer = weir.writer({name!r}, create={{}})
threading.Timer(4.5, lambda: [writer.append(number) for number in range(50)]).start()
"""
        # After the main thread's end, the first batch finds its connection too old.
        subprocess.run([sys.executable, "-c", code], check=True)
        self.assertEqual(weir.read(name).messages, list(range(50)))

    def test_loss_at_exit_fails_the_program(self):
        code = f"""
import os, weir_client
weir = weir_client.Weir({NODES!r}, token=os.environ["TOKEN"])
writer = weir.writer({(name := new_name())!r}, create={{}})
weir.close({name!r})
writer.append(1)
"""
        ended = subprocess.run([sys.executable, "-c", code], check=False, capture_output=True, text=True)
        self.assertEqual((ended.returncode, "closed" in ended.stderr), (1, True))

    def test_dropped_client_loses_nothing_in_a_daemon_thread_or_a_child(self):
        code = """
def job():
    writer = connect().writer(name, create={})
    for number in range(20):
        writer.append(number)
"""
        for run in ["in_daemon(job)", "in_child(job)"]:
            with self.subTest(run):
                ended = run_program(name := new_name(), code + run)
                self.assertEqual((ended.returncode, ended.stderr, weir.read(name).messages), (0, "", list(range(20))))

    def test_loss_fails_a_child_and_an_exit_and_keeps_buffered_files(self):
        code = """
def job():
    global writer
    writer = weir.writer(name, create={})
    weir.close(name)
    writer.append(1)
def exits():
    with weir.writer(name, create={}) as writer:
        weir.close(name)
        writer.append(1)
        sys.exit(0)
def tokens():
    with weir.writer(name, create={}) as writer:
        weir.close(name)
        yield writer.append(1)
def breaks():
    with weir:
        next(tokens())
def exit_while_loop_closes():
    import asyncio, atexit, time
    closing = threading.Event()
    scope = {"closing": closing, "sleep": time.sleep, "close": asyncio.SelectorEventLoop.close}
    # With globals of its own, so that it does not keep the program's file alive.
    asyncio.SelectorEventLoop.close = eval("lambda loop: (closing.set(), sleep(0.5), close(loop))", scope)
    atexit.register(closing.wait)
weir = connect()
"""
        for run in ["job()", "in_child(job)", "exits()", "breaks()", "exit_while_loop_closes(); breaks()"]:
            with self.subTest(run), tempfile.NamedTemporaryFile("r") as file:
                ended = run_program(new_name(), f"{code}own = open({file.name!r}, 'w'); own.write('kept'); {run}")
                self.assertEqual((ended.returncode, "closed" in ended.stderr, file.read()), (1, True, "kept"))

    def test_block_that_never_ends_reports_its_loss(self):
        code = """
def tokens():
    with connect() as weir, weir.writer(name, create={}) as writer:
        weir.close(name)
        yield writer.append(1)
next(suspended := tokens())
"""
        self.assertIn("stream-closed", run_program(new_name(), code).stderr)

    def test_threads_share_a_block_and_keep_their_order(self):
        with weir.writer(name := new_name(), create={}) as writer, ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda thread: [writer.append([thread, n]) for n in range(2000)], range(4)))
        stored = weir.read(name).messages
        for thread in range(4):
            self.assertEqual([n for own, n in stored if own == thread], list(range(2000)))

    def test_no_message_of_another_thread_follows_the_error_message(self):
        set_end = Outbox._set_end

        def append_just_before(outbox, end):
            if outbox is writer._outbox:
                with contextlib.suppress(ValueError):
                    writer.append("late")
            set_end(outbox, end)

        writer = weir.writer(name := new_name(), create={}, error_message="failed")
        with mock.patch.object(Outbox, "_set_end", append_just_before), self.assertRaises(KeyError), writer:
            writer.append("first")
            raise KeyError
        self.assertEqual(weir.read(name).messages, ["first", "failed"])

    def test_failed_writer_is_freed(self):
        async def fail():
            async with AsyncWeir(NODES, token=TOKEN) as client:
                writer = await client.writer(name := new_name(), create={})
                await client.close(name)
                writer.append(1)
                with contextlib.suppress(WeirError):
                    await writer.flush()
                return weakref.ref(writer)

        def is_freed():
            gc.collect()
            return writer() is None

        writer = asyncio.run(fail())
        # The sender's thread may still be in the turn that has ended it.
        wait_until(is_freed)

    def test_dropped_writer_lets_its_stream_close(self):
        async def drop_both():
            async with asyncio.timeout(60), AsyncWeir(NODES, token=TOKEN) as client:
                name = new_name()
                first = weir.writer(name, create={"writer_timeout_seconds": 10})
                first.append(1)
                (await client.writer(name)).append(2)
                # The first one keeps the stream open for the second one's message.
                wait_until(lambda: len(weir.read(name).messages) == 2, poll_s=0.1)
                del first
                return [message async for batch in client.follow(name) for message in batch.messages]

        self.assertEqual(asyncio.run(drop_both()), [1, 2])

    def test_repeated_write_spares_a_stream_that_was_created_again(self):
        def create_again():
            weir.delete(name)
            weir.create(name)
            raise httpx.ReadError("lost")

        weir.create(name := new_name())
        with Weir(NODES, token=TOKEN) as client:
            for write in [lambda: client.append(name, [1]), lambda: client.close(name)]:
                with first_post_gets(create_again):
                    self.assert_fails("incarnation-mismatch", write)
                self.assertEqual((weir.read(name).messages, weir.head(name).closed), ([], False))

    def test_unused_client_flushes_and_ends_its_thread(self):
        name = new_name()
        before = set(threading.enumerate())
        writer = Weir(NODES, token=TOKEN).writer(name, create={})
        [thread] = [thread for thread in set(threading.enumerate()) - before if thread.name == "weir-client"]
        writer.append(1)
        del writer
        thread.join(120)
        self.assertEqual((thread.is_alive(), weir.read(name).messages), (False, [1]))

    def test_conditional_appends_return_their_own_ends_behind_faulty_proxies(self):
        name = new_name()
        position = weir.create(name)
        with Weir(PROXIES, **PATIENT) as faulty:
            for number in range(20):
                position = faulty.append(name, [number, TEXT], expected_offset=position.offset)
        self.assertEqual(position.offset, weir.head(name).offset)

    def test_disconnect_raises_a_loss_that_nobody_has_seen(self):
        name = new_name()
        client = Weir(NODES, token=TOKEN)
        writer = client.writer(name, create={}).__enter__()
        weir.close(name)
        writer.append(1)
        self.assertTrue(writer.aborted.wait(120))
        self.assert_fails("stream-closed", client.disconnect)

    def test_follower_says_when_to_start_again(self):
        name = new_name()
        weir.create(name)
        first = weir.append(name, [1], snapshot=True, expected_offset="-1")
        second = weir.append(name, [2])
        weir.append(name, [3], close=True)
        weir.request("POST", f"/v1/stream/{name}", headers={"Weir-Trim-Before": second.offset})
        with self.assertRaises(RestartError) as caught:
            collect(weir.follow(name, offset=first.offset))
        reasons = [caught.exception.reason]
        self.assertEqual(collect(weir.follow(name, offset="snapshot", on_restart=reasons.append)), [3])
        weir.delete(name)
        self.assertIsNone(weir.head(name))
        weir.create(name, content_type="text/plain")
        weir.append(name, [" a\n", "ü"], content_type="text/plain", close=True)
        batches = weir.follow(name, offset=first.offset, incarnation=first.incarnation, on_restart=reasons.append)
        self.assertEqual(collect(batches), [" a\nü"])
        self.assertEqual(reasons, ["trimmed", "snapshot-trimmed", "replaced"])

    def test_links_and_tokens_are_renewed(self):
        name = f"{new_name()}/a b?c#d%2F+ü"
        weir.create(name)
        weir.append(name, [1], close=True)
        self.assertEqual(httpx.get(weir.link(name, 60), trust_env=False).json(), [1])
        links = iter([weir.link(name, 60).replace("backend_", "backend_1"), weir.link(name, 60)])
        tokens = iter(["wrong", TOKEN])
        with Weir(NODES) as anonymous, Weir(["http://127.0.0.1:2", *NODES], token=lambda: next(tokens)) as renewing:
            with self.assertLogs("httpx", "DEBUG") as logs:
                self.assertEqual(collect(anonymous.follow(name, link=lambda: next(links))), [1])
            self.assertNotIn("backend_", str(logs.output))
            self.assertEqual(self.assert_fails("login-needed", lambda: anonymous.read(name)).status, 401)
            self.assertEqual(renewing.read(name).messages, [1])

    def test_mistakes_are_refused(self):
        self.assert_fails("invalid-name", lambda: weir.create("a/../b"))
        self.assertRaises(TypeError, weir.create, "a", ttl=5)
        self.assertRaises(TypeError, weir.append, "a", {"text": "no list"})
        self.assertRaises(ValueError, Weir, "localhost:4437")
        for interval in [-1, float("nan"), float("inf")]:
            self.assertRaises(ValueError, Weir, NODES, send_interval=interval)


def load_tests(loader, tests, _):
    tests.addTests(
        loader.loadTestsFromNames(
            [
                "calls",
                "credentials",
                "defaults",
                "events",
                "replies",
                "connections",
                "sender",
                "threads",
                "workers",
                "outages",
            ]
        )
    )
    return tests


unittest.main()
