"""Replies of any events: the cases that both packages share, the way of an event from memory, and the blocking client."""

import asyncio
import contextlib
import functools
import http.server
import json
import re
import sys
import threading
import time
from concurrent.futures import CancelledError, ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import anyio
from gateway import Gateway
from support import NODES, UNHURRIED, UnhurriedCase, new_name, run_program, weir
from weir_client import AsyncWeir, FinishedReply, Reply, Weir, WeirError
from weir_client._replies.draft import Draft
from weir_kit import wait_until

from replies import body_of, drop, model, read_until, user, with_client

SHARED = json.loads(Path(__file__).with_name("events.json").read_bytes())
CASES = SHARED["cases"]
PATIENT = {"writer_timeout_seconds": 600}
COMPLETE = {"state": "complete"}
INTERRUPTED = {"state": "interrupted"}


def events_in(body):
    opening, *events = [block for block in re.findall(r".*?\n\n", body.decode(), re.DOTALL) if block != ":\n\n"]
    assert opening == "retry: 500\n\n", opening
    return events


def sent_by(response):
    return events_in(b"".join(response.body))


def id_of(event):
    return re.match(r"id: (.*)", event)[1]


def data_in(body):
    return [json.loads(re.search(r"^data: (.*)", event, re.MULTILINE)[1]) for event in events_in(body)]


def data_of(response):
    return data_in(b"".join(response.body))


def blocking_model(*steps):
    """Yields the steps, but calls a function, and raises an exception."""
    for step in steps:
        if callable(step):
            step()
        elif isinstance(step, BaseException):
            raise step
        else:
            yield step


def reserved(name):
    weir.replies.reserve(name, **PATIENT)
    return name


