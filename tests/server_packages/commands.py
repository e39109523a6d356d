"""Runs commands and servers for the checks in this folder."""

import contextlib
import os
import subprocess
import urllib.request
from pathlib import Path

from weir_kit import Addresses, Node, running

ROOT = Path(__file__).resolve().parents[2]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("WEIR_")}
NODE_FLAGS = ["--groups=1", *Addresses().flags()]


def run(*command, cwd=None, code=0, **variables):
    done = subprocess.run(
        command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=600, check=False
    )
    assert done.returncode == code, done
    return done.stdout + done.stderr


@contextlib.contextmanager
def node(command, data, **variables):
    """Yields the URLs of a ready node. Afterwards, SIGTERM must shut it down gracefully."""
    program, *arguments = command
    server = Node(program, [*arguments, "--groups=1", "--data-dir", data], data.with_suffix(".log"), variables)
    with running([server]):
        yield server.url, server.admin_url
        server.stop()


def check_stream(url):
    url += "/v1/stream/packaged"
    http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    assert http.open(urllib.request.Request(url, b"hello", method="PUT")).status == 201
    assert http.open(url + "?offset=-1").read() == b"hello"
