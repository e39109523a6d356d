"""The connections of the Python package, and what may stand between it and the nodes."""

import asyncio
import contextlib
import functools
import gzip
import itertools
import os
import socket
import ssl
import subprocess
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import httpcore
import httpx
import uvloop
from gateway import NDJSON, Gateway
from support import NODES, PATIENT, UNHURRIED, UnhurriedCase, collect, new_name, run_program, timing_out, weir
from weir_client import AsyncWeir, Weir
from weir_client._direct import DirectPool
from weir_client._http1 import ResponseParser, encode_request
from weir_client._pool import PoolingClient
from weir_kit import wait_until


def end_connections(gateway):
    for exchange in gateway.connections:
        with contextlib.suppress(OSError):
            socket.socket.shutdown(exchange.connection, socket.SHUT_RDWR)


class GatewayCase(UnhurriedCase):
    def setUp(self):
        super().setUp()
        self.gateway = self.enterContext(Gateway(NODES[0]))
        self.name = new_name()
        weir.create(self.name)

    def issue(self, tls):
        """Gives a server's context a certificate from a new authority, whose file it returns."""
        directory = self.enterContext(tempfile.TemporaryDirectory())
        for arguments in [["ca"], ["node", "localhost", "127.0.0.1"]]:
            command = [os.environ["WEIR"], "cert", *arguments, "--dir", directory]
            subprocess.run(command, env={}, check=True, capture_output=True)
        tls.load_cert_chain(f"{directory}/localhost.crt", f"{directory}/localhost.key")
        return f"{directory}/ca.crt"


class Pools(GatewayCase):
    """What holds for direct connections, and for those of httpx."""

    def test_cancellation_ends_a_task_in_any_turn(self):
        async def append(client):
            while True:
                await client.append(self.name, [1])

        async def follow(client):
            async for _ in client.follow(self.name):
                pass

        async def write(client):
            writer = await client.writer(self.name)
            while True:
                writer.append(1)
                await writer.flush()

        async def cancel_all():
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            for work, turns in itertools.product([append, follow, write], range(40)):
                # A new client must connect, which has turns of its own.
                async with AsyncWeir(NODES, ssl_context=context, **UNHURRIED) as client:
                    task = asyncio.create_task(work(client))
                    for _ in range(turns):
                        await asyncio.sleep(0)
                    task.cancel()
                    await asyncio.wait([task], timeout=30)
                    self.assertTrue(task.cancelled(), (work.__name__, turns))

        asyncio.run(cancel_all())

    def keep_idle_connections(self):
        self.enterContext(mock.patch("weir_client._pool.IDLE_SECONDS", 300))
        self.enterContext(mock.patch("weir_client._direct.IDLE_SECONDS", 300))
        self.enterContext(mock.patch("httpcore.AsyncHTTP11Connection.has_expired", lambda _: False))

    def fill_pool(self, client, size):
        """Sends requests that all must be open at the same time."""
        barrier = threading.Barrier(size, timeout=60)
        self.gateway.rule = lambda exchange: (barrier.wait(), exchange.respond(200, {"stream-next-offset": "0"}))
        with ThreadPoolExecutor(size) as pool:
            list(pool.map(client.head, [self.name] * size))

    def test_many_connections_are_kept_also_beside_followers(self):
        self.keep_idle_connections()
        with Weir(self.gateway.url, **UNHURRIED) as client, contextlib.ExitStack() as followers:
            for _ in range(35):
                next(followers.enter_context(contextlib.closing(client.follow(self.name))))
            self.fill_pool(client, 35)
            before = len(self.gateway.connections)
            self.fill_pool(client, 35)
            self.assertEqual(len(self.gateway.connections), before)

    def test_retry_avoids_the_idle_connections_of_a_silent_node(self):
        def silence_old(exchange):
            if exchange in old:
                tried.append(exchange)
                # Only the first attempt times out.
                exchange.stay_silent() if len(tried) == 1 else exchange.drop()

        self.keep_idle_connections()
        with Weir(self.gateway.url, **UNHURRIED) as client:
            self.fill_pool(client, 4)
            old, tried = list(self.gateway.connections), []
            self.gateway.rule = silence_old
            attempts = itertools.count()
            with timing_out(lambda _, call: self.name in call.path and next(attempts) == 0):
                client.head(self.name)
        wait_until(lambda: tried)
        self.assertEqual(len(tried), 1)

    def test_single_calls_share_one_connection(self):
        self.keep_idle_connections()
        with Weir(self.gateway.url, **UNHURRIED) as client:
            for number in range(5):
                client.append(self.name, [number])
            self.assertIsNone(client.head(new_name()))
            self.assertEqual(client.read(self.name, tail=2).messages, [3, 4])
        self.assertEqual(len(self.gateway.connections), 1)

    def test_write_avoids_a_connection_that_has_ended_while_the_loop_stood_still(self):
        client = AsyncWeir(self.gateway.url, **UNHURRIED)
        with asyncio.Runner() as runner:
            position = runner.run(client.append(self.name, [1]))
            end_connections(self.gateway)
            # This could not be repeated.
            self.assertEqual(runner.run(client.trim(self.name, "now")), position.offset)
            runner.run(client.disconnect())

    def test_compressed_read_is_decoded_and_a_broken_one_repeated(self):
        def compress(exchange):
            def broken():
                yield b"[1"
                exchange.drop()

            accepted.append(exchange.headers["accept-encoding"])
            headers = {"content-type": "application/json", "stream-next-offset": "1", "stream-up-to-date": "true"}
            if len(accepted) == 1:
                exchange.respond(200, headers, broken())
            exchange.respond(200, headers | {"content-encoding": "gzip"}, [gzip.compress(b"[1,2]")])

        accepted = []
        self.gateway.rule = compress
        with Weir(self.gateway.url, **UNHURRIED) as client:
            self.assertEqual(client.read(self.name).messages, [1, 2])
        self.assertEqual(["gzip" in each for each in accepted], [True, True])

    def test_calls_check_certificates_on_each_kind_of_loop(self):
        async def append(**options):
            async with AsyncWeir(url, **(UNHURRIED | {"retry_for": 0}), **options) as client:
                await client.append(self.name, [1])

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        trusting = ssl.create_default_context(cafile=self.issue(tls))
        url = self.enterContext(Gateway(NODES[0], tls=tls)).url.replace("127.0.0.1", "localhost")
        for run in [asyncio.run, uvloop.run]:
            run(append(ssl_context=trusting))
            error = self.assert_fails("unavailable", lambda run=run: run(append()))
            self.assertIn("CERTIFICATE_VERIFY_FAILED", str(error))
        self.assertEqual(weir.read(self.name).messages, [1, 1])

    def test_bulk_requests_check_certificates_and_carry_cookies(self):
        def follow_distrusting():
            with Weir(gateway.url, **(UNHURRIED | {"retry_for": 0})) as distrusting:
                next(distrusting.follow(self.name))

        def require_cookie(exchange):
            if exchange.headers["cookie"] != "node=1":
                exchange.respond(503, {"set-cookie": "node=1; Path=/"})

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        authority = self.issue(tls)
        gateway = self.enterContext(Gateway(NODES[0], require_cookie, tls))
        with mock.patch.dict(os.environ, SSL_CERT_FILE=authority):
            client = self.enterContext(Weir(gateway.url, **UNHURRIED))
            impatient = self.enterContext(Weir(gateway.url, **(UNHURRIED | {"retry_for": 0})))
        client.writer(self.name).append(1)
        self.assertEqual(gateway.singles, [])
        gateway.rule = lambda _: None
        writer = impatient.writer(self.name)
        end_connections(gateway)
        self.issue(tls)
        self.assertIn("CERTIFICATE_VERIFY_FAILED", str(self.assert_fails("unavailable", lambda: writer.append(2))))
        self.assertIn("CERTIFICATE_VERIFY_FAILED", str(self.assert_fails("unavailable", follow_distrusting)))


