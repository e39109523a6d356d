"""What the tests of the Python package share."""

import contextlib
import dataclasses
import os
import signal
import subprocess
import sys
import unittest
import uuid
from unittest import mock

from weir_client import Weir, WeirError
from weir_client._connection import Connection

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
    send = Connection._send

    async def shortening(connection, node, call, *arguments):
        if is_unanswered(node, call):
            call = dataclasses.replace(call, timeout=0.5)
        return await send(connection, node, call, *arguments)

    return mock.patch.object(Connection, "_send", shortening)


def run_program(name, code, first=""):
    start = f"""
import faulthandler, multiprocessing, os, signal, sys, threading, weir_client
faulthandler.register(signal.SIGUSR1, chain=True)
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
    command = [sys.executable, "-c", first + start + code]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True, process_group=0) as program:
        try:
            stdout, stderr = program.communicate(timeout=120)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"the program hangs:\n{end_with_stacks(program)}") from None
    return subprocess.CompletedProcess(command, program.returncode, stdout, stderr)


def end_with_stacks(program):
    """Ends the program and its children. Returns their stderr, with the stacks of those that still run Python."""
    os.killpg(program.pid, signal.SIGUSR1)
    with contextlib.suppress(subprocess.TimeoutExpired):
        return program.communicate(timeout=10)[1]
    os.killpg(program.pid, signal.SIGKILL)
    return program.communicate()[1]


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
