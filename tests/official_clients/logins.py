"""PyPI durable-streams with a token for everything below "app". Arguments: the server's base URL and the token."""

import sys

from durable_streams import DurableStream, DurableStreamError, stream

BASE, TOKEN = sys.argv[1:]
HEADERS = {"Authorization": f"Bearer {TOKEN}"}


def url(name):
    return f"{BASE}/v1/stream/{name}"


def status(action):
    try:
        action()
    except DurableStreamError as error:
        return error.status
    raise AssertionError("it was not refused")


with DurableStream.create(url("app/py"), content_type="text/plain", headers=HEADERS) as handle:
    handle.append(b"hello")
with stream(url("app/py"), offset="-1", live=False, headers=HEADERS) as response:
    assert response.read_text() == "hello"
print("ok pypi client with a token", flush=True)

assert status(lambda: stream(url("app/py"), offset="-1", live=False)) == 401
assert status(lambda: DurableStream.create(url("other"), content_type="text/plain", headers=HEADERS)) == 403
print("ok pypi client without a right", flush=True)
