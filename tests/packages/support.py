"""What the tests of the Python package share."""

import os
import subprocess
import sys
import time
import unittest
import uuid

from weir_client import Weir, WeirError

NODES = os.environ["NODES"].split()
PROXIES = os.environ["PROXIES"].split()
TOKEN = os.environ["TOKEN"]
PATIENT = {"token": TOKEN, "timeout": 1.5, "retry_for": 300}
TEXT = 'Grüße 🌊 \u2028 \x85 \r\n data: "x" \\ \ud800'

weir = Weir(NODES, token=TOKEN)


def new_name():
    return f"tests/{uuid.uuid4()}"


def collect(batches):
    return [message for batch in batches for message in batch.messages]


def until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "the condition was not met in time"
        time.sleep(0.01)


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
