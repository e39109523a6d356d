"""One client that acts for several users."""

import contextvars
import threading
from unittest import mock

import httpx
from gateway import Gateway
from support import NODES, TOKEN, UNHURRIED, UnhurriedCase, new_name, weir
from weir_client import Weir

user = contextvars.ContextVar("user")
OF_USER = UNHURRIED | {"token": user.get}


def refuse_eve(exchange):
    """She may only read. Her token is the others' with a prefix."""
    token = exchange.headers["authorization"]
    if "eve" in token.split() and exchange.command not in ("GET", "HEAD"):
        exchange.refuse(403, "forbidden")
    exchange.headers.replace_header("authorization", f"Bearer {token.split()[-1]}")


class Users(UnhurriedCase):
    def setUp(self):
        super().setUp()
        self.gateway = self.enterContext(Gateway(NODES[0], refuse_eve))
        self.name = new_name()

    def assert_only_alice_writes(self, client):
        weir.create(self.name)
        user.set(TOKEN)
        with client.writer(self.name) as alice:
            user.set(f"eve {TOKEN}")
            eve = client.writer(self.name)
            self.assert_fails("forbidden", lambda: client.append(self.name, ["by Eve"]))
            alice.append("by Alice")
            alice.flush()
            user.set(TOKEN)
            self.assert_fails("forbidden", lambda: eve.append("by Eve"))
        self.assertEqual(weir.read(self.name).messages, ["by Alice"])

    def test_token_function_is_asked_for_each_caller(self):
        with Weir(self.gateway.url, **OF_USER) as client:
            self.assert_only_alice_writes(client)

    def test_patched_httpx_gets_each_request_in_the_context_of_its_writer(self):
        send = httpx.AsyncClient.send

        async def as_user(client, request, **options):
            if request.url.port == self.gateway.server_port:
                request.headers["authorization"] = f"Bearer {user.get()}"
            return await send(client, request, **options)

        with mock.patch.object(httpx.AsyncClient, "send", as_user), Weir(self.gateway.url, **UNHURRIED) as client:
            self.assert_only_alice_writes(client)

    def test_only_writers_with_the_same_token_share_a_request(self):
        def open_writer(token):
            user.set(token)
            writer = client.writer(name := new_name(), create={})
            return name, writer, writer.aborted

        # The checks of idle writers leave in one round.
        together = threading.Event()
        self.gateway.rule = lambda exchange: (refuse_eve(exchange), len(exchange.items) > 1 and together.set())
        with Weir(self.gateway.url, **OF_USER) as client:
            opened = [open_writer(token) for token in [f"bob {TOKEN}", TOKEN, TOKEN]]
            self.assertTrue(together.wait(120))
        shared = {item["stream"] for items in self.gateway.bulks if len(items) > 1 for item in items}
        self.assertEqual(shared, {name for name, *_ in opened[1:]})

    def test_cookie_of_one_user_is_not_sent_for_another(self):
        def log_in(exchange):
            cookies.append(exchange.headers["cookie"])
            exchange.respond(204, {"set-cookie": "session=alice; Path=/"})

        cookies = []
        self.gateway.rule = log_in
        with Weir(self.gateway.url, **OF_USER) as client:
            for token in ["alice", "eve"]:
                user.set(token)
                client.request("GET", "/")
        self.assertEqual(cookies, [None, None])

    def test_stop_that_weir_refuses_does_not_end_a_reply_in_the_same_process(self):
        def generate():
            refused.wait()
            yield 1

        refused = threading.Event()
        self.addCleanup(refused.set)
        with Weir(self.gateway.url, **OF_USER) as client:
            user.set(TOKEN)
            client.replies.begin(self.name, generate, writer_timeout_seconds=600)
            user.set(f"eve {TOKEN}")
            self.assert_fails("forbidden", lambda: client.replies.stop(self.name))
            refused.set()
            client.replies.drain()
        self.assertEqual(weir.replies.read(self.name).state, "complete")