class SharedCases(UnhurriedCase):
    maxDiff = None

    def steps(self, case, wait):
        last = {"return": [], "throw": [KeyError("secret")], "invalid": [{1}, wait]}
        return [*case["events"], *last.get(case["end"], [wait])]

    def end(self, name, case, drain):
        """Ends a reply whose model waits."""
        if case["end"] in ("stop", "drain"):
            wait_until(lambda: (reply := weir.replies.read(name)) and reply.events == case["events"], "the events")
            weir.replies.stop(name) if case["end"] == "stop" else drain()

    def write_async(self, name, case, way, **options):
        async def write():
            async with AsyncWeir(NODES, **UNHURRIED) as client:
                loop = asyncio.get_running_loop()
                generate = functools.partial(model, *self.steps(case, asyncio.Event()))

                def drain():
                    asyncio.run_coroutine_threadsafe(client.replies.drain(0), loop).result()

                ending = asyncio.create_task(asyncio.to_thread(self.end, name, case, drain))
                try:
                    if way == "write":
                        return await client.replies.write(name, generate, **options)
                    return await body_of(await client.replies.begin(name, generate, **options))
                finally:
                    await ending

        return asyncio.run(write())

    def write_blocking(self, name, case, way, **options):
        with Weir(NODES, **UNHURRIED) as client, ThreadPoolExecutor() as pool:
            ending = pool.submit(self.end, name, case, lambda: client.replies.drain(0))

            def wait():
                ending.result()
                wait_until(lambda: not client._own_runner().client._backend.drafts, "the end")

            generate = functools.partial(blocking_model, *self.steps(case, wait))
            if way == "write":
                return client.replies.write(name, generate, **options)
            return b"".join(client.replies.begin(name, generate, **options).body)

    def check_way(self, case, write, way):
        name, ended, finished, errors = new_name(), [], [], []
        if way == "write":
            weir.replies.reserve(name, **PATIENT)
            response = weir.replies.resume(name)
            try:
                state = write(name, case, way, on_finish=finished.append)
            except (KeyError, TypeError) as error:
                errors.append(error)
                state = "failed"
            sent = sent_by(response)
        else:
            options = {"instant": way == "instant", "on_end": ended.append, "on_error": errors.append}
            sent = events_in(write(name, case, way, **PATIENT, **options, on_finish=finished.append))
            self.assertEqual(ended, [weir.replies.read(name)])
            state = ended[0].state
        self.assertEqual((state, len(errors)), (case["state"], case["state"] == "failed"))
        self.assertEqual(finished, [FinishedReply(events=case["events"], state=state, is_stored=True)])
        self.assertEqual(sent, self.check_stored(name, case))

    def check_abandoned(self, case):
        name = new_name()
        # The repetition of a create is refused if the writer timeout has run out meanwhile.
        with contextlib.suppress(WeirError):
            weir.create(name, messages=case["stored"], writer_timeout_seconds=1)
        self.check_stored(name, case)

    def check_stored(self, name, case):
        """Returns the events that a page must get."""
        incarnation = weir.head(name).incarnation
        sent = [event.replace("TAG", incarnation) for event in case["sent"]]
        for index, last in enumerate([None, *map(id_of, sent[:-1])]):
            self.assertEqual(sent_by(weir.replies.resume(name, last_event_id=last)), sent[index:])
        self.assertEqual(weir.replies.resume(name, last_event_id=id_of(sent[-1])).status, 204)
        # This page has seen more than was stored.
        ahead = sent_by(weir.replies.resume(name, last_event_id=f"{incarnation}:99"))
        self.assertEqual(ahead, [sent[-1].replace("complete", "interrupted")])
        self.assertEqual(weir.read(name).messages, case["stored"])
        self.assertEqual(weir.replies.read(name), Reply(events=case["events"], state=case["state"]))
        return sent

    def test_replies_are_stored_sent_and_resumed_as_specified(self):
        # A busy machine needs more than the grace period to store the end of a drained reply.
        self.enterContext(mock.patch("weir_client._replies.backend.GRACE_SECONDS", 300))
        checks = {}
        with ThreadPoolExecutor(8) as pool:
            for case in sorted(CASES, key=lambda case: case["end"] != "abandon"):
                if case["end"] == "abandon":
                    checks[case["name"]] = pool.submit(self.check_abandoned, case)
                    continue
                for write in [self.write_async, self.write_blocking]:
                    for way in ["instant", "stored", "write"]:
                        checks[f"{write.__name__}, {way}: {case['name']}"] = pool.submit(
                            self.check_way, case, write, way
                        )
        for name, check in checks.items():
            with self.subTest(name):
                check.result()

    def check_outage(self, case, way):
        name, finished, yielded, released = new_name(), [], threading.Event(), threading.Event()
        # The outage must outlast the model, unless it is to abort that.
        retry_for = {"wait": 0, "drain": 300}.get(case["end"], 5)
        last = {"return": [], "throw": [KeyError("secret")]}.get(case["end"], [released.wait])
        with Gateway(NODES[0]) as gateway, ThreadPoolExecutor() as pool:
            client = Weir(gateway.url, **UNHURRIED | {"retry_for": retry_for})
            steps = [lambda: setattr(gateway, "rule", drop), 1, yielded.set, *last]
            options = {**PATIENT, "on_error": id} if way == "begin" else {}
            method = getattr(client.replies, way)
            name = reserved(name) if way == "write" else name
            pool.submit(method, name, lambda: blocking_model(*steps), on_finish=finished.append, **options)
            try:
                wait_until(lambda: yielded.is_set() or finished, "the event")
                client.replies.drain(0 if case["end"] == "drain" else None)
                self.assertEqual(finished, [FinishedReply(events=[1], state=case["state"], is_stored=False)])
            finally:
                released.set()
                gateway.rule = lambda _: None
                with contextlib.suppress(WeirError):
                    client.disconnect()
        self.assertEqual(len(finished), 1)

    def test_reply_is_saved_once_during_an_outage(self):
        with ThreadPoolExecutor(8) as pool:
            checks = {
                f"{way}: {case['name']}": pool.submit(self.check_outage, case, way)
                for case in SHARED["outages"]
                for way in ["begin", "write"]
            }
        for name, check in checks.items():
            with self.subTest(name):
                check.result()

    def test_no_call_takes_another_server_for_weir(self):
        class Stranger(http.server.BaseHTTPRequestHandler):
            def respond(self):
                body = case["body"].encode()
                self.send_response_only(case["status"])
                for name, value in {**case["headers"], "content-length": len(body)}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(b"" if self.command == "HEAD" else body)

            do_HEAD = do_GET = do_PUT = do_POST = do_DELETE = respond

        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Stranger))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        client = self.enterContext(Weir(f"http://127.0.0.1:{server.server_port}", retry_for=0, timeout=300))
        calls = [client.head, client.delete, client.replies.stop, client.replies.fail, client.replies.read]
        calls += [functools.partial(client.delete, incarnation="1"), lambda name: client.trim(name, "now")]
        for case in SHARED["strangers"]:
            for call in calls:
                with self.subTest(case["name"], call=call):
                    self.assert_fails("unknown", functools.partial(call, "a"))


class EventCase(UnhurriedCase):
    def setUp(self):
        super().setUp()
        self.name = new_name()
        self.errors = []
        self.ended = []
        self.thawed = threading.Event()
        self.thawed.set()

    def freezable(self):
        """The URL of a node whose requests wait while `thawed` is clear."""

        def rule(exchange):
            self.thawed.wait(240)

        url = self.enterContext(Gateway(NODES[0], rule)).url
        self.addCleanup(self.thawed.set)
        return url

    def client(self, **options):
        return self.enterContext(Weir(self.freezable(), **UNHURRIED | options))

    def begin(self, client, *steps, **options):
        options = {**PATIENT, "on_end": self.ended.append, "on_error": self.errors.append, **options}
        return client.replies.begin(self.name, functools.partial(blocking_model, *steps), **options)

    def read_until(self, response, marker):
        received = b""
        while marker not in received:
            received += next(response.body)
        return received


class Lifetimes(EventCase):
    def test_reply_expires_only_if_its_caller_has_chosen_a_ttl(self):
        for seconds in [None, 900]:
            data_of(weir.replies.begin(begun := new_name(), lambda: [1], ttl_seconds=seconds))
            weir.replies.reserve(reserved := new_name(), ttl_seconds=seconds)
            self.assertEqual([weir.head(name).ttl_seconds for name in [begun, reserved]], [seconds] * 2)


