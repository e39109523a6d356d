"""MinIO on loopback, with one bucket and static keys."""

import hashlib
import hmac
import http.client
import re
import time
from pathlib import Path
from typing import Self

from weir_kit import Failure, Process, free_base_port, wait_until

from servers import Server

BUCKET, REGION = "weir-bench", "us-east-1"
KEY, SECRET = "weir-bench-key", "weir-bench-secret"


class Minio(Server):
    def __init__(self, program: Path, home: Path) -> None:
        super().__init__()
        self.program, self.home, self.port = program, home, free_base_port([0, 1])
        self.address = f"127.0.0.1:{self.port}"

    def variables(self) -> dict[str, str]:
        """What a client needs in its environment."""
        keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
        return keys | {"AWS_ENDPOINT_URL": f"http://{self.address}", "AWS_REGION": REGION}

    def start(self) -> Self:
        settings = [f"MINIO_ROOT_USER={KEY}", f"MINIO_ROOT_PASSWORD={SECRET}", "MINIO_UPDATE=off", "MINIO_BROWSER=off"]
        command = ["env", *settings, self.program, "server", self.home / "minio", "--address", self.address]
        command += ["--certs-dir", self.home / "certs"]
        self.launch(Process(command, self.home / "minio.log")).wait_for_port(self.port)
        wait_until(lambda: self.request(self.connect(), "PUT", "").status == 200, "a bucket", poll_s=0.3)
        return self

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=60)

    def request(self, connection: http.client.HTTPConnection, method: str, key: str) -> http.client.HTTPResponse:
        """Sends a request with a signature of version 4. The key must need no escaping."""
        now, path = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), f"/{BUCKET}/{key}"
        headers = {"host": self.address, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        names, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        lines = [f"{name}:{value}" for name, value in headers.items()]
        digest = hashlib.sha256("\n".join([method, path, "", *lines, "", names, "UNSIGNED-PAYLOAD"]).encode())
        signature = f"AWS4{SECRET}".encode()
        for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest.hexdigest()}"]:
            signature = hmac.digest(signature, text.encode(), "sha256")
        login = f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        connection.request(method, path, headers=headers | {"Authorization": login})
        return connection.getresponse()

    def keys(self) -> list[str]:
        """The first 1,000 keys."""
        response = self.request(self.connect(), "GET", "")
        if response.status != 200:
            raise Failure(f"listing the bucket: {response.status}")
        return re.findall("<Key>(.*?)</Key>", response.read().decode())
