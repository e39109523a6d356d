"""`weir_client.ai`: the cases that it shares with the TypeScript package, and its tasks, cancellations and outages."""

import asyncio
import contextlib
import contextvars
import functools
import gc
import json
import re
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import anyio
from gateway import Gateway
from support import NODES, TOKEN, UNHURRIED, UnhurriedCase, new_name, weir
from weir_client import AsyncWeir, WeirError, ai
from weir_client._nodes import Detour
from weir_client._replies import claim as _claim
from weir_client._replies import stored as _stored
from weir_client.ai._partial_json import parse_partial

CASES = json.loads(Path(__file__).with_name("replies.json").read_bytes())["cases"]
START = [{"type": "start", "messageId": "m"}, {"type": "text-start", "id": "t"}]
END = [{"type": "text-end", "id": "t"}, {"type": "finish"}]
UNREACHABLE = {"type": "error", "errorText": "The reply cannot be reached."}

user = contextvars.ContextVar("user", default=None)


def delta(text):
    return {"type": "text-delta", "id": "t", "delta": text}


async def model(*steps):
    """Yields the steps, but waits for an event, and raises an exception."""
    for step in steps:
        if isinstance(step, asyncio.Event):
            await step.wait()
        elif isinstance(step, BaseException):
            raise step
        else:
            yield step


async def body_of(response):
    return b"".join([piece async for piece in response.body])


async def read_until(response, marker):
    received = b""
    while marker not in received:
        received += await anext(response.body)
    return received


async def chunks_of(response, received=b""):
    *events, last = re.findall(rb"^data: (.*)\n\n", received + await body_of(response), re.MULTILINE)
    assert last == b"[DONE]", last
    return [json.loads(event) for event in events]


def text_of(chunks):
    return "".join(chunk.get("delta", "") for chunk in chunks)


def with_client(test):
    """Runs an async test. It must take the errors that it expects."""

    async def run(self):
        async with asyncio.timeout(240), AsyncWeir(NODES, **UNHURRIED) as self.weir:
            await test(self)
            await ai.drain(self.weir)

    def blocking(self):
        asyncio.run(run(self))
        self.assertEqual(self.errors, [])

    return blocking


class ReplyCase(UnhurriedCase):
    maxDiff = None

    def setUp(self):
        super().setUp()
        # A timer fires only in the test that is about it.
        for timer in ["ai._framer.HOLD", "_replies.model.WIND_DOWN", "_replies.claim.TICK", "_replies.claim.NEXT_NODE"]:
            self.set_timer(timer, 300)
        self.name = new_name()
        self.gate = asyncio.Event()
        self.ended = []
        self.errors = []

    def set_timer(self, timer, seconds):
        self.enterContext(mock.patch(f"weir_client.{timer}_SECONDS", seconds))

    def respond(self, client=None, **options):
        defaults = {
            "name": self.name,
            "generate": lambda: model(*START, delta("one "), self.gate, delta("two"), *END),
            "messages": [],
            "mode": "relay",
            "on_end": self.ended.append,
            "on_error": self.errors.append,
            "writer_timeout_seconds": 300,
        }
        return ai.respond(client or self.weir, **defaults | options)

    def assert_ended(self, state, text):
        ended = [(reply.state, "".join(part["text"] for part in reply.message["parts"])) for reply in self.ended]
        self.assertEqual(ended, [(state, text)])
        self.ended.clear()

    async def assert_refused(self, type, call):
        with self.assertRaises(WeirError) as caught:
            await call
        self.assertEqual(caught.exception.type, type)