class PoolsOfHttpx(Pools):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch("weir_client._connection.is_httpx_patched", lambda: True))


class Connections(GatewayCase):
    def test_single_calls_pass_by_httpx_unless_it_is_patched(self):
        with Weir(self.gateway.url, **UNHURRIED) as client:
            with mock.patch.object(PoolingClient, "send", side_effect=AssertionError):
                client.append(self.name, [1])
                self.assertEqual(client.read(self.name).messages, [1])
            for owner, name in [
                (httpx.AsyncClient, "send"),
                (httpx.AsyncClient, "build_request"),
                (httpx.AsyncHTTPTransport, "handle_async_request"),
                (httpcore.AsyncConnectionPool, "handle_async_request"),
            ]:
                original, seen = getattr(owner, name), []

                @functools.wraps(original)
                def tracing(*arguments, original=original, seen=seen, **options):
                    seen.append(arguments)
                    return original(*arguments, **options)

                with mock.patch.object(owner, name, tracing):
                    client.append(self.name, [2])
                self.assertEqual(len(seen), 2, (owner, name))

    def test_patch_of_httpx_may_precede_the_import(self):
        first = """
import httpx
class Traced(httpx.AsyncClient):
    async def send(self, request, **options):
        print(request.method)
        return await super().send(request, **options)
httpx.AsyncClient = Traced
"""
        ended = run_program(self.name, "connect().append(name, [1])", first)
        self.assertEqual(set(ended.stdout.split()), {"HEAD", "POST"}, ended.stderr)

    def test_slow_direct_upload_gets_its_time_after_three_timeouts(self):
        async def send(pool, request, is_head, connect_seconds, silence_seconds):
            timeouts.append(silence_seconds)
            if silence_seconds < 50:
                raise httpx.ReadTimeout("the upload takes 50 s")
            return await original(pool, request, is_head, connect_seconds, silence_seconds)

        original, timeouts = DirectPool.send, []
        self.gateway.rule = lambda exchange: exchange.respond(200, {"stream-next-offset": "1"})
        with mock.patch.object(DirectPool, "send", send), Weir(self.gateway.url) as client:
            client.append("a", ["x" * 3_000_000], incarnation="1")
        self.assertEqual(timeouts[:-1], [5, 5, 5])

    def test_writer_and_follower_leave_a_node_that_falls_silent(self):
        def fall_silent(exchange):
            def chunks():
                yield b"\n"
                exchange.stay_silent()

            if exchange.command != "HEAD":
                events = {"content-type": "text/event-stream", "weir-content-type": "application/json"}
                exchange.respond(200, NDJSON if exchange.items else events, chunks())

        self.gateway.rule = fall_silent
        nodes = [self.gateway.url, NODES[1]]
        with ThreadPoolExecutor() as pool, Weir(nodes, **PATIENT) as reading, Weir(nodes, **PATIENT) as writing:
            followed = pool.submit(collect, reading.follow(self.name))
            with writing.writer(self.name) as writer:
                writer.append(1)
            self.assertEqual(followed.result(60), [1])

    def test_writer_and_follower_outlast_the_errors_of_a_cdn(self):
        def failing(statuses):
            return lambda exchange: exchange.respond(statuses.pop()) if statuses else None

        with Weir(self.gateway.url, **UNHURRIED) as client, client.writer(self.name) as writer:
            self.gateway.rule = failing([521, 530, 599])
            writer.append(1)
        # The writer's probe may still reach the first gateway.
        second = self.enterContext(Gateway(NODES[0], failing([500, 521])))
        with Weir(second.url, **(UNHURRIED | {"retry_for": 0})) as client:
            self.assertEqual(collect(client.follow(self.name)), [1])

    def test_streamed_body_is_repeated_whole(self):
        async def body():
            yield b"[1,"
            yield b"2]"

        def refuse_first(exchange):
            bodies.append(exchange.body)
            exchange.refuse(503, "unavailable") if len(bodies) == 1 else exchange.respond(204)

        bodies = []
        self.gateway.rule = refuse_first
        with Weir(self.gateway.url, **UNHURRIED) as client:
            client.request("POST", f"/v1/stream/{self.name}", headers={"content-type": "application/json"}, body=body())
        self.assertEqual(bodies, [b"[1,2]"] * 2)

    def test_proxy_variables_count(self):
        for exempt, is_proxied in [("127.0.0.1", False), ("", True)]:
            with mock.patch.dict(os.environ, http_proxy=self.gateway.url, no_proxy=exempt):
                client = Weir(NODES[0], **UNHURRIED)
            with client:
                client.writer(self.name).append(1)
                client.append(self.name, [2])
            self.assertEqual((bool(self.gateway.bulks), bool(self.gateway.singles)), (is_proxied, is_proxied))


