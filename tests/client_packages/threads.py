"""Writers beside an event loop that is blocked or has ended, in forked processes, and under gevent and uvloop."""

import asyncio
import contextlib
import contextvars
import itertools
import sys
import threading
from unittest import mock

from gateway import Gateway
from support import NODES, TOKEN, UNHURRIED, UnhurriedCase, collect, new_name, run_program, weir
from weir_client import AsyncWeir, Weir, WeirError
from weir_kit import wait_until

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
    closing = gevent.spawn(second.close, name)
    writer.aborted.wait()
    closing.get()
    assert follower.get() == [1] * 20 + [2]
if child := os.fork():
    assert os.waitpid(child, 0)[1] == 0
weir.writer(name + "/exit", create={}).__enter__().append("parent" if child else "child")
"""


class Interrupt(BaseException):
    pass


@contextlib.contextmanager
def interrupting(point, reached):
    """Raises at one of the points where Python runs signal handlers: when a function begins, and after a built-in one."""
    points = itertools.count()
    task = asyncio.current_task()

    def profile(frame, event, _):
        # asyncio drops a callback that is interrupted outside a task, even that of its own `sleep`.
        is_in_call = asyncio.current_task() is task and frame.f_globals.get("__package__") == "weir_client"
        if is_in_call and event in ("call", "c_return") and next(points) == point:
            reached.append(point)
            raise Interrupt

    with contextlib.suppress(Interrupt):
        sys.setprofile(profile)
        try:
            yield
        finally:
            sys.setprofile(None)


class Threads(UnhurriedCase):
    def test_keep_alives_go_on_beside_a_blocked_loop_and_end_with_the_loop(self):
        kept, opening, ended = (new_name() for _ in range(3))
        gateway = self.enterContext(Gateway(NODES[0]))
        # Keep-alives are frequent, but no stream depends on their being in time.
        create = {"writer_timeout_seconds": 300}
        self.enterContext(mock.patch("weir_client._items.KEEP_ALIVES_PER_TIMEOUT", 1000))

        async def open_and_end():
            return await AsyncWeir(gateway.url, **UNHURRIED).writer(ended, create=create)

        async def block():
            client = AsyncWeir(gateway.url, **UNHURRIED)
            async with client, await client.writer(kept, create=create) as writer:
                second = asyncio.create_task(client.writer(opening, create=create))
                await asyncio.sleep(0)
                writer.append(1)
                enough = gateway.keep_alives(kept) + 4
                wait_until(lambda: all(gateway.keep_alives(name) >= enough for name in [kept, opening]))
                self.assertEqual(weir.read(kept).messages, [1])
                writer.append(2)
                async with await second as late:
                    late.append(1)

        orphan = asyncio.run(open_and_end())
        before = gateway.keep_alives(ended)
        asyncio.run(block())
        # One may have been under way.
        self.assertLessEqual(gateway.keep_alives(ended), before + 1)
        self.assertEqual(collect(weir.follow(kept)), [1, 2])
        self.assertIn("cancelled", str(self.assert_fails("unknown", lambda: orphan.append(1))))

    def test_writer_timeout_differs_from_a_stop(self):
        def cut_off(exchange):
            if exchange.command == "POST" and not is_connected.is_set():
                exchange.refuse(503, "unavailable")

        def open_writer():
            # A create that is repeated after an election may find its stream abandoned already.
            with contextlib.suppress(WeirError):
                return (name := new_name()), distant.writer(name, create={"writer_timeout_seconds": 1})

        is_connected = threading.Event()
        with Gateway(NODES[0], cut_off) as gateway, Weir(gateway.url, **UNHURRIED) as distant:
            lost, unlucky = wait_until(open_writer)
            wait_until(lambda: weir.head(lost).abandoned, poll_s=0.25)
            is_connected.set()
            for work in [lambda: unlucky.append(1), lambda: weir.writer(lost)]:
                error = self.assert_fails("stream-closed", work)
                self.assertEqual((error.abandoned, "abandoned" in str(error), error.status), (True, True, 409))
        writer = weir.writer(stopped := new_name(), create={"writer_timeout_seconds": 300})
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
            async with (
                AsyncWeir(gateway.url, token=token, timeout=300) as client,
                await client.writer(name, create={}) as writer,
            ):
                writer.append(1)
                if token is plain:
                    wait_until(lambda: weir.read(name).messages)

        for token, thread in [(plain, None), (asynchronous, threading.current_thread())]:
            calls = []
            with Gateway(NODES[0], expire) as gateway:
                asyncio.run(write(token))
            self.assertEqual((calls, gateway.singles), ([thread] * 2, []))

    def test_token_is_renewed_in_the_context_that_opened_the_writer(self):
        def expire(exchange):
            if exchange.command == "POST" and len(users) == 1:
                exchange.refuse(401, "login-needed")

        def plain():
            users.append(user.get())
            return TOKEN

        async def asynchronous():
            return plain()

        async def write(token):
            async with AsyncWeir(gateway.url, token=token, timeout=300) as client:
                writer = await client.writer(new_name(), create={})
                user.set("other")
                writer.append(1)

        def write_blocking(message):
            with Weir(gateway.url, token=plain, timeout=300) as client:
                writer = client.writer(new_name(), create={})
                user.set("other")
                writer.append(message)

        user = contextvars.ContextVar("user")
        gateway = self.enterContext(Gateway(NODES[0], expire))
        works = {
            "plain": lambda: asyncio.run(write(plain)),
            "async": lambda: asyncio.run(write(asynchronous)),
            "blocking": lambda: write_blocking(1),
            "single request": lambda: write_blocking("x" * 40_000),
        }
        for kind, work in works.items():
            with self.subTest(kind):
                users = []
                user.set("owner")
                work()
                self.assertEqual(users, ["owner", "owner"])

    def test_token_is_renewed_on_the_loop_that_opened_the_writer(self):
        def expire(exchange):
            if exchange.items and len(loops) == 2:
                exchange.refuse(401, "login-needed")

        async def token():
            loops.append(asyncio.get_running_loop())
            if len(loops) == 3:
                # The end of a loop does this, and it must cost only one attempt.
                raise asyncio.CancelledError
            return TOKEN

        async def write():
            client = AsyncWeir(gateway.url, token=token, timeout=300)
            async with client, await client.writer(new_name(), create={}) as writer:
                await asyncio.to_thread(asyncio.run, client.writer(new_name(), create={}))
                writer.append(1)
            self.assertEqual([loop is asyncio.get_running_loop() for loop in loops], [True, False, True, True])

        loops = []
        with Gateway(NODES[0], expire) as gateway:
            asyncio.run(write())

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
def flush(*_):
    writer.flush()
    return flush
def disconnect(frame, *_):
    if frame.f_code.co_name == "%s":
        weir.disconnect()
weir = connect()
writer = weir.writer(name, create={}).__enter__()
sys.settrace(flush)
writer.append(1)
sys.settrace(None)
writer._is_in_block = %s
sys.settrace(disconnect)
try:
    writer.append(2)
except ValueError:
    print("refused")
"""
        # Within a block, the message is queued before the other thread is woken, so the disconnect stores it.
        for function, is_in_block, output, stored in [
            ("call_soon_threadsafe", False, "refused\n", [1]),
            ("_enqueue", True, "refused\n", [1]),
            ("call_soon_threadsafe", True, "", [1, 2]),
        ]:
            with self.subTest(function, is_in_block=is_in_block):
                ended = run_program(name := new_name(), code % (function, is_in_block))
                outcome = (ended.returncode, ended.stdout, weir.read(name).messages)
                self.assertEqual(outcome, (0, output, stored), ended.stderr)

    def test_exception_of_a_signal_handler_leaves_a_writer_intact(self):
        async def append(writer, name, interruption):
            with interruption:
                writer.append(1)
            writer.append(2)
            wait_until(lambda: weir.read(name).messages in ([1, 2], [2]))
            await writer.close()

        async def close(writer, name, interruption):
            writer.append(1)
            with interruption:
                await writer.close()
            await writer.close()
            self.assertEqual(weir.read(name).messages, [1])

        async def watch(writer, name, interruption):
            with interruption:
                self.assertFalse(writer.aborted.is_set())
            aborted = writer.aborted
            weir.close(name)
            # The idle writer's own check may have found the close already.
            with contextlib.suppress(WeirError):
                writer.append(1)
            await aborted.wait()
            self.assert_fails("stream-closed", lambda: writer.append(2))

        async def interrupt_everywhere(work):
            reached = []
            async with asyncio.timeout(120), AsyncWeir(NODES, **UNHURRIED) as client:
                for point in itertools.count():
                    writer = await client.writer(name := new_name(), create={})
                    # The task that watches for the loop's end begins.
                    await asyncio.sleep(0)
                    await work(writer, name, interrupting(point, reached))
                    self.assertTrue(weir.head(name).closed)
                    if point not in reached:
                        return reached

        for work in [append, close, watch]:
            with self.subTest(work.__name__):
                self.assertTrue(asyncio.run(interrupt_everywhere(work)))

    def test_append_that_races_with_a_close_is_stored_or_refused(self):
        """A profile function stands for the closing thread, as it runs at the points where Python switches threads."""

        def append_with_close_at(point, writer):
            """Returns the messages that the writer has accepted."""
            points = itertools.count()

            def profile(frame, event, _):
                is_in_outbox = frame.f_globals.get("__name__") == "weir_client._outbox"
                if is_in_outbox and event in ("call", "c_return") and next(points) == point:
                    run(writer.close())

            sys.setprofile(profile)
            try:
                writer.append(1)
            except ValueError:
                return []
            finally:
                sys.setprofile(None)
            return [1]

        run = self.enterContext(asyncio.Runner()).run
        client = AsyncWeir(NODES, **UNHURRIED)
        self.addCleanup(lambda: run(client.disconnect()))
        for point in itertools.count():
            writer = run(client.writer(name := new_name(), create={}))
            accepted = append_with_close_at(point, writer)
            if not weir.head(name).closed:
                break
            self.assertEqual(weir.read(name).messages, accepted, point)
        self.assertGreater(point, 0)

    def test_messages_that_are_unsent_at_the_exit_are_logged(self):
        code = """
import asyncio
weir = weir_client.AsyncWeir(url, token=os.environ["TOKEN"])
loop = asyncio.new_event_loop()
idle, busy = (loop.run_until_complete(weir.writer(name + end, create={})) for end in ["/idle", "/busy"])
busy.append(1)
"""
        with Gateway(NODES[0], lambda exchange: exchange.command == "POST" and exchange.stay_silent()) as gateway:
            ended = run_program(new_name(), code, f"url = {gateway.url!r}")
        self.assertIn("/busy has unsent messages", ended.stderr)
        self.assertNotIn("/idle", ended.stderr)

    def test_blocked_token_functions_spare_other_clients(self):
        # Python's default executor has at most 32 threads.
        barrier = threading.Barrier(33, timeout=60)

        def token():
            barrier.wait()
            return TOKEN

        async def head():
            async with AsyncWeir(NODES, token=token, timeout=300) as client:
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

    def test_gevent_thread_serves_the_next_client_instead_of_ending(self):
        """A fork during the end of a thread leaves a lock of greenlet held, at which the child's exit hangs."""
        code = """
import gc, weakref
threads = set()
async def token():
    threads.add(threading.get_native_id())
    return os.environ["TOKEN"]
for _ in range(3):
    with weir_client.Weir(os.environ["NODES"].replace("127.0.0.1", "localhost").split(), token=token) as weir:
        weir.writer(name, create={}).append(1)
assert len(threads) == 1, threads
reference = weakref.ref(token)
del weir, token
gc.collect()
assert reference() is None, "the idle thread keeps its last client"
"""
        ended = run_program(name := new_name(), code, "from gevent import monkey; monkey.patch_all()")
        self.assertEqual((ended.returncode, "Traceback" in ended.stderr), (0, False), ended.stderr)
        self.assertEqual(weir.read(name).messages, [1, 1, 1])