class SharedCases(ReplyCase):
    async def write(self, name, case, **options):
        if "chunks" not in case:
            end = {"close": {"closed": True}, "abandon": {"writer_timeout_seconds": 1}}[case["end"]]
            # The repetition of a create is refused if the writer timeout has run out meanwhile.
            with contextlib.suppress(WeirError):
                await self.weir.create(name, messages=case["stored"], **end)
            return await ai.resume(self.weir, name, **options)
        last = {"return": [], "throw": [KeyError("secret")], "stop": [self.gate]}[case["end"]]
        generate = functools.partial(model, *case["chunks"], *last)
        response = await self.respond(name=name, messages=case["messages"], generate=generate, **options)
        if case["end"] == "stop":
            count = 0
            async for batch in self.weir.follow(name):
                count += len(batch.messages)
                if count >= len(case["stored"]):
                    await ai.stop(self.weir, name)
        return response

    async def outcome(self, case, mode):
        name = new_name()
        ended = asyncio.get_running_loop().create_future()
        errors = []
        options = {"mode": "relay", "instant": True} if mode == "instant" else {"mode": mode}
        body = await body_of(await self.write(name, case, **options, on_end=ended.set_result, on_error=errors.append))
        if mode != "direct":
            self.assertEqual(json.loads(re.findall(rb"^data: (.*)", body, re.MULTILINE)[-2]), case["replayed"][-1])
        reply = await ended
        self.assertEqual(await ai.read_reply(self.weir, name), reply)
        self.assertEqual(len(errors), case["end"] == "throw", errors)
        outcome = {
            "stored": (await self.weir.read(name)).messages,
            "replayed": await chunks_of(await ai.resume(self.weir, name, mode="relay")),
            "state": reply.state,
            "message": reply.message,
        }
        if case["message"]["id"] == "GENERATED":
            return json.loads(json.dumps(outcome).replace(reply.message["id"], "GENERATED"))
        return outcome

    @with_client
    async def test_replies_are_stored_sent_and_assembled_as_specified(self):
        runs = [(case, mode) for case in CASES for mode in ["direct", "relay"]]
        runs += [(case, "instant") for case in CASES if "chunks" in case]
        outcomes = await asyncio.gather(*(self.outcome(*run) for run in runs))
        for (case, mode), outcome in zip(runs, outcomes, strict=True):
            with self.subTest(case["name"], mode=mode):
                parts = zip(outcome["message"]["parts"], case["message"]["parts"], strict=True)
                outcome["message"]["parts"] = [{field: part[field] for field in expected} for part, expected in parts]
                self.assertEqual(outcome, {field: case[field] for field in outcome})