class Outages(EventCase):
    def test_late_claim_does_not_undo_the_stop_of_its_unstored_reply(self):
        client, gate = self.client(), threading.Event()
        self.addCleanup(gate.set)
        self.thawed.clear()
        response = self.begin(client, 1, gate.wait, on_unstored=lambda _: self.thawed.set())
        wait_until(lambda: weir.head(self.name) and weir.read(self.name).messages, "the claim")
        weir.replies.stop(self.name)
        self.assertEqual(data_of(response), [1, {"state": "stopped"}])
        wait_until(lambda: not weir.head(self.name), "the withdrawal")

    def test_create_that_comes_too_late_for_its_claim_does_not_hide_the_stop_of_its_unstored_reply(self):
        gateway, gate = self.enterContext(Gateway(NODES[0], drop)), threading.Event()
        self.addCleanup(gate.set)
        client = self.enterContext(Weir(gateway.url, **UNHURRIED | {"retry_for": 0}))
        response = self.begin(client, 1, gate.wait, on_unstored=id)
        received = self.read_until(response, b"data: 1")
        weir.create(self.name, writer_timeout_seconds=1)
        gateway.rule = lambda _: None
        wait_until(lambda: not weir.head(self.name), "the removal of the abandoned stream")
        weir.replies.stop(self.name)
        self.assertEqual(data_in(received + b"".join(response.body)), [1, {"state": "stopped"}])

    def test_stop_fails_if_a_proxy_responds_to_the_request_for_its_mark(self):
        gateway = self.enterContext(Gateway(NODES[0]))
        client = self.enterContext(Weir(gateway.url, **UNHURRIED))
        for status in [200, 403, 409]:
            gateway.rule = lambda exchange, status=status: exchange.command == "PUT" and exchange.respond(status)
            self.assertRaises(WeirError, client.replies.stop, self.name)

    def test_write_that_anyio_cancels_returns_after_its_reply_is_saved(self):
        async def save(reply):
            await asyncio.sleep(0)
            self.ended.append(reply.events)

        async def check():
            async def generate():
                yield 1
                scope.cancel()
                await asyncio.Event().wait()

            async with AsyncWeir(NODES, **UNHURRIED) as client:
                with anyio.CancelScope() as scope:
                    await client.replies.write(reserved(self.name), generate, on_finish=save)
                self.assertEqual((scope.cancelled_caught, self.ended), (True, [[1]]))

        asyncio.run(check())

    def test_drain_waits_for_a_save_that_outlasts_its_cancelled_write(self):
        async def check():
            async def generate():
                yield 1
                writing.cancel()
                await asyncio.Event().wait()

            async def save(reply):
                await asyncio.wait([writing])
                await client.head(self.name)
                self.ended.append(reply.events)

            async with AsyncWeir(NODES, **UNHURRIED) as client:
                writing = asyncio.create_task(client.replies.write(reserved(self.name), generate, on_finish=save))
                await asyncio.wait([writing])
                await client.replies.drain()
                self.assertEqual(self.ended, [[1]])

        with mock.patch("weir_client._replies.draft.GRACE_SECONDS", 0):
            asyncio.run(check())

    def test_write_that_a_disconnect_interrupts_fails_with_its_save(self):
        async def check(on_finish):
            async def generate():
                yield 1
                running.set()
                await asyncio.Event().wait()

            client, running = AsyncWeir(NODES, **UNHURRIED), asyncio.Event()
            writing = asyncio.create_task(client.replies.write(reserved(new_name()), generate, on_finish=on_finish))
            await running.wait()
            await client.disconnect()
            return await writing

        self.assertEqual(asyncio.run(check(id)), "interrupted")
        self.assertRaises(TypeError, asyncio.run, check(int))
        with mock.patch("weir_client._replies.draft.GRACE_SECONDS", 0), self.assertLogs("weir_client", "ERROR"):
            self.assert_fails("unavailable", lambda: asyncio.run(check(lambda _: asyncio.Event().wait())))

    def test_write_keeps_its_state_if_a_disconnect_comes_during_its_save(self):
        async def check(name, is_stopped):
            async def generate():
                if is_stopped:
                    weir.replies.stop(name)
                yield 1

            async def save(_):
                saving.set()
                await disconnecting.wait()

            client, saving, disconnecting = AsyncWeir(NODES, **UNHURRIED), asyncio.Event(), asyncio.Event()
            writing = asyncio.create_task(client.replies.write(reserved(name), generate, on_finish=save))
            await saving.wait()
            disconnecting.set()
            await client.disconnect()
            return await writing

        self.assertEqual(asyncio.run(check(new_name(), is_stopped=False)), "complete")
        self.assertEqual(asyncio.run(check(new_name(), is_stopped=True)), "stopped")

    def test_write_fails_if_a_disconnect_comes_during_its_claim_or_its_last_append(self):
        async def check(step):
            async def hang(*_):
                reached.set()
                await asyncio.Event().wait()

            client, reached = AsyncWeir(NODES, **UNHURRIED), asyncio.Event()
            with mock.patch.object(Draft, step, hang):
                writing = asyncio.create_task(client.replies.write(reserved(new_name()), lambda: model(1)))
                await reached.wait()
            await client.disconnect()
            await writing

        for step in ["_claim", "_store"]:
            with self.subTest(step):
                self.assert_fails("unavailable", functools.partial(asyncio.run, check(step)))

    def test_disconnect_does_not_wait_for_callbacks_that_hang(self):
        def hang(_):
            called.set()
            released.wait(240)
            self.ended.append("returned")

        client, called, released = self.client(), threading.Event(), threading.Event()
        self.addCleanup(released.set)
        self.begin(client, 1, on_finish=hang, on_error=hang)
        self.assertTrue(called.wait(240))
        with mock.patch("weir_client._replies.draft.GRACE_SECONDS", 0), self.assertLogs("weir_client", "ERROR"):
            client.disconnect()
        self.assertEqual(self.ended, [])

    def test_callback_that_exits_is_logged(self):
        for callback in ["on_finish", "on_end"]:
            with self.subTest(callback), self.assertLogs("weir_client", "ERROR") as logs:
                weir.replies.begin(new_name(), list, **{callback: sys.exit})
                wait_until(lambda: logs.records, "the log")
                self.assertIsInstance(logs.records[0].exc_info[1], SystemExit)

    def test_write_fails_whatever_its_callback_or_its_token_raises(self):
        def fail(*_):
            raise error

        for error in [StopIteration(), asyncio.CancelledError(), CancelledError(), SystemExit(), BaseException()]:
            with self.subTest(repr(error)), self.assertRaises(RuntimeError):
                weir.replies.write(reserved(new_name()), list, on_finish=fail)
        error = StopIteration()
        with Weir(NODES, token=fail, timeout=300, retry_for=0) as client, self.assertRaises(WeirError) as raised:
            client.replies.write(reserved(new_name()), list)
        self.assertIsInstance(raised.exception.__cause__, RuntimeError)

    def test_model_that_has_ended_before_its_writer_timeout_is_saved_as_complete(self):
        def lose_appends():
            gateway.rule = drop

        gateway = self.enterContext(Gateway(NODES[0]))
        client = self.enterContext(Weir(gateway.url, **UNHURRIED))
        # On a busy machine, the timeout may come before the claim.
        for seconds in (2, 8, 32):
            self.name, finished = new_name(), []
            self.begin(client, lose_appends, writer_timeout_seconds=seconds, on_finish=finished.append)
            wait_until(lambda: weir.head(self.name).closed, "the writer timeout")
            if weir.read(self.name).messages:
                break
        gateway.rule = lambda _: None
        wait_until(lambda: finished, "on_finish")
        self.assertEqual(finished, [FinishedReply(events=[], state="complete", is_stored=False)])

    def test_write_that_is_cancelled_at_any_turn_leaves_no_model_and_saves_one_that_began(self):
        async def cancel_after(client, turns):
            name, began, ended, finished = new_name(), [], [], []

            async def generate():
                began.append(True)
                try:
                    yield await asyncio.Event().wait()
                finally:
                    ended.append(True)

            def cancel(left):
                asyncio.get_running_loop().call_soon(*((cancel, left - 1) if left else (writing.cancel,)))

            async def claim_and_cancel(draft):
                await claim(draft)
                cancel(turns)

            await client.replies.reserve(name)
            claim = Draft.claim
            with mock.patch.object(Draft, "claim", claim_and_cancel):
                writing = asyncio.create_task(client.replies.write(name, generate, on_finish=finished.append))
                await asyncio.wait([writing])
            await client.replies.drain()
            self.assertEqual((len(ended), len(finished)), (len(began), 1))

        async def check():
            async with AsyncWeir(NODES, **UNHURRIED) as client:
                for turns in range(4):
                    await cancel_after(client, turns)

        asyncio.run(check())

    def test_reply_is_saved_if_its_renewed_token_is_malformed(self):
        def expire():
            gateway.rule = lambda exchange: exchange.refuse(401, "login-needed")

        tokens, finished = iter([UNHURRIED["token"]]), []
        gateway = self.enterContext(Gateway(NODES[0]))
        client = Weir(gateway.url, **UNHURRIED | {"token": lambda: next(tokens, "\ufeffnew")})
        self.begin(client, expire, 1, on_finish=finished.append)
        client.replies.drain()
        self.assertEqual(finished, [FinishedReply(events=[1], state="failed", is_stored=False)])
        self.assertTrue(self.errors)


