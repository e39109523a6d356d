"""Lists, usage, trims, pages and webhooks. `Weir` runs each call of `AsyncWeir`, so these cover both."""

import asyncio
import inspect
import os
import queue
import re
import sys
import tempfile
import time
import uuid
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from unittest import mock

import httpx
from gateway import Gateway
from support import NODES, UNHURRIED, Case, collect, new_name, weir
from weir_client import AsyncWeir, RestartError, Weir, WeirError
from weir_kit import Node, running


def all_pages(**options):
    pages = [weir.list(**options)]
    while pages[-1].next:
        pages.append(weir.list(**options, after=pages[-1].next))
    return pages


class Calls(Case):
    def test_both_clients_have_the_same_calls(self):
        def calls(client):
            methods = inspect.getmembers(client, inspect.isfunction)
            return {name: inspect.signature(method).parameters for name, method in methods if name[0] != "_"}

        self.assertEqual(calls(Weir), calls(AsyncWeir))

    def test_a_page_is_no_acknowledgement(self):
        with Gateway(NODES[0]) as gateway, Weir(gateway.url) as client:
            gateway.rule = lambda exchange: exchange.respond(200, {"content-type": "text/html"}, [b"<html>"])
            with self.assertRaisesRegex(WeirError, "points to Weir"):
                client.trim("a", "now")
            with self.assertRaisesRegex(WeirError, "points to Weir"):
                client.delete("a", incarnation="1")
            self.assertEqual(client.request("POST", "/other").text, "<html>")
            gateway.rule = lambda exchange: exchange.respond(200, {"stream-next-offset": "1"}, [b"OK"])
            self.assertEqual(client.append("a", [1], incarnation="1").offset, "1")

    def test_slow_upload_gets_its_time_after_three_timeouts(self):
        timeouts = []

        async def send(_, request, **__):
            timeouts.append(request.extensions["timeout"]["write"])
            if timeouts[-1] < 50:
                raise httpx.WriteTimeout("the upload takes 50 s")
            return httpx.Response(200, headers={"stream-next-offset": "1"}, request=request)

        with mock.patch.object(httpx.AsyncClient, "send", send), Weir(NODES) as client:
            client.append("a", ["x" * 3_000_000], incarnation="1")
        self.assertEqual(timeouts[:-1], [5, 5, 5])

    def test_wrong_path_does_not_mean_that_the_stream_is_missing(self):
        with Weir(f"{NODES[0]}/weir", **UNHURRIED) as lost:
            for call in [lost.head, lost.delete, partial(lost.delete, incarnation="1")]:
                with self.assertRaises(WeirError) as raised:
                    call(new_name())
                self.assertEqual(raised.exception.status, 404)

    def test_lists_have_each_name_once_and_usage_adds_up(self):
        root = new_name()
        names = [f"{root}/{name}" for name in ["a", "b/1", "b/2", "c &+", "\uff5e", "🌊/1", "🌋"]]
        for name in names:
            weir.create(name, messages=[1])

        def listed(**options):
            pages = all_pages(prefix=f"{root}/", limit=2, **options)
            return [name for page in pages for name in [*(stream.name for stream in page.streams), *page.prefixes]]

        self.assertEqual(listed(), names)
        self.assertCountEqual(listed(order="updated"), names)
        self.assertCountEqual(listed(delimiter="/"), {name.rstrip("12") for name in names})
        usage = weir.usage(root)
        self.assertEqual((usage.streams, usage.max_bytes), (7, None))
        self.assertEqual(max(child.streams for child in usage.prefixes), 2)
        weir.create(fork := new_name(), forked_from=names[0], messages=[2])
        [stream] = weir.list(forked_from=names[0]).streams
        self.assertEqual((stream.name, stream.forked_from, weir.read(fork).messages), (fork, names[0], [1, 2]))
        self.assertRaises(TypeError, weir.list, prefx="a")

    def test_pages_end_at_a_trim_and_notice_a_new_stream(self):
        first = weir.create(name := new_name(), messages=[0, 1], ttl_seconds=3600)
        weir.append(name, [2, 3, 4], snapshot=True, expected_offset=first.offset)
        self.assertEqual([page.messages for page in weir.pages_backwards(name, size=2)], [[3, 4], [1, 2], [0]])
        self.assertEqual([page.messages for page in weir.pages_backwards(name, before=first.offset)], [[0, 1]])
        self.assert_fails("offset-mismatch", lambda: weir.trim(name, first.offset, expected_offset="-1"))
        self.assertEqual(weir.trim(name, first.offset), first.offset)
        self.assertEqual([page.messages for page in weir.pages_backwards(name, size=2)], [[3, 4], [2]])
        info = weir.head(name)
        self.assertEqual(
            (info.earliest_offset, info.snapshot_offset, info.ttl_seconds), (first.offset, first.offset, 3600)
        )
        next(pages := weir.pages_backwards(name, size=1))
        weir.delete(name)
        weir.create(name, messages=list(range(9)))
        self.assertRaises(RestartError, next, pages)

    def test_offset_alone_keeps_a_reader_from_continuing_in_a_later_stream(self):
        offset = weir.create(name := new_name(), messages=[1, 2]).offset
        weir.delete(name)
        weir.create(name, messages=[3, 4, 5], closed=True)
        for read in [
            lambda: weir.read(name, offset=offset),
            lambda: collect(weir.follow(name, offset=offset)),
            lambda: collect(weir.pages_backwards(name, before=offset)),
        ]:
            self.assertEqual(self.assert_fails("offset-gone", read).reason, "replaced")
        reasons = []
        self.assertEqual(collect(weir.follow(name, offset=offset, on_restart=reasons.append)), [3, 4, 5])
        self.assertEqual(reasons, ["replaced"])

    def test_snapshot_needs_the_offset_that_it_sums_up(self):
        offset = weir.create(name := new_name(), messages=[1]).offset
        weir.append(name, [2])
        self.assertRaisesRegex(TypeError, "expected_offset", weir.append, name, [1], snapshot=True)
        self.assert_fails("offset-mismatch", lambda: weir.append(name, [1], snapshot=True, expected_offset=offset))
        weir.trim(name, offset)
        error = self.assert_fails("offset-trimmed", lambda: weir.read(name, offset="snapshot"))
        self.assertEqual(error.reason, "snapshot-trimmed")

    def test_create_is_repeated_only_with_the_same_messages(self):
        first = weir.create(name := new_name(), messages=[1])
        self.assertEqual(weir.create(name, messages=[1]), first)
        self.assert_fails("stream-exists", lambda: weir.create(name, messages=[2]))
        with weir.writer(name, create={"messages": [2]}) as writer:
            writer.append(3)
        self.assertEqual(weir.read(name).messages, [1, 3])

    def test_caller_that_a_node_without_authentication_refuses_does_not_try_again(self):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        node = Node(Path(os.environ["WEIR"]), ["dev", "--storage", "memory"], home / "node.log")
        self.enterContext(running([node]))
        node.wait_until_ready()
        client = self.enterContext(Weir(node.url))
        strangers = {"not-local": {"X-Forwarded-For": "192.0.2.1"}, "cross-site": {"Origin": "https://other.example"}}
        for type, headers in strangers.items():
            for method in ["HEAD", "GET", "PUT"]:
                with self.assertNoLogs("weir_client", "INFO"):
                    self.assert_fails(type, partial(client.request, method, "/v1/stream/a", headers=headers))

    def test_stream_is_created_closed_and_read_in_pieces(self):
        end = datetime(2100, 1, 1, tzinfo=UTC)
        weir.create(name := new_name(), messages=["a" * 5000, "b" * 5000], closed=True, expires_at=end)
        first = weir.read(name, max_bytes=1024)
        self.assertEqual((first.messages, first.up_to_date, first.closed), (["a" * 5000], False, False))
        self.assertEqual((weir.head(name).closed, weir.head(name).expires_at), (True, end))
        self.assert_fails("stream-closed", lambda: weir.writer(new_name(), create={"closed": True}))

    def test_links_name_each_node(self):
        urls = [f"{node}/v1/stream/a%20b" for node in NODES]
        self.assertIn(weir.url("a b"), urls)
        self.assertEqual([link.split("?link=backend_")[0] for link in weir.links("a b", 60)], urls)

    def test_exception_closes_the_stream_of_a_writer_with_an_error_message(self):
        def fail(last_call):
            with (
                self.assertRaises(KeyError),
                weir.writer(name := new_name(), create={}, error_message="failed") as writer,
            ):
                writer.append(1)
                last_call(writer)
                raise KeyError
            batch = weir.read(name)
            return batch.messages, batch.closed

        self.assertEqual(fail(lambda _: None), ([1, "failed"], True))
        self.assertEqual(fail(lambda writer: writer.release()), ([1], False))
        with weir.writer(name := new_name(), create={}, error_message="failed") as writer:
            writer.append(1)
        self.assertEqual(weir.read(name).messages, [1])
        self.assertRaises(TypeError, weir.writer, new_name(), create={}, error_message=KeyError())

    def receive_webhook(self, subscription, name):
        received = queue.Queue()

        def receive(exchange):
            received.put((exchange.body, exchange.headers))
            exchange.respond(200, {}, [b'{"done":true}'])

        # It is never closed, so that a repeated webhook reaches no other test's gateway.
        receiver = Gateway(NODES[0], receive)
        settings = {"type": "webhook", "pattern": name, "webhook": {"url": receiver.url}}
        weir.request("PUT", f"/v1/stream/__ds/subscriptions/{subscription}", json=settings)
        weir.create(name, messages=[1])
        return received.get(timeout=120)

    def test_webhooks_share_a_failed_request_for_the_keys(self):
        async def verify_all():
            headers = {"webhook-signature": f"t={int(time.time())},kid=a,ed25519={'a' * 86}"}
            async with AsyncWeir(NODES) as client:
                calls = [client.verify_webhook(b"{}", headers, subscription="s") for _ in range(3)]
                return await asyncio.gather(*calls, return_exceptions=True)

        error = OSError("from the test")
        with mock.patch("weir_client._connection.Connection.call", side_effect=error) as call:
            self.assertEqual((asyncio.run(verify_all()), call.call_count), ([error] * 3, 1))

    def test_only_a_signed_webhook_of_the_right_subscription_verifies(self):
        subscription = uuid.uuid4().hex
        body, headers = self.receive_webhook(subscription, name := new_name())

        def verify(body=body, headers=headers, subscription=subscription, root=None):
            return weir.verify_webhook(body, headers, subscription=subscription, root=root)

        def changed(pattern, replacement):
            return {"Webhook-Signature": re.sub(pattern, replacement, headers["webhook-signature"])}

        self.assertEqual(verify().streams[0].path, name)
        for change, status, reason in [
            ({"body": body + b" "}, 401, "wrong signature"),
            ({"headers": {}}, 401, "no signature"),
            ({"headers": changed(r"^t=\d+", "t=1")}, 401, "five minutes"),
            ({"headers": changed(",kid=", ",kid=x")}, 401, "unknown key"),
            ({"subscription": "other"}, 403, "another"),
            ({"root": "team"}, 403, "another"),
        ]:
            error = self.assert_fails("invalid-webhook", lambda change=change: verify(**change))
            self.assertEqual((error.status, reason in str(error)), (status, True))
        with mock.patch.dict(sys.modules, {"cryptography.exceptions": None}):
            self.assertRaisesRegex(ImportError, "pip install cryptography", verify)
