"""Runs commands and servers for the checks in this folder."""

import contextlib
import os
import subprocess
import urllib.request
from pathlib import Path

from launcher import Process

ROOT = Path(__file__).resolve().parents[2]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("WEIR_")}
NODE_FLAGS = ["--groups=1", *(f"--{port}=127.0.0.1:0" for port in ("listen", "admin-listen", "peer-listen"))]


def run(*command, cwd=None, code=0, **variables):
    done = subprocess.run(
        command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=600, check=False
    )
    assert done.returncode == code, done
    return done.stdout + done.stderr


@contextlib.contextmanager
def node(command, data, **variables):
    """Yields the URLs of a ready node. Afterwards, SIGTERM must shut it down gracefully."""
    server = Process([*command, *NODE_FLAGS, "--data-dir", data], data.with_suffix(".log"), variables)
    try:
        url, admin_url = server.urls()
        server.wait_until_ready(admin_url)
        yield url, admin_url
    finally:
        code = server.end()
    assert code == 0, server.output_end()


def check_stream(url):
    url += "/v1/stream/packaged"
    http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    assert http.open(urllib.request.Request(url, b"hello", method="PUT")).status == 201
    assert http.open(url + "?offset=-1").read() == b"hello"