class Instant(EventCase):
    def test_page_gets_each_event_while_weir_is_silent_and_the_end_only_when_all_is_stored(self):
        self.enterContext(mock.patch("weir_client._replies.relay.COMMENT_SECONDS", 0.05))
        response = self.begin(self.client(), self.thawed.clear, 1, 2)
        self.assertEqual(response.headers["cache-control"], "no-cache, no-transform")
        received = self.read_until(response, b"data: 2")
        self.assertEqual([next(response.body) for _ in range(3)], [b":\n\n"] * 3)
        self.assertEqual(weir.replies.read(self.name), Reply(events=[], state="streaming"))
        resumed = weir.replies.resume(self.name, last_event_id=id_of(events_in(received)[0]))
        self.thawed.set()
        self.assertEqual(data_in(received + b"".join(response.body)), [1, 2, COMPLETE])
        self.assertEqual(data_of(resumed), [2, COMPLETE])

    def test_interval_of_instant_replies_holds_up_no_other_writer(self):
        client, other, gate = self.client(store_interval=600), new_name(), threading.Event()
        # The claim begins the interval.
        response = self.begin(client, 1, gate.wait)
        self.addCleanup(gate.set)
        self.read_until(response, b"data: 1")
        with client.writer(other, create={}) as writer:
            for count in [1, 2]:
                writer.append(count)
                wait_until(lambda count=count: len(weir.read(other).messages) == count, "the message")
        self.assertEqual(weir.replies.read(self.name).events, [])
        gate.set()
        self.read_until(response, b"complete")

    def test_model_waits_while_a_full_backlog_is_not_stored(self):
        made = []
        steps = [step for _ in range(20) for step in ("x" * 200_000, lambda: made.append(1))]
        response = self.begin(self.client(), self.thawed.clear, *steps)
        received = self.read_until(response, b":6\n")
        weir.create(new_name())
        self.assertEqual(len(made), 5)
        self.thawed.set()
        self.assertEqual(len(data_in(received + b"".join(response.body))), 21)

    def test_slow_page_holds_up_no_model_takes_little_memory_and_gets_each_event_once(self):
        events = [str(number) * 150_000 for number in range(20)]
        response = self.begin(self.client(), *events)
        wait_until(lambda: self.ended, "the end")
        first = next(response.body) + next(response.body)
        self.assertLess(len(first), 1_400_000)
        self.assertEqual(data_in(first + b"".join(response.body)), [*events, COMPLETE])

    def test_page_that_stops_reading_is_disconnected(self):
        self.enterContext(mock.patch("weir_client._replies.relay.STALL_SECONDS", 0))
        client = self.client()
        response = self.begin(client, *["x" * 300_000] * 5)
        client.replies.drain()
        self.assertRaises(TimeoutError, list, response.body)
        self.assertEqual(self.ended[0].state, "complete")

    def test_page_that_has_seen_events_beyond_a_stop_is_told_of_the_stop(self):
        response = self.begin(self.client(), self.thawed.clear, 1)
        received = self.read_until(response, b"data: 1")
        weir.replies.stop(self.name)
        self.thawed.set()
        self.assertEqual(data_in(received + b"".join(response.body)), [1, {"state": "stopped"}])
        self.assertEqual(self.ended, [Reply(events=[], state="stopped")])

    def test_event_that_weir_refuses_fails_the_reply(self):
        self.assertEqual(data_of(self.begin(weir, 1, "x" * 17_000_000))[-1], {"state": "failed"})
        self.assertEqual([error.type for error in self.errors], ["body-too-large"])
        self.assertEqual(self.ended, [Reply(events=[1], state="failed")])

    def test_reply_that_weir_never_takes_is_not_reported_complete(self):
        gateway = self.enterContext(Gateway(NODES[0]))
        with Weir(gateway.url, **UNHURRIED | {"retry_for": 0}) as client:
            self.assertEqual(data_of(self.begin(client, lambda: setattr(gateway, "rule", drop), 1)), [1, INTERRUPTED])
            client.replies.drain()
        self.assertEqual((self.ended, len(self.errors)), ([], 1))

    def test_reply_without_weir_goes_to_its_page_if_the_application_allows_that(self):
        with Weir(self.enterContext(Gateway(NODES[0], drop)).url, retry_for=0) as client:
            self.assertRaises(WeirError, self.begin, client, self.fail)
            self.assertEqual(data_of(self.begin(client, 1, on_unstored=lambda _: None)), [1, COMPLETE])
        self.assertEqual(self.ended, [Reply(events=[1], state="complete")])


