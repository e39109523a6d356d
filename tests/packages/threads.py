"""Writers beside an event loop that is blocked or has ended, in forked processes, and under gevent and uvloop."""

import asyncio
import ssl
import sys
import threading

from gateway import Gateway
from support import NODES, TOKEN, Case, collect, new_name, run_program, until, weir
from weir_client import AsyncWeir, Weir

GEVENT = """
import asyncio, gevent, time
native_sleep = monkey.get_original("time", "sleep")
hub = gevent.get_hub()
def token():
    # Django refuses queries where a loop runs, and sockets belong to one hub.
    assert asyncio._get_running_loop() is None and gevent.get_hub() is hub
    time.sleep(0.01)
    return os.environ["TOKEN"]
weir = weir_client.Weir(os.environ["NODES"].replace("127.0.0.1", "localhost").split(), token=token)
writer = weir.writer(name, create={})
assert asyncio._get_running_loop() is None
with connect() as second:
    follower = gevent.spawn(lambda: [message for batch in second.follow(name) for message in batch.messages])
    gevent.joinall([gevent.spawn(writer.append, 1) for _ in range(20)], raise_error=True)
    before = writer.position
    writer.__enter__().append(2)
    while writer.position == before:
        native_sleep(0.01)
    gevent.spawn(second.close, name)
    writer.aborted.wait()
    assert follower.get() == [1] * 20 + [2]
if child := os.fork():
    assert os.waitpid(child, 0)[1] == 0
weir.writer(name + "/exit", create={}).__enter__().append("parent" if child else "child")
"""


