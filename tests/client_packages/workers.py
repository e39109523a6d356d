"""What only Python's workers have: threads, event loops, cancellations and signals. shared/workers.mjs has the other cases."""

import asyncio
import contextvars
import signal
import threading
import time
import uuid
from unittest import mock

from support import NODES, TOKEN, UNHURRIED, Case, new_name, run_program, weir
from weir_client import AsyncWeir, Weir
from weir_client._worker.places import Places
from weir_client._worker.subscription import Subscription
from weir_kit import wait_until

# Longer than any test waits, so a stream that reaches another worker was given back.
LONG_LEASE = {"lease_seconds": 600}


class Workers(Case):
    def setUp(self):
        self.name = str(uuid.uuid4())
        self.stream = new_name()
        weir.create(self.stream, messages=[1, 2, 3])

    def rest(self):
        """The messages that another worker gets, with their attempts."""
        seen = []

        def handle(message, delivery):
            seen.append((message, delivery.attempt))

        weir.work(self.name, self.stream, handle, until_idle=True, **LONG_LEASE)
        return seen

    def work_async(self, handler, client_options=UNHURRIED, **options):
        async def work():
            async with AsyncWeir(NODES, **client_options) as client:
                await client.work(self.name, self.stream, handler, until_idle=True, **options)

        asyncio.run(work())

    def run_worker(self, code, first=""):
        """The code defines `interrupt`, which the handler of the first message calls. That returns once the worker is stopping."""
        start = f"""
import asyncio, time
from weir_client._worker.worker import Worker
stopped = threading.Event()
stop = Worker.stop
Worker.stop = lambda worker: (stop(worker), stopped.set())
weir = connect()
def handle(message, delivery):
    interrupt()
    stopped.wait()
    print(message, weir.head(name) is not None)
def work(client=weir, **options):
    return client.work({self.name!r}, name, handle, lease_seconds=600, **options)
"""
        result = run_program(self.stream, start + code, first)
        self.assertEqual(result.stdout, "1 True\n", result.stderr)
        self.assertEqual(self.rest(), [(2, 1), (3, 1)])
        return result

    def test_coroutine_that_a_handler_returns_is_awaited(self):
        seen = []

        async def send(message):
            seen.append(message)

        async def handle(message, delivery):
            return send(message)

        self.work_async(handle)
        self.assertEqual(seen, [1, 2, 3])

    def test_generator_handles_nothing(self):
        errors, stop = [], threading.Event()

        def handle(message, delivery):
            yield message

        def on_error(error, stream):
            errors.append(error)
            stop.set()

        weir.work(self.name, self.stream, handle, on_error=on_error, stop=stop, **LONG_LEASE)
        self.assertIsInstance(errors[0], TypeError)
        self.assertEqual(self.rest(), [(1, 2), (2, 1), (3, 1)])

    def test_stream_fails_right_before_a_message_that_cannot_be_parsed(self):
        seen, stop = [], threading.Event()
        # Python refuses to parse an integer of this length.
        body = b"[%b,5]" % (b"4" * 5000)
        weir.request("POST", f"/v1/stream/{self.stream}", headers={"content-type": "application/json"}, body=body)
        weir.work(self.name, self.stream, lambda each, _: seen.append(each), on_error=lambda *_: stop.set(), stop=stop)
        self.assertEqual(seen, [1, 2, 3])

    def test_sigterm_ends_the_program_after_the_running_handler(self):
        result = self.run_worker("interrupt = lambda: os.kill(os.getpid(), signal.SIGTERM)\nwork()\nprint('went on')")
        self.assertEqual((result.returncode, result.stderr), (0, ""))

    def test_sigterm_is_no_success_for_a_job_under_gevent(self):
        code = "interrupt = lambda: os.kill(os.getpid(), signal.SIGTERM)\nwork(until_idle=True)"
        result = self.run_worker(code, "import gevent.monkey; gevent.monkey.patch_all()")
        self.assertEqual(result.returncode, 128 + signal.SIGTERM)

    def test_own_handler_of_sigterm_stays_and_may_disconnect(self):
        code = """
interrupt = lambda: os.kill(os.getpid(), signal.SIGTERM)
signal.signal(signal.SIGTERM, lambda *_: weir.disconnect())
work()
sys.exit(7)
"""
        self.assertEqual(self.run_worker(code).returncode, 7)

    def test_ctrl_c_is_raised_after_the_running_handler(self):
        interrupt = """
signal.signal(signal.SIGINT, signal.default_int_handler)
interrupt = lambda: os.kill(os.getpid(), signal.SIGINT)
"""
        for code in ["work()", f"asyncio.run(work(weir_client.AsyncWeir({NODES!r}, token=os.environ['TOKEN'])))"]:
            self.name = str(uuid.uuid4())
            self.assertIn("KeyboardInterrupt", self.run_worker(interrupt + code).stderr)

    def test_cancellation_lets_an_async_handler_finish(self):
        finished = []

        async def main():
            async def handle(message, _):
                for _ in range(3):
                    working.cancel()
                    await asyncio.sleep(0.01)
                finished.append(message)

            async with AsyncWeir(NODES, **UNHURRIED) as client:
                working = asyncio.create_task(client.work(self.name, self.stream, handle, **LONG_LEASE))
                await asyncio.wait([working])
                self.assertEqual((working.cancelled(), finished), (True, [1]))

        asyncio.run(main())
        self.assertEqual(self.rest(), [(2, 1), (3, 1)])

    def test_leases_are_renewed_while_a_handler_blocks_the_loop(self):
        reports = []
        report = Subscription.report
        seen = []

        async def counting(*arguments):
            reports.append(await report(*arguments))
            return reports[-1]

        async def token():
            return TOKEN

        async def handle(message, _):
            if message == 1:
                wait_until(lambda: len(reports) >= 3, "three renewals")
            seen.append(message)

        with mock.patch.object(Subscription, "report", counting):
            self.work_async(handle, UNHURRIED | {"token": token}, lease_seconds=6)
        self.assertEqual(seen, [1, 2, 3])

    def test_plain_functions_run_in_a_thread_with_the_callers_context(self):
        variable = contextvars.ContextVar("variable")
        variable.set("set")
        seen = []

        def handle(message, _):
            seen.append((message, threading.current_thread().name, variable.get()))

        async def on_close(_):
            handle("close", None)

        weir.close(self.stream)
        self.work_async(handle, on_close=on_close)
        expected = [(message, "weir-worker", "set") for message in [1, 2, 3]]
        self.assertEqual(seen, [*expected, ("close", "MainThread", "set")])
        wait_until(lambda: "weir-worker" not in [thread.name for thread in threading.enumerate()], "the threads' end")

    def test_result_of_a_plain_function_is_awaited(self):
        seen = []

        async def handle(message, delivery):
            seen.append(message)
            if (message, delivery.attempt) == (2, 1):
                raise asyncio.CancelledError

        with self.assertLogs("weir_client", "ERROR") as logs:
            self.work_async(lambda *arguments: handle(*arguments), **LONG_LEASE)
        self.assertEqual(seen, [1, 2, 2, 3])
        self.assertIn(f"has failed at {self.stream}", logs.output[0])

    def test_no_exception_and_no_message_ends_the_worker(self):
        errors = []
        stop = threading.Event()
        raising = iter([StopIteration, SystemExit])
        # Python refuses to parse an integer of this length.
        huge = f"{self.stream}/huge"
        weir.request("PUT", f"/v1/stream/{huge}", headers={"content-type": "application/json"}, body=b"1" * 5000)
        weir.create(f"{self.stream}/plain", messages=[1])

        def handle(*_):
            if error := next(raising, None):
                raise error
            stop.set()

        def on_error(error, stream):
            errors.append((stream == huge, type(error)))
            raise RuntimeError("on_error fails too")

        with self.assertLogs("weir_client", "ERROR"):
            weir.work(self.name, f"{self.stream}/*", handle, stop=stop, on_error=on_error, **LONG_LEASE)
        self.assertEqual(set(errors), {(True, ValueError), (False, RuntimeError), (False, SystemExit)})

    def test_blocking_client_refuses_async_functions(self):
        async def handle(*_):
            pass

        with Weir(NODES, **UNHURRIED) as client:
            self.assertRaisesRegex(TypeError, "AsyncWeir", client.work, self.name, self.stream, handle)
            self.assertRaisesRegex(TypeError, "AsyncWeir", client.work, self.name, self.stream, print, on_close=handle)
            self.assertRaisesRegex(TypeError, "unknown option", client.work, self.name, self.stream, print, lease=5)

    def test_takes_grow_only_while_turns_are_short(self):
        async def sizes(turn_seconds):
            now = 0

            async def turn():
                nonlocal now
                now += turn_seconds

            places = Places(32)
            takes = []
            with mock.patch("weir_client._worker.places.time", mock.Mock(time, monotonic=lambda: now)):
                for _ in range(4):
                    takes.append(places.next_take(0))
                    for _ in range(takes[-1]):
                        await places.occupy(turn)
            return takes

        self.assertEqual(asyncio.run(sizes(0.001)), [32, 160, 672, 1000])
        self.assertEqual(asyncio.run(sizes(0.5)), [32, 64, 64, 64])
        self.assertEqual(asyncio.run(sizes(30)), [32, 32, 32, 32])
