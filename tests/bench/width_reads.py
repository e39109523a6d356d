"""The cases of width.py that read over HTTP."""

import base64
import contextlib
import hmac
import json
import os
import time
from collections.abc import Callable
from functools import partial

from weir_kit import Failure

from access import new_token
from english import prose
from load import ROOT, Connection, header, in_threads
from reply_data import TOKEN_BYTES, Client
from width_rig import Per, Rig
from width_servers import MIB, Weir, array, curl, deltas, run

PAGE = 100
GZIP = ("-H", "Accept-Encoding: gzip")


def long_reads(rig: Rig) -> None:
    """Streams of 128 MiB, which compress well, a little, and not at all."""
    size, weir = rig.size(128) * MIB, rig.weir().restart()
    weir.store("deltas", deltas(size // TOKEN_BYTES))
    weir.store("prose", prose(size))
    weir.store("noise", os.urandom(size))
    weir.restart()
    per = Per(4 * size / MIB, "MiB")
    for name in "deltas", "prose", "noise":
        rig.get(name, per, weir, weir.page_urls(name) * 4, beside="nginx")
    if nginx := rig.nginx("nginx"):
        rig.get("nginx", per, nginx, nginx.serve(prose(size))[:1] * 4)


def read_bytes(rig: Rig) -> None:
    """64 MiB of prose, by each protocol."""
    per, weir = Per(rig.size(64), "MiB"), rig.weir().restart()
    data = prose(int(per.amount) * MIB)
    weir.store("s", data)
    weir.restart()
    rig.get("get", per, weir, weir.page_urls("s"))
    rig.get("sse", per, weir, [weir.stream_url("s", "&live=sse")], beside="get")
    rig.command("cli", per, weir, "stream", "read", "s", beside="get")
    weir.encrypt()
    urls = weir.restart().page_urls("s")
    nginx = rig.nginx("nginx-tls-http1.1", "nginx-tls-http2")
    for protocol in "http1.1", "http2":
        rig.get(f"tls-{protocol}", per, weir, urls, f"--{protocol}", beside=f"nginx-tls-{protocol}")
        if nginx:
            rig.get(f"nginx-tls-{protocol}", per, nginx, nginx.serve(data)[1:], f"--{protocol}")


def read_json(rig: Rig) -> None:
    """A million deltas: plain, compressed, and by the live protocols."""
    messages, weir = deltas(rig.size(1_000_000)), rig.weir().restart()
    weir.store("s", messages)
    per, urls = Per(len(messages), "message"), weir.restart().page_urls("s")
    rig.get("get", per, weir, urls, beside="nginx")
    rig.get("gzip", per, weir, urls, *GZIP, beside="nginx-gzip")
    rig.get("zstd", per, weir, urls, "-H", "Accept-Encoding: zstd", beside="nginx-gzip")
    rig.get("long-poll", per, weir, weir.page_urls("s", "&live=long-poll"), beside="get")
    rig.get("sse", per, weir, [weir.stream_url("s", "&live=sse")], beside="get")
    rig.command("cli", per, weir, "stream", "read", "s", beside="get")
    if nginx := rig.nginx("nginx", "nginx-gzip"):
        urls = nginx.serve(array(messages))[:1]
        rig.get("nginx", per, nginx, urls)
        rig.get("nginx-gzip", per, nginx, urls, *GZIP)


def page_starts(weir: Weir, name: str, count: int) -> list[str]:
    """Where the last pages of a stream begin, from the newest on."""
    connection, starts = weir.connect(), ["now"]
    for _ in range(count):
        head, _ = connection.ask("GET", f"{ROOT}/{name}?offset=-1&tail={PAGE}&before={starts[-1]}")
        starts.append(header(head, "stream-start-offset"))
    return starts[1:]


def pages(rig: Rig) -> None:
    """2,000 pages of 100 deltas from a long stream, backwards and forwards, and its last page."""
    count, weir = rig.size(2000), rig.weir().restart()
    messages, per = deltas((count + 1) * PAGE), Per(count, "page")
    weir.store("s", messages)
    starts = page_starts(weir.restart(), "s", count)
    for side, urls in {
        "backwards": [weir.stream_url("s", f"&tail={PAGE}&before={start}") for start in starts],
        "forwards": [weir.stream_url("s", f"&max_bytes={PAGE * TOKEN_BYTES}", start) for start in reversed(starts)],
        "last": [weir.stream_url("s", f"&tail={PAGE}")] * count,
    }.items():
        rig.get(side, per, weir, urls, beside="redis-backwards")
    if redis := rig.redis("redis-backwards"):
        redis.store("s", messages)
        commands = (["XREVRANGE", "s", page * PAGE, "-", "COUNT", PAGE] for page in range(count, 0, -1))
        rig.time("redis-backwards", per, redis, partial(redis.send, commands, 1))


def interleaved(rig: Rig) -> None:
    """500 streams that get 400 deltas in turns, by bulk requests; their reads, one by one and in bulk."""
    count, messages, weir = rig.size(500), deltas(400), rig.weir().restart()
    whole, turns = ([f"{kind}/{number}" for number in range(count)] for kind in ("whole", "turns"))
    weir.each("PUT", whole, array(messages))
    weir.each("PUT", turns)
    items, streams = Per(count * len(messages), "item"), Per(count, "stream")
    with contextlib.closing(Client(weir.ports[0])) as client, rig.measure("bulk", items, weir, "redis", weir.rest):
        for message in messages:
            results = client.append([f'{{"stream":"{name}","json":{message}}}' for name in turns])
            require_successes([status for _, status in results], count)
    weir.restart()
    rig.get("read-whole", streams, weir, [weir.stream_url(name) for name in whole], beside="redis-read")
    rig.get("read-turns", streams, weir, [weir.stream_url(name) for name in turns], beside="read-whole")
    if not rig.is_baseline and rig.wants("bulk-read"):
        reads = rig.file(json.dumps([{"stream": name, "method": "GET"} for name in turns]).encode())
        with rig.measure("bulk-read", streams, weir, "read-turns"):
            lines = curl(weir, [f"{weir.urls[0]}/v1/bulk"], "--json", f"@{reads}", is_kept=True).splitlines()
        require_successes([json.loads(line)["status"] for line in lines], count)
    if redis := rig.redis("redis", "redis-read"):
        with rig.measure("redis", items, redis):
            redis.send((["XADD", name, "*", "m", message] for message in messages for name in turns), count)
        rig.time("redis-read", streams, redis, partial(redis.send, (["XRANGE", name, "-", "+"] for name in turns), 1))


def require_successes(statuses: list[int], count: int) -> None:
    if (successes := sum(status < 300 for status in statuses)) != count:
        raise Failure(f"only {successes} of {count} items have succeeded")


def singles(rig: Rig) -> None:
    """A stream of 30,000 single appends that took turns with another's, before and after a restart."""
    messages, weir = deltas(rig.size(30_000)), rig.weir().restart()
    weir.store("whole", messages)
    weir.each("PUT", ["turns", "other"])

    def append(connection: Connection, number: int) -> None:
        connection.ask("POST", f"{ROOT}/{'other' if number % 2 else 'turns'}", messages[number // 2].encode())

    in_threads(weir.ports[0], 2 * len(messages), append)
    for state in "fresh", "stored":
        for name, beside in ("whole", ""), ("turns", f"whole-{state}"):
            per = Per(50 * len(messages), "message")
            rig.get(f"{name}-{state}", per, weir, weir.page_urls(name) * 50, beside=beside)
        weir.restart()


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def jwt(head: dict[str, str], sign: Callable[[bytes], bytes]) -> str:
    claims = {"exp": int(time.time()) + 3600, "iss": "bench", "sub": "user", "weir": ["read:s"]}
    text = ".".join(base64url(json.dumps(part).encode()) for part in (head, claims))
    return f"{text}.{base64url(sign(text.encode()))}"


def logins(rig: Rig) -> None:
    """Small reads with each kind of credential."""
    count, secret, key = rig.size(4000), new_token().encode(), rig.home / "rsa.key"
    run("openssl", "genrsa", "-out", key, 2048)
    modulus = run("openssl", "rsa", "-in", key, "-noout", "-modulus", is_kept=True).decode().partition("=")[2]
    keys = {"keys": [{"kty": "RSA", "kid": "k", "e": "AQAB", "n": base64url(bytes.fromhex(modulus))}]}
    flags = [f"--auth-jwks={rig.file(json.dumps(keys).encode())}", f"--auth-jwt-secret-file={rig.file(secret)}"]
    weir = rig.new_weir(1, "--auth-anonymous=read:s", "--auth-jwt-issuer=bench", *flags)
    weir.access.token = weir.authenticate()
    weir.start().each("PUT", ["s"], array(deltas(10)))
    weir.access.token = weir.command("token", "create", "t", "--allow", "read:s", is_kept=True).decode().strip()
    link = weir.command("token", "link", "s", is_kept=True).decode().strip()
    per, urls = Per(count, "request"), [weir.stream_url("s")] * count

    def sign_with_rsa(text: bytes) -> bytes:
        return run("openssl", "dgst", "-sha256", "-sign", key, source=text, is_kept=True)

    rig.get("anonymous", per, weir, urls)
    rig.get("link", per, weir, [f"{link}&offset=-1"] * count, beside="anonymous")
    for side, token in {
        "token": weir.access.token,
        "hs256": jwt({"alg": "HS256"}, lambda text: hmac.digest(secret, text, "sha256")),
        "rs256": jwt({"alg": "RS256", "kid": "k"}, sign_with_rsa),
    }.items():
        rig.get(side, per, weir, urls, "-H", f"Authorization: Bearer {token}", beside="anonymous")


def tls(rig: Rig) -> None:
    """Small reads with TLS: on one connection, and with a new one each."""
    body, weir = array(deltas(10)), rig.weir()
    weir.each("PUT", ["s"], body)
    weir.encrypt()
    weir.restart()
    nginx = rig.nginx("nginx-http1.1", "nginx-http2", "nginx-connect")
    for side, count, flags in [
        ("http1.1", rig.size(4000), ["--http1.1"]),
        ("http2", rig.size(4000), ["--http2"]),
        ("connect", rig.size(400), ["--http1.1", "--no-sessionid", "-H", "Connection: close"]),
    ]:
        rig.get(side, Per(count, "request"), weir, [weir.stream_url("s")] * count, *flags, beside=f"nginx-{side}")
        if nginx:
            rig.get(f"nginx-{side}", Per(count, "request"), nginx, nginx.serve(body)[1:] * count, *flags)


def remote(rig: Rig) -> None:
    """Reads and appends at a group's leader, at a follower, and at a fourth node that has no replica."""
    mib, messages, weir = rig.size(32), deltas(rig.size(500_000)), rig.weir(4, "--groups=1")
    weir.store("bytes", prose(mib * MIB))
    weir.store("json", messages)
    weir.each("PUT", ["open"])
    [group] = [group for group in weir.restart().ask("groups")["groups"] if group["id"]]
    roles = {replica["node"]: "follower" for replica in group["replicas"]} | {group["leader_node"]: "leader"}
    nodes = weir.ask("nodes")["nodes"]
    places = {roles.get(node["id"], "without"): weir.urls.index(f"http://{node['client_address']}") for node in nodes}
    count = rig.size(500)
    for role, node in sorted(places.items()):
        for side, per, urls, flags in [
            ("bytes", Per(mib, "MiB"), weir.page_urls("bytes", node=node), []),
            ("json", Per(len(messages), "message"), weir.page_urls("json", node=node), []),
            ("sse", Per(len(messages), "message"), [weir.stream_url("json", "&live=sse", node=node)], []),
            ("last", Per(count, "page"), [weir.stream_url("json", f"&tail={PAGE}", node=node)] * count, []),
            ("append", Per(count, "append"), [f"{weir.urls[node]}{ROOT}/open"] * count, ["--json", messages[0]]),
        ]:
            rig.get(f"{side}-{role}", per, weir, urls, *flags, beside="" if role == "leader" else f"{side}-leader")


CASES = [long_reads, read_bytes, read_json, pages, interleaved, singles, logins, tls, remote]