class Threads(Case):
    def test_writer_timeout_spares_a_blocked_loop_and_differs_from_a_stop(self):
        """One test, as all of its cases wait for the same timeout."""
        kept, opening, ended, lost, stopped = (new_name() for _ in range(5))
        short = {"writer_timeout_seconds": 3}
        is_connected = threading.Event()

        async def open_and_end():
            return await AsyncWeir(NODES, token=TOKEN).writer(ended, create=short)

        async def block():
            async with AsyncWeir(NODES, token=TOKEN) as client, await client.writer(kept, create=short) as writer:
                second = asyncio.create_task(client.writer(opening, create=short))
                await asyncio.sleep(0)
                writer.append(1)
                until(lambda: weir.read(kept).messages and weir.head(opening))
                weir.create(marker := new_name(), writer_timeout_seconds=4)
                for name in [marker, ended, lost]:
                    until(lambda name=name: weir.head(name).abandoned)
                writer.append(2)
                async with await second as late:
                    late.append(1)

        def cut_off(exchange):
            if exchange.command == "POST" and not is_connected.is_set():
                exchange.refuse(503, "unavailable")

        with Gateway(NODES[0], cut_off) as gateway, Weir(gateway.url, token=TOKEN) as distant:
            unlucky = distant.writer(lost, create=short)
            orphan = asyncio.run(open_and_end())
            asyncio.run(block())
            is_connected.set()
            for work in [lambda: unlucky.append(1), lambda: weir.writer(lost)]:
                error = self.assert_fails("stream-closed", work)
                self.assertEqual((error.abandoned, "abandoned" in str(error), error.status), (True, True, 409))
        self.assertEqual(collect(weir.follow(kept)), [1, 2])
        self.assertIn("cancelled", str(self.assert_fails("unknown", lambda: orphan.append(1))))
        writer = weir.writer(stopped, create={"writer_timeout_seconds": 300})
        weir.close(stopped)
        self.assertFalse(self.assert_fails("stream-closed", lambda: writer.append(1)).abandoned)

    def test_token_is_renewed_without_the_loop_or_else_on_it(self):
        def expire(exchange):
            if exchange.items and len(calls) == 1:
                exchange.refuse(401, "login-needed")

        def plain():
            calls.append(None)
            return TOKEN

        async def asynchronous():
            calls.append(threading.current_thread())
            return TOKEN

        async def write(token):
            name = new_name()
            async with AsyncWeir(gateway.url, token=token) as client, await client.writer(name, create={}) as writer:
                writer.append(1)
                if token is plain:
                    until(lambda: weir.read(name).messages)

        for token, thread in [(plain, None), (asynchronous, threading.current_thread())]:
            calls = []
            with Gateway(NODES[0], expire) as gateway:
                asyncio.run(write(token))
            self.assertEqual((calls, gateway.singles), ([thread] * 2, []))

    def test_block_fails_if_a_disconnect_has_left_its_stream_open(self):
        async def write():
            client = AsyncWeir(NODES, token=TOKEN)
            async with await client.writer(new_name(), create={}):
                await client.disconnect()

        self.assertRaisesRegex(ValueError, "was released", asyncio.run, write())

    def test_queued_messages_are_stored_when_all_tasks_are_cancelled(self):
        async def reply(is_queued):
            async with await AsyncWeir(NODES, token=TOKEN, send_interval=3600).writer(name, create={}) as writer:
                writer.append(1)
                await writer.flush()
                writer.append(2)
                is_queued.set()
                await asyncio.Event().wait()

        async def end_during_reply():
            task = asyncio.create_task(reply(is_queued := asyncio.Event()))
            await is_queued.wait()
            return task

        name = new_name()
        self.assertTrue(asyncio.run(end_during_reply()).cancelled())
        self.assertEqual(weir.read(name).messages, [1, 2])

    def test_signal_handler_may_flush_or_disconnect_within_an_append(self):
        """A trace function stands for the handler, as it can run at every line."""
        code = """
import contextlib
def flush(*_):
    writer.flush()
    return flush
def disconnect(frame, *_):
    if frame.f_code.co_name == "call_soon_threadsafe":
        weir.disconnect()
weir = connect()
writer = weir.writer(name, create={}).__enter__()
sys.settrace(flush)
writer.append(1)
sys.settrace(disconnect)
with contextlib.suppress(ValueError):
    writer.append(2)
    sys.exit("the append has succeeded after the disconnect")
"""
        ended = run_program(name := new_name(), code)
        self.assertEqual((ended.returncode, weir.read(name).messages), (0, [1]), ended.stderr)

    def test_blocked_token_functions_spare_other_clients(self):
        # Python's default executor has at most 32 threads.
        barrier = threading.Barrier(33, timeout=60)
        # Loading the certificates for each client would be slow.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

        def token():
            barrier.wait()
            return TOKEN

        async def head():
            async with AsyncWeir(NODES, token=token, timeout=300, ssl_context=context) as client:
                return await client.head(new_name())

        async def head_together():
            return await asyncio.gather(*(head() for _ in range(barrier.parties)))

        self.assertEqual(asyncio.run(head_together()), [None] * barrier.parties)

    def test_clients_work_under_the_policy_of_uvloop(self):
        code = """
import asyncio, uvloop
asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
async def token():
    assert isinstance(asyncio.get_running_loop(), uvloop.Loop)
    return os.environ["TOKEN"]
async def write():
    async with weir_client.AsyncWeir(os.environ["NODES"].split(), token=token) as weir:
        async with await weir.writer(name) as writer:
            writer.append(2)
        print([message async for batch in weir.follow(name) for message in batch.messages])
with connect() as weir:
    weir.writer(name, create={}).append(1)
asyncio.run(write())
"""
        ended = run_program(new_name(), code)
        self.assertEqual((ended.returncode, ended.stdout), (0, "[1, 2]\n"), ended.stderr)

    def test_exit_in_a_token_function_spares_other_clients(self):
        async def write(token):
            async with asyncio.timeout(60), AsyncWeir(NODES, token=token) as client:
                await (await client.writer(new_name(), create={})).close()

        self.assertRaises(SystemExit, asyncio.run, write(sys.exit))
        asyncio.run(write(TOKEN))

    def test_async_client_works_after_a_fork_and_reports_a_loss_at_its_end(self):
        code = """
import asyncio
weir = weir_client.AsyncWeir(os.environ["NODES"].split(), token=lambda: os.environ["TOKEN"])
async def write(message):
    writer = await weir.writer(name, create={})
    writer.append(message)
    await writer.release()
async def lose():
    writer = await weir.writer(name)
    await weir.close(name)
    writer.append("lost")
asyncio.run(write("parent"))
in_child(lambda: [asyncio.run(write("child")), asyncio.run(lose())])
"""
        ended = run_program(name := new_name(), code)
        self.assertEqual((ended.returncode, weir.read(name).messages), (0, ["parent", "child"]), ended.stderr)
        self.assertIn("unsent messages", ended.stderr)

    def test_gevent_sees_no_event_loop(self):
        first = "from gevent import monkey; monkey.patch_all()"
        ended = run_program(name := new_name(), GEVENT, first)
        self.assertEqual((ended.returncode, "Traceback" in ended.stderr), (0, False), ended.stderr)
        self.assertEqual(weir.read(f"{name}/exit").messages, ["child", "parent"])