class Handlers(ReplyCase):
    @with_client
    async def test_ticket_lets_a_page_read(self):
        self.gate.set()
        ticket = json.loads(await body_of(await self.respond(mode="direct")))
        async with AsyncWeir(NODES) as page:
            batches = page.follow(ticket["name"], link=ticket["link"])
            self.assertEqual(text_of([chunk async for batch in batches for chunk in batch.messages]), "one two")
        self.assertTrue(json.loads(await body_of(await ai.resume(self.weir, self.name)))["ended"])
        self.assertEqual((await ai.resume(self.weir, self.name, replay_ended=False)).status, 204)

    @with_client
    async def test_missing_reply_has_no_content(self):
        for handler in [ai.resume, ai.stop]:
            for name in [None, self.name]:
                response = await handler(self.weir, name)
                self.assertEqual((response.status, await body_of(response)), (204, b""))
        self.assertIsNone(await ai.read_reply(self.weir, self.name))

    @with_client
    async def test_name_is_taken_only_by_a_model_that_has_begun(self):
        with self.assertRaises(KeyError):
            await self.respond(generate=mock.AsyncMock(side_effect=KeyError))
        response = await self.respond()
        await self.assert_refused("stream-exists", self.respond(on_unstored=self.errors.append))
        self.gate.set()
        await body_of(response)
        await self.assert_refused("stream-exists", self.respond())
        self.assert_ended("complete", "one two")

    @with_client
    async def test_relay_sends_comments_until_the_reply_is_saved(self):
        self.set_timer("_replies.relay.COMMENT", 0.01)
        response = await self.respond(generate=lambda: model(*START, *END), on_end=lambda _: self.gate.wait())
        self.assertEqual(response.headers["x-vercel-ai-ui-message-stream"], "v1")
        received = await read_until(response, b"finish")
        self.assertEqual([await anext(response.body) for _ in range(20)], [b":\n\n"] * 20)
        self.gate.set()
        self.assertEqual(await chunks_of(response, received), START + END)

    @with_client
    async def test_model_may_yield_objects_or_an_event_stream(self):
        chunks = [*START, delta("🌊\u2028"), *END]
        events = [*(f"data: {json.dumps(chunk, ensure_ascii=False)}\r\n\r\n" for chunk in chunks), "data: [DONE]"]
        single_bytes = [bytes([byte]) for byte in "".join(events).encode()]
        objects = [SimpleNamespace(model_dump=mock.Mock(return_value=chunk)) for chunk in [*chunks, {"type": "done"}]]
        with_nulls = [chunk | {"providerMetadata": None} for chunk in chunks]
        for items in [events, single_bytes, objects, with_nulls]:
            response = await self.respond(name=new_name(), generate=functools.partial(model, *items))
            self.assertEqual(await chunks_of(response), chunks)

    @with_client
    async def test_error_that_a_framework_yields_is_reported_and_tells_no_secret(self):
        error = {"type": "error", "errorText": "a secret"}
        for item in [SimpleNamespace(model_dump=mock.Mock(return_value=error)), f"data: {json.dumps(error)}\n\n"]:
            name = new_name()
            body = await body_of(await self.respond(name=name, instant=True, generate=functools.partial(model, item)))
            self.assertIn(b"An error occurred.", body)
            self.assertNotIn("secret", f"{body} {weir.read(name).messages}")
            self.assertIn("a secret", str(self.errors.pop()))
            self.assert_ended("failed", "")

    @with_client
    async def test_message_keeps_a_filename_and_the_running_tools_of_a_step(self):
        file = {"type": "file", "mediaType": "text/plain", "url": "data:,", "filename": "a.txt"}
        running = {"runningToolResults": [{"toolCallId": "1"}]}
        late = {"lateToolCallIds": ["1"]}
        call = {"type": "tool-input-available", "toolCallId": "1", "toolName": "pay", "input": {}}
        chunks = [
            {"type": "start-step"},
            call,
            {"type": "start-step"},
            file,
            {"type": "finish-step", **running, **late},
        ]
        await body_of(await self.respond(generate=lambda: model(*chunks)))
        first, _, second, last = self.ended[0].message["parts"]
        self.assertEqual(
            [first, second, last], [{"type": "step-start", **running}, {"type": "step-start", **late}, file]
        )

    @with_client
    async def test_mistakes_are_refused(self):
        for options in [
            {"client": weir},
            {"onEnd": print},
            {"generate": model()},
            {"generate": list},
            {"messages": "a"},
        ]:
            with self.assertRaises(TypeError):
                await self.respond(**options)
        with self.assertRaises(ValueError):
            await self.respond(mode="proxy")
        with self.assertRaises(ValueError):
            await self.respond(mode="direct", instant=True)
        for item in ["Hello", {"text": "Hello"}, {"type": "data-set", "data": {1}}]:
            await body_of(await self.respond(name=new_name(), generate=functools.partial(model, item, self.gate)))
            self.assertIsInstance(self.errors.pop(), TypeError)
            self.assert_ended("failed", "")

    @with_client
    async def test_early_data_does_not_wait_for_a_slow_model(self):
        self.set_timer("ai._framer.HOLD", 0)
        response = await self.respond(generate=lambda: model({"type": "data-note", "data": 1}, self.gate, *START))
        received = await read_until(response, b"data-note")
        with self.assertLogs("weir_client", "WARNING"):
            self.gate.set()
            chunks = await chunks_of(response, received)
        self.assertEqual(
            [chunk["messageId"] for chunk in chunks if "messageId" in chunk], [self.ended[0].message["id"]]
        )

    @with_client
    async def test_stop_before_the_create_starts_no_model_and_leaves_no_reply(self):
        await ai.stop(self.weir, self.name)
        self.assertIsNone(await ai.read_reply(self.weir, self.name))
        earlier = {"id": "m", "role": "assistant", "parts": [{"type": "text", "text": "zero"}]}
        self.assertEqual(
            await chunks_of(await self.respond(generate=self.fail, messages=[earlier])), [{"type": "abort"}]
        )
        self.assertEqual((await ai.resume(self.weir, self.name, on_end=self.ended.append)).status, 204)
        self.assert_ended("stopped", "zero")
        self.assertEqual(weir.head(self.name).ttl_seconds, 600)

    @with_client
    async def test_reply_expires_only_if_its_caller_has_chosen_a_ttl(self):
        for seconds in [None, 900]:
            await body_of(await self.respond(name=(name := new_name()), generate=model, ttl_seconds=seconds))
            self.assertEqual(weir.head(name).ttl_seconds, seconds)

    @with_client
    async def test_reply_without_a_claim_can_be_read_but_replaces_no_saved_message(self):
        await self.weir.create(self.name, closed=True)
        response = await ai.resume(self.weir, self.name, on_end=self.ended.append)
        reply = await ai.read_reply(self.weir, self.name)
        self.assertEqual((response.status, self.ended, reply.state), (200, [], "stopped"))

    @with_client
    async def test_missing_messages_are_reported(self):
        with self.assertLogs("weir_client", "WARNING"):
            await ai.respond(self.weir, name=self.name, generate=model)

    @with_client
    async def test_nulls_survive_and_stand_in_for_what_json_lacks(self):
        call = {"type": "tool-pay", "toolCallId": "1", "state": "output-available", "input": {}}

        def model_dump(exclude_none=False, **_):
            nulls = {} if exclude_none else {"output": None, "title": None}
            return {"id": "m", "role": "assistant", "parts": [call | nulls]}

        chunks = [
            {"type": "tool-input-available", "toolCallId": "2", "toolName": "pay", "input": {"sum": [float("nan")]}},
            {"type": "tool-output-available", "toolCallId": "2"},
        ]
        messages = [SimpleNamespace(model_dump=model_dump)]
        await body_of(await self.respond(messages=messages, generate=lambda: model(*chunks)))
        second = call | {"toolCallId": "2", "input": {"sum": [None]}}
        self.assertEqual(self.ended[0].message["parts"], [part | {"output": None} for part in [call, second]])

    @with_client
    async def test_resume_rebuilds_the_continued_message_and_runs_none_of_its_calls(self):
        call = {"type": "tool-pay", "input": {"sum": None}, "providerExecuted": False}
        parts = [
            {"type": "reasoning", "id": "r", "text": "Hm", "state": "done"},
            call | {"toolCallId": "1", "state": "output-available", "output": None, "preliminary": True},
            call | {"toolCallId": "2", "state": "output-error", "errorText": "no money"},
            call | {"toolCallId": "3", "state": "approval-requested", "approval": {"id": "a"}},
        ]
        denied = call | {"toolCallId": "4", "state": "output-denied", "approval": {"id": "b", "approved": False}}
        await body_of(
            await self.respond(messages=[{"id": "m", "role": "assistant", "parts": [*parts, denied]}], generate=model)
        )
        leftover = {"rawInput": '{"sum":null}'}
        parts[3] |= leftover
        for version, last in [(7, denied), (6, denied | leftover | {"approval": {"id": "b"}})]:
            chunks = await chunks_of(await ai.resume(self.weir, self.name, mode="relay", sdk_version=version))
            inputs = [chunk for chunk in chunks if chunk["type"] == "tool-input-available"]
            self.assertEqual({chunk["providerExecuted"] for chunk in inputs}, {True})
            await self.weir.create(copy := new_name(), messages=chunks)
            self.assertEqual((await ai.read_reply(self.weir, copy)).message["parts"], [*parts, last])

    @with_client
    async def test_resumes_share_their_wait_for_the_end(self):
        await self.weir.create(self.name, messages=START)
        with mock.patch.object(_stored, "follow_reply", wraps=_stored.follow_reply) as follow:
            for _ in range(3):
                await ai.resume(self.weir, self.name, on_end=self.ended.append)
            await ai.stop(self.weir, self.name)
            await ai.drain(self.weir)
        self.assertEqual((follow.call_count, len(self.ended)), (1, 3))

    def test_partial_input_keeps_what_is_certain(self):
        for text, value in [
            ('{"a": "x\\u00', {"a": "x"}),
            ('{"a": [1, {"b": tr', {"a": [1, {"b": True}]}),
            ('{"a": "}\\"", "b', {"a": '}"'}),
            ('{"a": {}, "b": -', {"a": {}}),
            ("[1.5, 2.", [1.5, 2]),
        ]:
            self.assertEqual(parse_partial(text), value)
        self.assertRaises(ValueError, parse_partial, " ")