class Races(EventCase):
    def test_with_on_unstored_on_end_gets_a_reply_that_an_outage_has_cut_off(self):
        gateway = self.enterContext(Gateway(NODES[0]))
        with Weir(gateway.url, **UNHURRIED | {"retry_for": 0}) as client:
            self.begin(client, lambda: setattr(gateway, "rule", drop), 1, on_unstored=id)
            client.replies.drain()
        self.assertEqual([reply.events for reply in self.ended], [[1]])

    def test_resume_waits_for_a_reply_that_begins_a_moment_later(self):
        asked = []
        client = self.enterContext(Weir(self.enterContext(Gateway(NODES[0], asked.append)).url, **UNHURRIED))
        resumed = self.enterContext(ThreadPoolExecutor()).submit(client.replies.resume, self.name)
        wait_until(lambda: len(asked) > 1, "a second look")
        self.begin(weir, 1)
        self.assertEqual(data_of(resumed.result()), [1, COMPLETE])

    def test_outage_does_not_use_up_the_wait_of_a_resume_for_its_reply(self):
        def rule(_):
            asked.append(True)
            if len(asked) == 1:
                time.sleep(2)
            elif len(asked) == 2:
                self.begin(weir, 1)

        asked = []
        client = self.enterContext(Weir(self.enterContext(Gateway(NODES[0], rule)).url, **UNHURRIED))
        with mock.patch("weir_client._replies.resume.BEGIN_WAIT_SECONDS", 2):
            self.assertEqual(data_of(client.replies.resume(self.name)), [1, COMPLETE])

    def test_slow_requests_count_against_the_wait_of_a_resume(self):
        head = mock.AsyncMock(side_effect=lambda *_: time.sleep(1))
        with mock.patch.multiple("weir_client._replies.resume", BEGIN_WAIT_SECONDS=2, head=head):
            self.assertEqual(data_of(self.client().replies.resume(self.name)), [INTERRUPTED])
        self.assertEqual(head.await_count, 2)

    def test_write_raises_the_error_of_its_save_and_logs_that_of_its_model(self):
        with self.assertLogs("weir_client", "ERROR") as logs, self.assertRaises(TypeError):
            weir.replies.write(reserved(self.name), lambda: blocking_model(1, LookupError()), on_finish=int)
        self.assertIsInstance(logs.records[0].exc_info[1], LookupError)

    def test_stop_reaches_an_unstored_reply_in_its_own_process_at_once_and_in_another_when_weir_is_back(self):
        gate = threading.Event()
        self.addCleanup(gate.set)
        for is_own in [True, False]:
            gateway = self.enterContext(Gateway(NODES[0], drop))
            client = self.enterContext(Weir(gateway.url, **UNHURRIED | {"retry_for": 0}))
            response = self.begin(client, 1, gate.wait, on_unstored=id)
            received = self.read_until(response, b"data: 1")
            if not is_own:
                gateway.rule = lambda _: None
            (client if is_own else weir).replies.stop(self.name)
            self.assertEqual(data_in(received + b"".join(response.body)), [1, {"state": "stopped"}])

    def test_reserved_reply_can_be_failed_unless_a_worker_has_begun_it(self):
        page = weir.replies.resume(reserved(self.name))
        self.assertEqual((weir.replies.fail(self.name), data_of(page)), (True, [{"state": "failed"}]))
        self.assert_fails("stream-exists", lambda: weir.replies.write(self.name, self.fail))
        weir.create(plain := new_name())
        self.assertEqual([weir.replies.fail(name) for name in (self.name, plain, new_name())], [False] * 3)
        begun = reserved(new_name())
        self.assertEqual(weir.replies.write(begun, lambda: [weir.replies.fail(begun)]), "complete")
        self.assertEqual(weir.replies.read(begun).events, [False])

    def test_reserved_reply_can_be_failed_with_a_full_quota(self):
        def limit(exchange):
            if exchange.command == "POST":
                exchange.refuse(413, "quota-exceeded")

        client = self.enterContext(Weir(self.enterContext(Gateway(NODES[0], limit)).url, **UNHURRIED))
        waiting, begun = reserved(self.name), reserved(new_name())
        weir.append(begun, [{"weir-reply": "begin"}])
        page = weir.replies.resume(waiting)
        self.assertEqual([client.replies.fail(waiting), client.replies.fail(begun)], [True, False])
        self.assertEqual((data_of(page), weir.replies.read(begun).state), ([INTERRUPTED], "streaming"))

    def test_response_that_outlives_its_loop_names_the_right_client(self):
        response = asyncio.run(AsyncWeir(NODES, **UNHURRIED).replies.begin(self.name, lambda: model(asyncio.Event())))
        with self.assertRaisesRegex(RuntimeError, "use the blocking client"):
            asyncio.run(body_of(response))


