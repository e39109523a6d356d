"""The cases of width.py that append, over HTTP and by commands."""

import os
import subprocess
import uuid
from functools import partial
from pathlib import Path

from english import prose
from load import ROOT, Connection, in_threads, next_offset
from reply_data import TOKEN_BYTES
from width_rig import Per, Rig
from width_servers import BYTES, JSON, MIB, Weir, array, curl, deltas


def append_large(rig: Rig) -> None:
    """90 MiB in appends of 1 and 15 MiB, on one node and on three. The servers' time includes a shutdown."""
    mib = rig.size(90)
    for nodes in 1, 3:
        for name, kind, body in [
            ("noise-1", BYTES, os.urandom(MIB)),
            ("prose-1", BYTES, prose(MIB)),
            ("prose-15", BYTES, prose(15 * MIB)),
            ("deltas-1", JSON, array(deltas(MIB // TOKEN_BYTES))),
            ("deltas-15", JSON, array(deltas(15 * MIB // TOKEN_BYTES))),
        ]:
            if rig.wants(side := f"{name}-on-{nodes}"):
                weir, count = rig.weir(nodes).restart(), max(1, round(mib * MIB / len(body)))
                connection = weir.connect()
                connection.ask("PUT", f"{ROOT}/s", b"", kind)
                with rig.measure(side, Per(count * len(body) / MIB, "MiB"), weir, "redis", weir.stop):
                    for _ in range(count):
                        connection.ask("POST", f"{ROOT}/s", body, kind)
    body = prose(MIB)
    if redis := rig.redis("redis"):
        rig.time("redis", Per(mib, "MiB"), redis, partial(redis.send, [["XADD", "s", "*", "m", body]] * mib, 1))
    if nginx := rig.nginx("nginx"):
        with rig.measure("nginx", Per(mib, "MiB"), nginx):
            in_threads(nginx.port, mib, lambda connection, number: connection.ask("PUT", f"/{number}", body), 1)


def append_from_file(weir: Weir, name: str, file: Path) -> None:
    weir.command("stream", "append", name, "--file", file)


def append_from_pipe(weir: Weir, name: str, file: Path) -> None:
    with subprocess.Popen(["cat", file], stdout=subprocess.PIPE) as producer:
        # Otherwise, on a single core, the producer would interrupt its reader and fill the pipe again.
        os.sched_setscheduler(producer.pid, os.SCHED_BATCH, os.sched_param(0))
        weir.command("stream", "append", name, source=producer.stdout or b"")


def cli_append(rig: Rig) -> None:
    """`stream append` of 95 MiB of prose or 500,000 deltas, from a file and from a pipe; and a short command."""
    weir, mib, lines = rig.weir().restart(), rig.size(95), rig.size(500_000)
    for name, kind, per, data in [
        ("bytes", BYTES, Per(mib, "MiB"), prose(mib * MIB)),
        ("json", JSON, Per(lines, "message"), "\n".join([*deltas(lines), ""]).encode()),
    ]:
        file = rig.file(data)
        for side, append, beside in (
            (f"file-{name}", append_from_file, ""),
            (f"pipe-{name}", append_from_pipe, f"file-{name}"),
        ):
            if rig.wants(side):
                # No side pays for the checkpoint of the one before.
                weir.restart().connect().ask("PUT", f"{ROOT}/{side}", b"", kind)
                os.sync()
                rig.time(side, per, weir, partial(append, weir, side, file), beside)
    weir.store("short", deltas(10))
    count = rig.size(50)
    per, urls = Per(count, "command"), [weir.stream_url("short")]
    rig.time("short", per, weir, lambda: [weir.command("stream", "read", "short") for _ in range(count)], "curl")
    rig.time("curl", per, weir, lambda: [curl(weir, urls) for _ in range(count)])


def producers(rig: Rig) -> None:
    """50,000 appends to one stream that each have a new producer, as those of the packages' `append` do."""
    messages = deltas(rig.size(50_000))

    def append(is_new: bool, connection: Connection, number: int) -> None:
        headers = {"Producer-Id": uuid.uuid4().hex, "Producer-Epoch": 0, "Producer-Seq": 0} if is_new else {}
        connection.ask("POST", f"{ROOT}/s", messages[number].encode(), JSON, headers)

    for side, beside in ("plain", ""), ("new", "plain"):
        weir = rig.weir()
        weir.each("PUT", ["s"])
        work = partial(in_threads, weir.ports[0], len(messages), partial(append, side == "new"))
        rig.time(side, Per(len(messages), "append"), weir, work, beside, weir.stop)


def conditional(rig: Rig) -> None:
    """Appends in sequence that each expect the previous offset, with and without a read before."""
    messages, path = deltas(rig.size(1000)), f"{ROOT}/s"

    def append_all(connection: Connection, side: str) -> None:
        head, _ = connection.ask("PUT", path)
        for message in messages:
            if side == "read-first":
                head, _ = connection.ask("GET", f"{path}?offset=-1&tail=1")
            headers = {} if side == "plain" else {"Stream-Expected-Offset": next_offset(head)}
            head, _ = connection.ask("POST", path, message.encode(), JSON, headers)

    for nodes in 1, 3:
        weir = rig.weir(nodes)
        for side, beside in ("plain", ""), ("expected", f"plain-on-{nodes}"), ("read-first", f"plain-on-{nodes}"):
            work = partial(append_all, weir.connect(), side)
            rig.time(f"{side}-on-{nodes}", Per(len(messages), "append"), weir, work, beside)
        weir.kill()


def copy(rig: Rig) -> None:
    """`stream copy` of long streams and of many short ones, beside a write and a read of the same."""
    weir, messages, mib, count = rig.weir().restart(), deltas(rig.size(1_000_000)), rig.size(64), rig.size(1000)
    for name, per, data in (
        ("json", Per(len(messages), "message"), messages),
        ("bytes", Per(mib, "MiB"), prose(mib * MIB)),
    ):
        with rig.measure(f"plain-{name}", per, weir, then=weir.rest):
            weir.store(name, data)
            weir.page_urls(name)
        for side in "copy", "again":
            source = f"{weir.urls[0]}{ROOT}/{name}"
            rig.command(f"{side}-{name}", per, weir, "stream", "copy", source, f"copy-{name}", beside=f"plain-{name}")
    per = Per(count, "stream")
    with rig.measure("plain-short", per, weir, then=weir.rest):
        curl(weir, [weir.stream_url(name) for name in weir.store_replies(count)])
    rig.command("copy-short", per, weir, "stream", "copy", weir.urls[0], "--prefix=s/", "copies", beside="plain-short")


CASES = [append_large, cli_append, producers, conditional, copy]