class Cancellations(ReplyCase):
    @with_client
    async def test_page_that_leaves_ends_only_its_relay(self):
        # Starlette cancels a response in this way.
        with anyio.CancelScope() as request:
            response = await self.respond()
            await read_until(response, b"one")
            asyncio.get_running_loop().call_soon(request.cancel)
            await body_of(response)
        del response
        gc.collect()
        resumed = await ai.resume(self.weir, self.name, mode="relay")
        self.gate.set()
        self.assertEqual(text_of(await chunks_of(resumed)), "one two")
        await ai.drain(self.weir)
        self.assert_ended("complete", "one two")

    @with_client
    async def test_reply_outlives_a_cancelled_handler(self):
        self.gate.set()
        with anyio.CancelScope() as request:
            request.cancel()
            await self.respond()
        self.assertTrue(request.cancelled_caught)
        await ai.drain(self.weir)
        self.assert_ended("complete", "one two")

    async def agent(self, *steps):
        """Like Pydantic AI, it nests generators, and yields within a cancel scope and while it has set a context variable."""

        async def inner():
            token = user.set("agent")
            try:
                async with anyio.create_task_group():
                    async for chunk in model(*START, delta(token.old_value), *steps):
                        yield chunk
            finally:
                await asyncio.sleep(0)
                user.reset(token)
                self.is_unwound = True

        self.is_unwound = False
        async for chunk in inner():
            yield chunk

    @with_client
    async def test_stop_unwinds_the_model_in_its_own_task(self):
        user.set("Ada")
        response = await self.respond(generate=lambda: self.agent(self.gate))
        await read_until(response, b"Ada")
        await ai.stop(self.weir, self.name)
        self.assertEqual(await chunks_of(response), [END[0], {"type": "abort"}])
        self.assertTrue(self.is_unwound)
        self.assert_ended("stopped", "Ada")

    @with_client
    async def test_refused_chunk_unwinds_the_model_in_its_own_task(self):
        user.set("Ada")
        await body_of(await self.respond(generate=lambda: self.agent(None, delta("late"), self.gate)))
        self.assertIsInstance(self.errors.pop(), TypeError)
        self.assertTrue(self.is_unwound)
        self.assert_ended("failed", "Ada")

    @with_client
    async def test_stop_frees_the_page_of_a_model_that_neither_begins_nor_ends(self):
        async def generate():
            try:
                await ai.stop(self.weir, self.name)
                await self.gate.wait()
            finally:
                await self.gate.wait()

        self.set_timer("_replies.model.WIND_DOWN", 0)
        self.assertEqual(await chunks_of(await self.respond(generate=generate)), [{"type": "abort"}])
        self.assert_ended("stopped", "")
        self.gate.set()

    @with_client
    async def test_model_that_cancels_itself_has_failed(self):
        await body_of(await self.respond(generate=lambda: model(asyncio.CancelledError())))
        self.assertIsInstance(self.errors.pop(), RuntimeError)
        self.assert_ended("failed", "")

    @with_client
    async def test_disconnect_leaves_the_reply_to_its_writer_timeout(self):
        user.set("Ada")
        async with AsyncWeir(NODES, **UNHURRIED) as client:
            response = await self.respond(client, generate=lambda: self.agent(self.gate))
            await read_until(response, b"Ada")
        self.assertEqual(await chunks_of(response), [END[0], UNREACHABLE])
        self.assertEqual((self.is_unwound, self.ended, weir.head(self.name).closed), (True, [], False))

    def test_end_of_the_loop_leaves_the_reply_to_its_writer_timeout(self):
        async def begin():
            user.set("Ada")
            response = await self.respond(AsyncWeir(NODES, **UNHURRIED), generate=lambda: self.agent(self.gate))
            await read_until(response, b"Ada")

        asyncio.run(begin())
        self.assertEqual((self.is_unwound, self.ended + self.errors, weir.head(self.name).closed), (True, [], False))


