"""A bucket for cold tiers, on the S3 server of the Rust kit.

A Rust test passes its server's address in `WEIR_TEST_BUCKET_ENDPOINT`. Without that, Cargo builds and starts a server.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote, urlencode, urlsplit
from xml.etree import ElementTree

from .waiting import TIMEOUT_S, Failure

# Recorded clusters remember this location.
NAME = "recorded"
TIER_URL = f"s3://{NAME}/tier"
# The server checks this key, but no signatures.
ACCESS_KEY = "weir-test-key"


class Bucket:
    """A client of the server at `endpoint`."""

    def __init__(self, endpoint: str) -> None:
        self.endpoint = endpoint

    @property
    def variables(self) -> Mapping[str, str]:
        """With these, Weir uses this server and asks no other host."""
        return {"AWS_ENDPOINT_URL": self.endpoint, "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": "unused"}

    def sizes(self) -> dict[str, int]:
        """The size of each object, by its key."""
        found = {}
        token: str | None = ""
        while token is not None:
            query = urlencode({"list-type": 2, "continuation-token": token})
            page = ElementTree.fromstring(self._request("GET", f"?{query}"))
            for entry in page.iter("Contents"):
                found[entry.findtext("Key", "")] = int(entry.findtext("Size", ""))
            token = page.findtext("NextContinuationToken")
        return found

    def read(self, key: str) -> bytes:
        """An object's content, or nothing if it is gone."""
        return self._request("GET", quote(key))

    def write(self, key: str, data: bytes) -> None:
        """Stores an object."""
        self._request("PUT", quote(key), data)

    def clear(self) -> None:
        """Deletes all objects."""
        for key in self.sizes():
            self._request("DELETE", quote(key))

    def _request(self, method: str, target: str, body: bytes | None = None) -> bytes:
        with closing(HTTPConnection(urlsplit(self.endpoint).netloc, timeout=TIMEOUT_S)) as connection:
            connection.request(method, f"/{NAME}/{target}", body, {"Authorization": f"Credential={ACCESS_KEY}"})
            response = connection.getresponse()
            data = response.read()
        if response.status < HTTPStatus.BAD_REQUEST:
            return data
        if b"NoSuchKey" in data:
            return b""
        raise Failure(f"the bucket responded to {method} {target} with {response.status}: {data!r}")


@contextmanager
def serving(directory: Path) -> Iterator[Bucket]:
    """Moves the files below `directory` into an empty bucket. Afterwards, the directory has the bucket's objects."""
    with _server() as endpoint:
        bucket = Bucket(endpoint)
        bucket.clear()
        if directory.exists():
            for file in filter(Path.is_file, directory.rglob("*")):
                bucket.write(file.relative_to(directory).as_posix(), file.read_bytes())
            shutil.rmtree(directory)
        yield bucket
        for key in bucket.sizes():
            file = directory / key
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(bucket.read(key))


@contextmanager
def _server() -> Iterator[str]:
    if endpoint := os.environ.get("WEIR_TEST_BUCKET_ENDPOINT"):
        yield endpoint
        return
    command = ["cargo", "run", "--locked", "--package", "weir-test-kit", "--example", "s3-server", "--", NAME]
    # The server ends when its input is closed.
    with subprocess.Popen(command, cwd=Path(__file__).parent, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout, "it is piped"
        endpoint = server.stdout.readline().decode().strip()
        if not endpoint:
            raise Failure("the S3 server did not start")
        yield endpoint
