"""The cases of width.py that an operator meets: backups, restores, the cold tier, and starts."""

import json
import os
import random
import time
from functools import partial

from weir_kit import wait_until

from figures import say
from minio import BUCKET, Minio
from width_rig import Per, Rig
from width_servers import MIB, Weir, run

SHAPES = ("long", "short")


def fill(rig: Rig, weir: Weir, shape: str) -> Per:
    """Stores 128 MiB that do not compress in one stream, or 4,000 short replies. All names begin with `s/`."""
    if shape == "short":
        return Per(len(weir.store_replies(rig.size(4000))), "stream")
    weir.store("s/0", os.urandom(rig.size(128) * MIB))
    return Per(rig.size(128), "MiB")


def backup(rig: Rig) -> None:
    """Backups, points, their checks and restores, scrubs and hashes: of one long stream, and of many short ones."""
    for shape in SHAPES:
        weir, home = rig.weir().restart(), rig.folder()
        per = fill(rig, weir, shape)
        weir.restart()
        full, series = f"{home}/full", f"{home}/series"
        # The other sides need these two.
        for side, words in ("backup", [full]), ("first-point", [series, "--point"]):
            with rig.measure(f"{side}-{shape}", per, weir, "dd-long" if shape == "long" else ""):
                weir.command("cluster", "backup", *words)
        for side, words in {
            "empty-point": ["backup", series, "--point"],
            "verify": ["verify", full],
            "verify-point": ["verify", series],
            "restore": ["restore", full, f"--data-dir={home}/restored"],
            "restore-point": ["restore", series, f"--data-dir={home}/restored-point"],
            "scrub": ["scrub"],
            "hash": ["groups", "--hash"],
        }.items():
            rig.command(f"{side}-{shape}", per, weir, "cluster", *words, beside=f"backup-{shape}")
        weir.kill()
    file = rig.file(os.urandom(rig.size(128) * MIB))
    copy = partial(run, "dd", f"if={file}", f"of={file}.copy", "bs=1M", "conv=fsync")
    rig.time("dd-long", Per(rig.size(128), "MiB"), None, copy)


def restore_streams(rig: Rig) -> None:
    """`restore-streams` from a full backup and from a point, beside `restore`, with the streams of `backup`."""
    for shape in SHAPES:
        restore, full, point = (f"{name}-{shape}" for name in ("restore", "full", "point"))
        if not rig.wants(restore, full, point):
            continue
        weir, home = rig.weir().restart(), rig.folder()
        per = fill(rig, weir, shape)
        weir.command("cluster", "backup", home / "full")
        weir.command("cluster", "backup", home / "series", "--point")
        rig.command(restore, per, weir, "cluster", "restore", home / "full", "--data-dir", home / "restored")
        weir.kill()
        at = time.strftime("--at=%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 1))
        for side, source in (full, [f"{home}/full"]), (point, [f"{home}/series", at]):
            if rig.wants(side):
                empty = rig.weir()
                rig.command(side, per, empty, "cluster", "restore-streams", *source, "--prefix=s/", beside=restore)
                empty.kill()


def tier(rig: Rig) -> None:
    """Uploads the streams of `backup` to the cold tier, and reads them before and after. It needs --minio."""
    if not rig.options.minio:
        say("  left out: it needs --minio")
        return
    minio = rig.own(Minio(rig.options.minio, rig.folder())).start()

    def is_tiered(weir: Weir) -> bool:
        usage = json.loads(weir.command("usage", "--json", is_kept=True))
        return bool(usage["tiered_bytes"] >= 0.99 * usage["bytes"])

    for shape in SHAPES:
        weir = rig.weir().restart()
        stored = read = fill(rig, weir, shape)
        urls = weir.restart().page_urls("s/0")
        if shape == "short":
            numbers = random.Random(1).sample(range(int(stored.amount)), rig.size(200))
            urls, read = [weir.stream_url(f"s/{number}") for number in numbers], Per(len(numbers), "stream")
        rig.get(f"local-{shape}", read, weir, urls)
        weir.environment = minio.variables()
        weir.args += [f"--tier-url=s3://{BUCKET}/{shape}", "--tier-after=1s"]
        weir.stop()
        weir.kill()
        with rig.measure(f"upload-{shape}", stored, weir):
            wait_until(partial(is_tiered, weir.start()), "the uploads", poll_s=0.5)
        rig.get(f"cold-{shape}", read, weir.restart(), urls, beside=f"local-{shape}")
        weir.kill()


def idle(rig: Rig) -> None:
    """The first and a later start of empty nodes, their CPU time while nothing happens, and their shutdown."""
    for nodes in 1, 3:
        weir, seconds = rig.new_weir(nodes), rig.size(5)
        for side in "start", "start-again":
            weir.kill()
            with rig.measure(f"{side}-on-{nodes}", Per(1, "start"), weir):
                weir.start()
            weir.rest()
            if side == "start":
                rig.time(f"idle-on-{nodes}", Per(seconds, "second"), weir, partial(time.sleep, seconds))
            with rig.measure(f"stop-on-{nodes}", Per(1, "stop"), weir):
                weir.stop()


CASES = [backup, restore_streams, tier, idle]