class Http1(unittest.TestCase):
    def parse(self, response, piece_bytes):
        """Returns the status, the body, whether the response has ended, and whether its connection may be used again."""
        buffer, head, body = bytearray(), None, b""
        parser = ResponseParser(buffer)
        for start in range(0, len(response), piece_bytes):
            buffer += response[start : start + piece_bytes]
            head = head or parser.take_head()
            body += parser.take_body() if head else b""
        self.assertEqual(buffer, b"")
        return head.status, body, parser.has_ended, parser.keeps_alive

    def test_each_framing_is_read_however_it_is_cut(self):
        chunked = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n"
        for response, expected in [
            (chunked + b"2\r\n\r\n\r\nA;x=y\r\n0123456789\r\n0\r\n\r\n", (200, b"\r\n0123456789", True, True)),
            (chunked + b"1\r\na\r\n0\r\ntrailer: 1\r\n\r\n", (200, b"a", True, True)),
            (chunked + b"1\r\na\r\n", (200, b"a", False, True)),
            (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 503\r\ncontent-length:2\r\n\r\nab", (503, b"ab", True, True)),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: Close\r\n\r\n", (200, b"", True, False)),
            (b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na", (200, b"a", True, False)),
            (b"HTTP/1.1 204 No Content\r\n\r\n", (204, b"", True, True)),
            (b"HTTP/1.1 200 OK\r\n\r\nuntil the end", (200, b"until the end", False, False)),
        ]:
            for piece_bytes in [1, 7, 1000]:
                self.assertEqual(self.parse(response, piece_bytes), expected, response)

    def test_response_to_a_head_has_no_body(self):
        parser = ResponseParser(bytearray(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nA: \xff\r\n\r\n"), is_for_head=True)
        self.assertEqual(httpx.Headers(parser.take_head().fields)["content-length"], "5")
        self.assertEqual((parser.has_ended, parser.keeps_alive), (True, True))

    def test_malformed_responses_and_headers_are_refused(self):
        for response in [
            b"SSH-2.0\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n-1\r\n",
            b"HTTP/1.1 200 OK\r\n" + b"x" * 200_000,
        ]:
            self.assertRaises(httpx.RemoteProtocolError, self.parse, response, 1000)
        self.assertRaises(
            httpx.LocalProtocolError, encode_request, "POST", "/", {"authorization": "a\r\nother: b"}, b""
        )