class Workers(EventCase):
    def test_job_that_is_stopped_or_overdue_in_its_queue_starts_no_model(self):
        stopped, overdue, unknown = names = [new_name() for _ in range(3)]
        weir.replies.reserve(stopped)
        weir.replies.reserve(stopped)
        weir.replies.reserve(overdue, writer_timeout_seconds=1, start_timeout_seconds=2)
        pages = [weir.replies.resume(name) for name in (stopped, overdue)]
        weir.replies.stop(stopped)
        weir.replies.stop(unknown)
        weir.replies.reserve(unknown)
        self.assertEqual([data_of(page) for page in pages], [[{"state": "stopped"}], [INTERRUPTED]])
        self.assertEqual([weir.replies.write(name, self.fail) for name in names], ["stopped", "interrupted", "stopped"])
        self.assertIsNone(weir.replies.read(unknown))
        self.assertEqual(data_of(weir.replies.resume(unknown)), [{"state": "stopped"}])

    def test_job_whose_reply_is_gone_starts_no_model(self):
        weir.delete(reserved(self.name))
        self.assert_fails("stream-not-found", lambda: weir.replies.write(self.name, self.fail))
        self.assertIsNone(weir.head(self.name))

    def test_fork_of_a_reply_ends_with_it(self):
        weir.replies.write(reserved(self.name), lambda: [1])
        weir.create(fork := new_name(), forked_from=self.name)
        self.assertEqual(data_of(weir.replies.resume(fork)), [1, COMPLETE])

    def test_error_tells_an_abandoned_reply_from_a_taken_name(self):
        weir.create(self.name, messages=[1], writer_timeout_seconds=1)
        weir.create(taken := new_name(), messages=[1], closed=True)
        wait_until(lambda: weir.head(self.name).abandoned)
        for name, state in [(self.name, "was abandoned"), (taken, "is taken")]:
            error = self.assert_fails("stream-exists", functools.partial(weir.replies.begin, name, self.fail))
            self.assertIn(state, str(error))

    def test_second_attempt_starts_no_model(self):
        def attempt():
            for again in [weir.replies.write, weir.replies.begin]:
                self.assert_fails("stream-exists", functools.partial(again, self.name, self.fail))
            self.assert_fails("stream-exists", lambda: weir.replies.reserve(self.name, **PATIENT))

        weir.replies.reserve(self.name, **PATIENT)
        self.assertEqual(weir.replies.write(self.name, lambda: blocking_model(1, attempt, 2)), "complete")
        attempt()
        self.assertEqual(weir.replies.read(self.name).events, [1, 2])

    def test_blocking_worker_runs_its_model_in_its_own_thread_and_closes_it_after_a_stop(self):
        def generate():
            try:
                threads.append(threading.current_thread())
                weir.replies.stop(self.name)
                while True:
                    yield "late"
            finally:
                threads.append(threading.current_thread())

        threads = []
        self.assertEqual(weir.replies.write(reserved(self.name), generate), "stopped")
        self.assertEqual(threads, [threading.current_thread()] * 2)

    def test_drain_in_a_signal_handler_interrupts_the_write_that_it_has_suspended(self):
        code = """
import signal
weir = connect()
signal.signal(signal.SIGTERM, lambda *_: weir.replies.drain())
def generate():
    yield 1
    signal.raise_signal(signal.SIGTERM)
    yield 2
print(weir.replies.write(name, generate))
"""
        self.assertEqual(run_program(reserved(self.name), code).stdout, "interrupted\n")
        self.assertEqual(weir.replies.read(self.name), Reply(events=[1], state="interrupted"))

    @with_client
    async def test_write_that_is_cancelled_during_its_claim_ends_its_writer(self):
        def hold_claim(exchange):
            if b"weir-reply" in exchange.body:
                loop.call_soon_threadsafe(job.cancel)
                self.thawed.wait(240)

        loop = asyncio.get_running_loop()
        self.thawed.clear()
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], hold_claim)).url, **UNHURRIED) as client:
            job = asyncio.create_task(client.replies.write(reserved(self.name), self.fail))
            await asyncio.wait([job])
            self.thawed.set()
            [outbox] = client._writers._outboxes
            await asyncio.to_thread(wait_until, outbox.has_ended, "the writer's end")

    def test_reply_that_is_deleted_is_interrupted(self):
        steps = [1, lambda: weir.delete(self.name)]
        self.assertEqual(weir.replies.write(reserved(self.name), lambda: blocking_model(*steps)), "interrupted")

    def test_worker_that_exits_interrupts_its_reply(self):
        with self.assertRaises(SystemExit):
            weir.replies.write(reserved(self.name), lambda: blocking_model(1, SystemExit()))
        self.assertEqual(weir.replies.read(self.name), Reply(events=[1], state="interrupted"))

    def test_cancellation_disconnect_and_the_end_of_the_loop_interrupt_a_reply(self):
        async def run(name, end):
            client = AsyncWeir(NODES, **UNHURRIED)
            writing = client.replies.write(
                reserved(name), lambda: model(1, asyncio.Event()), on_finish=self.ended.append
            )
            job = asyncio.create_task(writing)
            while not ((reply := await client.replies.read(name)) and reply.events):
                await asyncio.sleep(0.01)
            if end == "cancel":
                job.cancel()
                self.assertEqual(data_in(await body_of(await client.replies.resume(name))), [1, INTERRUPTED])
            elif end == "disconnect":
                await client.disconnect()
                self.assertEqual(await job, "interrupted")

        for end in ["cancel", "disconnect", "loop"]:
            with self.subTest(end):
                asyncio.run(run(name := new_name(), end))
                self.assertEqual(weir.replies.read(name), Reply(events=[1], state="interrupted"))
                self.assertEqual([(reply.events, reply.state) for reply in self.ended], [([1], "interrupted")])
                self.ended.clear()