def drop(exchange):
    exchange.drop()


class Outages(ReplyCase):
    def cutting_gateway(self):
        """Cuts the first live read after the batch that has the first word, and is down from then on."""

        def until_first_word(chunks):
            sent = b""
            for chunk in chunks:
                yield chunk
                sent += chunk
                if re.search(rb"one .*streamNextOffset.*\n\n", sent, re.DOTALL):
                    raise ConnectionResetError

        def cut(exchange):
            if "live=sse" in exchange.path:
                gateway.rule = drop
                with exchange.served(b"") as (response, chunks):
                    exchange.respond(response.status, response.headers, until_first_word(chunks))

        gateway = self.enterContext(Gateway(NODES[0], cut))
        return gateway

    @with_client
    async def test_relay_goes_on_at_another_node(self):
        async with AsyncWeir([self.cutting_gateway().url, NODES[1]], **UNHURRIED) as client:
            await read_until(await self.respond(), b"one")
            response = await ai.resume(client, self.name, mode="relay")
            received = await read_until(response, b"one")
            self.gate.set()
            self.assertEqual(await chunks_of(response, received), [*START, delta("one "), delta("two"), *END])

    @with_client
    async def test_relay_without_any_node_ends_with_an_error(self):
        async with AsyncWeir(self.cutting_gateway().url, token=TOKEN, timeout=300, retry_for=0) as client:
            await read_until(await self.respond(), b"one")
            response = await ai.resume(client, self.name, mode="relay", on_error=self.errors.append)
            self.assertEqual(await chunks_of(response), [*START, delta("one "), END[0], UNREACHABLE])
        self.assertEqual(self.errors.pop().type, "unavailable")
        self.gate.set()

    @with_client
    async def test_unstored_reply_reaches_the_page_and_its_late_stream_is_deleted(self):
        def freeze(exchange):
            methods.append(exchange.command)
            thawed.wait(240)

        methods = []
        thawed = threading.Event()
        self.set_timer("_replies.claim.TICK", 0)
        self.gate.set()
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], freeze)).url, **UNHURRIED) as client:
            response = await self.respond(client, mode="direct", on_unstored=self.errors.append)
            self.assertEqual(self.errors.pop().type, "unavailable")
            self.assertEqual(text_of(await chunks_of(response)), "one two")
            self.assert_ended("complete", "one two")
            thawed.set()
            await ai.drain(client)
        self.assertEqual((methods[0], "DELETE" in methods, weir.head(self.name)), ("PUT", True, None))

    @with_client
    async def test_unstored_reply_needs_consent_and_stops_with_its_page(self):
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], drop)).url, retry_for=0) as client:
            with self.assertRaises(WeirError):
                await self.respond(client)
            response = await self.respond(client, on_unstored=lambda _: None)
            await read_until(response, b"one")
            await response.body.aclose()
            await ai.drain(client)
        self.assert_ended("stopped", "one ")
        async with AsyncWeir(NODES, token="wrong") as client:
            with self.assertRaises(WeirError) as caught:
                await self.respond(client, on_unstored=self.errors.append)
        self.assertEqual(caught.exception.status, 401)

    @with_client
    async def test_silent_node_does_not_cost_a_reply_its_storage(self):
        silent = self.enterContext(
            Gateway(NODES[0], lambda exchange: exchange.command == "PUT" and exchange.stay_silent())
        )
        others = [self.enterContext(Gateway(node)).url for node in NODES[1:]]
        self.set_timer("_replies.claim.NEXT_NODE", 0.05)
        self.gate.set()
        async with AsyncWeir([silent.url, *others], **UNHURRIED) as client:
            await body_of(await self.respond(client, on_unstored=self.errors.append))
        self.assertEqual([await ai.read_reply(self.weir, self.name)], self.ended)
        self.assert_ended("complete", "one two")

    @with_client
    async def test_stop_repeats_each_request_and_closes_a_stream_that_overtakes_its_mark(self):
        def lose_first(exchange):
            if exchange.command not in lost:
                lost.append(exchange.command)
                if exchange.command == "PUT":
                    weir.create(self.name, messages=START)
                exchange.drop()

        lost = []
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], lose_first)).url, **UNHURRIED) as client:
            await ai.stop(client, self.name)
        self.assertEqual((lost, weir.head(self.name).closed), (["HEAD", "PUT", "POST"], True))

    @with_client
    async def test_stop_fails_if_the_storage_is_too_full_for_its_mark(self):
        def refuse_creates(exchange):
            if exchange.command == "PUT":
                exchange.refuse(507, "storage-full")

        async with AsyncWeir(
            self.enterContext(Gateway(NODES[0], refuse_creates)).url, token=TOKEN, retry_for=0
        ) as client:
            with self.assertRaises(WeirError) as raised:
                await ai.stop(client, self.name)
        self.assertEqual(raised.exception.type, "storage-full")

    @with_client
    async def test_unstored_reply_stops_if_nobody_reads_its_response(self):
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], drop)).url, retry_for=0) as client:
            handler = asyncio.create_task(self.respond(client, on_unstored=lambda _: handler.cancel()))
            await asyncio.wait([handler])
            await self.respond(client, on_unstored=lambda _: None)
            await asyncio.sleep(0)
            gc.collect()
            await ai.drain(client)
        self.assertEqual([reply.state for reply in self.ended], ["stopped", "stopped"])

    @with_client
    async def test_only_silence_with_a_running_loop_ends_the_wait_early(self):
        async def count_turns(each_turn):
            waiting = asyncio.create_task(_claim.wait_while_served(self.weir._connection, asyncio.current_task()))
            turns = 0
            while not waiting.done():
                each_turn()
                turns += 1
                await asyncio.sleep(0)
            return turns

        # Each tick takes the same number of the loop's turns.
        self.set_timer("_replies.claim.TICK", 0)
        silent = await count_turns(lambda: None)
        self.assertGreater(
            await count_turns(lambda: self.weir._connection.nodes.note_served(NODES[0], Detour())), 3 * silent
        )
        self.set_timer("_replies.claim.TICK", 0.001)
        self.assertGreaterEqual(await count_turns(lambda: time.sleep(0.01)), _claim.SILENCE_TICKS)

    @with_client
    async def test_burst_repeats_only_a_few_creates(self):
        async def refuse_later(*_):
            await self.gate.wait()
            raise WeirError("from the test", "forbidden")

        self.set_timer("_replies.claim.NEXT_NODE", 0)
        with mock.patch.object(_claim, "open_writer", side_effect=refuse_later) as create:
            calls = [self.respond(name=new_name(), on_unstored=self.errors.append) for _ in range(30)]
            refused = asyncio.gather(*(self.assert_refused("forbidden", call) for call in calls))
            for _ in range(100):
                await asyncio.sleep(0)
            self.assertEqual(create.call_count, 30 + 2 * _claim.MAX_HEDGED)
            self.gate.set()
            await refused

    @with_client
    async def test_on_end_gets_no_later_reply_under_the_same_name(self):
        def replace(exchange):
            if exchange.command == "GET":
                weir.delete(self.name)
                weir.create(self.name, messages=START)

        weir.create(self.name, messages=START, closed=True)
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], replace)).url, **UNHURRIED) as client:
            await ai.resume(client, self.name, on_end=self.ended.append)
        self.assertEqual((self.ended, weir.head(self.name).closed), ([], False))

    @with_client
    async def test_on_end_gets_a_reply_that_fills_a_quota(self):
        def limit(exchange):
            if generate.called and exchange.command == "POST":
                exchange.refuse(413, "quota-exceeded")

        async def on_error(error):
            errors.append(error.type)
            # This stands for the writer timeout.
            await self.weir.close(self.name)

        errors = []
        generate = mock.Mock(side_effect=lambda: model(*START))
        async with AsyncWeir(self.enterContext(Gateway(NODES[0], limit)).url, **UNHURRIED) as client:
            await body_of(await self.respond(client, generate=generate, on_error=on_error))
        self.assertEqual(errors, ["quota-exceeded"])
        self.assert_ended("stopped", "")
