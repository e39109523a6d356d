"""What the tests of the Python package share."""

import os
import subprocess
import sys
import unittest
import uuid
from unittest import mock

import httpx
from weir_client import Weir, WeirError

NODES = os.environ["NODES"].split()
PROXIES = os.environ["PROXIES"].split()
TOKEN = os.environ["TOKEN"]
PATIENT = {"token": TOKEN, "timeout": 1.5, "retry_for": 300}
# No timeout repeats a request, or frees a writer that is held up.
UNHURRIED = {"token": TOKEN, "timeout": 300, "retry_for": 300}
TEXT = 'Grüße 🌊 \u2028 \x85 \r\n data: "x" \\ \ud800'

# Each client would parse all public authorities. A directory is searched only during a handshake.
os.environ.pop("SSL_CERT_FILE", None)
os.environ["SSL_CERT_DIR"] = os.path.dirname(__file__)

weir = Weir(NODES, **UNHURRIED)


def new_name():
    return f"tests/{uuid.uuid4()}"


def collect(batches):
    return [message for batch in batches for message in batch.messages]


def timing_out(is_unanswered):
    """Shortens the timeout only of requests that the test never answers, so that a slow machine fails no other."""
    send = httpx.AsyncClient.send

    async def shortening(client, request, **options):
        if is_unanswered(request):
            request.extensions["timeout"].update(read=0.5, write=0.5)
        return await send(client, request, **options)

    return mock.patch.object(httpx.AsyncClient, "send", shortening)


def run_program(name, code, first=""):
    start = f"""
import multiprocessing, os, sys, threading, weir_client
name = {name!r}
def connect():
    return weir_client.Weir({NODES!r}, token=os.environ["TOKEN"])
def in_child(target):
    child = multiprocessing.get_context("fork").Process(target=target, daemon=True)
    child.start()
    child.join(60)
    sys.exit(child.exitcode != 0)
def in_daemon(target):
    thread = threading.Thread(target=target, daemon=True)
    thread.start()
    thread.join()
"""
    return subprocess.run(
        [sys.executable, "-c", first + start + code], check=False, capture_output=True, text=True, timeout=120
    )


class Case(unittest.TestCase):
    def assert_fails(self, type, work):
        with self.assertRaises(WeirError) as caught:
            work()
        self.assertEqual(caught.exception.type, type)
        return caught.exception


class UnhurriedCase(Case):
    """Lengthens the timeouts that have no option. With `UNHURRIED` and a `Gateway`, a client meets only the test's faults."""

    def setUp(self):
        self.enterContext(mock.patch("weir_client._connection.CONNECT_SECONDS", 300))
        self.enterContext(mock.patch("weir_client._items.MIN_TIMEOUT_SECONDS", 300))