class Pages(EventCase):
    def test_blocking_model_has_the_context_of_its_request_and_goes_on_without_its_page(self):
        gate = threading.Event()
        self.addCleanup(user.reset, user.set("Ada"))
        client = self.client()

        def save(_):
            # It would be refused on the client's own loop.
            self.ended.append(client.replies.read(self.name))

        response = client.replies.begin(self.name, lambda: blocking_model(user.get(), gate.wait, 2), on_end=save)
        self.read_until(response, b"Ada")
        response.body.close()
        gate.set()
        client.replies.drain()
        self.assertEqual(self.ended, [Reply(events=["Ada", 2], state="complete")])

    def test_replies_and_their_callbacks_work_after_the_main_thread_has_ended(self):
        code = """
def serve():
    threading.main_thread().join()
    weir = connect()
    weir.replies.begin(name, lambda: [1], on_end=lambda _: print(weir.replies.read(name).state))
    weir.replies.drain()
threading.Thread(target=serve).start()
"""
        result = run_program(self.name, code)
        self.assertEqual((result.stdout, result.stderr), ("complete\n", ""))

    def test_exit_interrupts_a_model_that_is_silent(self):
        code = """
def generate():
    yield 1
    yielded.set()
    threading.Event().wait()
yielded = threading.Event()
connect().replies.begin(name, generate)
yielded.wait()
"""
        for first in ["", "import gevent.monkey; gevent.monkey.patch_all()"]:
            result = run_program(name := new_name(), code, first)
            self.assertEqual((result.returncode, result.stderr), (0, ""))
            self.assertEqual(weir.replies.read(name), Reply(events=[1], state="interrupted"))

    def test_client_from_before_a_fork_and_the_patches_of_gevent_serves_concurrent_replies(self):
        code = """
weir = connect()
if os.fork():
    sys.exit(os.wait()[1] != 0)
import gevent.monkey
gevent.monkey.patch_all(ssl=False)
def ask(number):
    return b"".join(weir.replies.begin(f"{name}/{number}", lambda: range(20)).body)
pages = gevent.joinall([gevent.spawn(ask, number) for number in range(8)], timeout=100)
print(sum(b"complete" in page.get() for page in pages), flush=True)
"""
        self.assertEqual(run_program(self.name, code).stdout, "8\n")

    def test_forked_process_can_use_the_replies_of_its_parent(self):
        result = run_program(
            reserved(self.name), "replies = connect().replies\nin_child(lambda: replies.write(name, lambda: [1]))"
        )
        self.assertEqual((result.returncode, weir.replies.read(self.name).state), (0, "complete"))

    def test_drain_gives_up_on_a_reply_that_cannot_store_its_end(self):
        self.enterContext(mock.patch("weir_client._replies.backend.GRACE_SECONDS", 0))
        client = self.client()
        self.read_until(self.begin(client, self.thawed.clear, 1), b"data: 1")
        client.replies.drain(0)
        self.assertEqual((self.ended, weir.replies.read(self.name).state), ([], "streaming"))
        self.thawed.set()

    @with_client
    async def test_shutdown_lets_a_resumed_page_reconnect_and_does_not_wait_for_it(self):
        await self.weir.replies.reserve(self.name)
        async with AsyncWeir(NODES, **UNHURRIED) as client:
            response = await client.replies.resume(self.name)
            received = await read_until(response, b"retry")
            await client.replies.drain()
        self.assertEqual(events_in(received + await body_of(response)), [])

    def test_page_never_gets_the_events_of_another_reply_in_place_of_its_own(self):
        first, _ = sent_by(self.begin(weir, 1))
        weir.delete(self.name)
        self.assertEqual(data_of(weir.replies.resume(self.name, last_event_id=id_of(first))), [INTERRUPTED])
        self.assertEqual(data_of(weir.replies.resume(self.name)), [INTERRUPTED])
        self.assertEqual(weir.replies.resume(None).status, 204)
        weir.replies.write(reserved(self.name), lambda: ["a", "b"])
        self.assertEqual(data_of(weir.replies.resume(self.name, last_event_id=id_of(first))), [INTERRUPTED])

    def test_application_may_choose_the_last_event(self):
        _, last = sent_by(self.begin(weir, 1, end_event=lambda state: {"type": state}))
        id = f"id: {id_of(last)}\n"
        self.assertEqual(last, id + 'data: {"type":"complete"}\n\n')
        self.assertEqual(sent_by(weir.replies.resume(self.name, end_event=lambda _: None))[1], id + "\n")
        # Firefox drops an end without data, and asks again with the id before it.
        for last_id in [id_of(last).replace("end", "1"), "gone:1"]:
            self.assertEqual(
                weir.replies.resume(self.name, last_event_id=last_id, end_event=lambda _: None).status, 204
            )
        with self.assertLogs("weir_client", "ERROR"):
            self.assertEqual(data_of(weir.replies.resume(self.name, end_event=int)), [1, COMPLETE])

    def test_mistakes_are_refused(self):
        self.assertRaises(TypeError, weir.replies.begin, self.name, [1])
        self.assertRaises(TypeError, weir.replies.begin, self.name, list, onEnd=print)
        self.assertIsNone(weir.head(self.name))
        for generate in [lambda: "text", lambda: {"a": 1}, functools.partial(model, 1)]:
            self.assertRaises(TypeError, weir.replies.write, reserved(new_name()), generate)
        self.assertEqual(weir.replies.resume(self.name, last_event_id="7").status, 400)
        self.assertRaises(ValueError, weir.replies.drain, -1)
        weir.create(plain := new_name(), messages=[1, 2], closed=True)
        self.assert_fails("invalid-reply", lambda: weir.replies.read(plain))
        response = weir.replies.resume(
            plain, last_event_id=f"{weir.head(plain).incarnation}:0", on_error=self.errors.append
        )
        self.assertEqual((data_of(response), self.errors[0].type), ([INTERRUPTED], "invalid-reply"))
        # Nothing would end the reply of a dead worker there.
        weir.create(empty := new_name())
        self.assert_fails("stream-exists", lambda: weir.replies.write(empty, self.fail))
        weir.replies.write(trimmed := reserved(new_name()), lambda: [1])
        weir.trim(trimmed, weir.read(trimmed, max_bytes=1).offset)
        self.assert_fails("offset-trimmed", lambda: weir.replies.read(trimmed))
