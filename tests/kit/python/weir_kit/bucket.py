"""An S3 server on a directory, with what a cold tier needs. It checks no signatures."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

NAME = "recorded"
TIER_URL = f"s3://{NAME}/tier"
# Objects never change, so all can have the same time and tag.
MODIFIED = datetime(2020, 2, 2, tzinfo=UTC)
ETAG = '"0"'


class Bucket(ThreadingHTTPServer):
    """Each object is a file below `directory`."""

    def __init__(self, directory: Path) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.directory = directory
        directory.mkdir(exist_ok=True)

    @property
    def variables(self) -> Mapping[str, str]:
        """With these, Weir uses this server and asks no other host."""
        endpoint = f"http://127.0.0.1:{self.server_port}"
        return {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": "recorded", "AWS_SECRET_ACCESS_KEY": "recorded"}

    def sizes(self, prefix: str = "") -> dict[str, int]:
        """The size of each object, by its key."""
        found = {}
        for path in sorted(self.directory.rglob("*")):
            key = path.relative_to(self.directory).as_posix()
            with suppress(FileNotFoundError):
                if path.is_file() and key.startswith(prefix):
                    found[key] = path.stat().st_size
        return found

    def read(self, key: str) -> bytes:
        """An object's content, or nothing if it is gone."""
        with suppress(FileNotFoundError):
            return (self.directory / key).read_bytes()
        return b""


@contextmanager
def serving(directory: Path) -> Iterator[Bucket]:
    """Serves a directory on a free port."""
    with Bucket(directory) as bucket:
        Thread(target=bucket.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        try:
            yield bucket
        finally:
            bucket.shutdown()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Bucket

    def handle(self) -> None:
        # Nodes are killed in the middle of requests.
        with suppress(ConnectionError):
            super().handle()

    @property
    def _file(self) -> Path:
        key = unquote(urlsplit(self.path).path).removeprefix(f"/{NAME}")
        return self.server.directory.joinpath(*(part for part in key.split("/") if part != ".."))

    def do_PUT(self) -> None:
        length = int(self.headers["Content-Length"])
        data = self.rfile.read(length)
        if len(data) < length:
            raise ConnectionAbortedError
        self._file.parent.mkdir(parents=True, exist_ok=True)
        # An object appears whole or not at all.
        with tempfile.NamedTemporaryFile(dir=self.server.directory.parent, delete=False) as partial:
            partial.write(data)
        Path(partial.name).replace(self._file)
        self._respond(200)

    def do_DELETE(self) -> None:
        self._file.unlink(missing_ok=True)
        self._respond(204)

    def do_GET(self) -> None:
        query = dict(parse_qsl(urlsplit(self.path).query))
        if "list-type" in query:
            self._list(query.get("prefix", ""), query.get("delimiter"))
            return
        try:
            data = self._file.read_bytes()
        except FileNotFoundError:
            self._respond(404, b"<Error><Code>NoSuchKey</Code></Error>")
            return
        if "Range" not in self.headers:
            self._respond(200, data)
            return
        first, last = self.headers["Range"].removeprefix("bytes=").split("-")
        start = int(first) if first else max(len(data) - int(last), 0)
        part = data[start : int(last) + 1 if first and last else None]
        if part:
            self._respond(206, part, {"Content-Range": f"bytes {start}-{start + len(part) - 1}/{len(data)}"})
        else:
            self._respond(416, b"<Error><Code>InvalidRange</Code></Error>")

    do_HEAD = do_GET

    def _list(self, prefix: str, delimiter: str | None) -> None:
        objects, folders = [], set()
        for key, size in self.server.sizes(prefix).items():
            if delimiter and (end := key.find(delimiter, len(prefix))) >= 0:
                folders.add(f"<CommonPrefixes><Prefix>{escape(key[: end + 1])}</Prefix></CommonPrefixes>")
            else:
                facts = f"<Size>{size}</Size><LastModified>{MODIFIED.isoformat()}</LastModified><ETag>{ETAG}</ETag>"
                objects.append(f"<Contents><Key>{escape(key)}</Key>{facts}</Contents>")
        self._respond(200, f"<ListBucketResult>{''.join([*objects, *sorted(folders)])}</ListBucketResult>".encode())

    def _respond(self, status: int, body: bytes = b"", more: Mapping[str, str] | None = None) -> None:
        self.send_response(status)
        always = {"Content-Length": str(len(body)), "ETag": ETAG, "Last-Modified": format_datetime(MODIFIED, True)}
        for name, value in {**always, **(more or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        del format, args
