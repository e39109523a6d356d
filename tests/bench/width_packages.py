"""The cases of width.py that use the client packages.

In a side's name, `weir`, `blocking` and `async` are Weir's packages, `official` is the protocol's own client, and `floor` is a
program with only the runtime's means."""

from english import prose
from width_rig import Per, Rig
from width_servers import MIB, array, deltas

PIECE_BYTES = 4096


def reference(side: str, library: str) -> str:
    """The side that does the same with another library."""
    language, own, work = side.split("-", 2)
    return "" if own in ("floor", "official", "redis") else f"{language}-{library}-{work}"


def writers(rig: Rig) -> None:
    """The writers, with small messages and with 16 MiB in pieces of 4 KiB."""
    weir, many, few = rig.weir(), Per(rig.size(500_000), "message"), Per(rig.size(25_000), "message")
    for library in "ts-weir", "ts-official", "ts-floor", "py-async", "py-floor":
        for side, per, size in (
            (f"{library}-write", many, 0),
            (f"{library}-write-bytes", Per(rig.size(16), "MiB"), PIECE_BYTES),
        ):
            rig.drive(side, per, weir, reference(side, "floor"), size=size)
    rig.drive("py-blocking-write", few, weir, "py-redis-write")
    rig.drive("py-blocking-batch", many, weir, "py-floor-write")
    for library in "ts-weir", "py-async":
        rig.drive(f"{library}-flood", many, weir, f"{library}-write")
    if redis := rig.redis("ts-redis-write", "py-redis-write"):
        for side in "ts-redis-write", "py-redis-write":
            rig.drive(side, few, redis)


def readers(rig: Rig) -> None:
    """`read` and `follow`, of 500,000 deltas and of 16 MiB of bytes."""
    weir, count, mib = rig.weir().restart(), rig.size(500_000), rig.size(16)
    weir.store("json", deltas(count))
    weir.store("bytes", prose(mib * MIB))
    weir.restart()
    reads = (
        f"{library}-read"
        for library in ("ts-weir", "ts-official", "ts-floor", "py-blocking", "py-official", "py-floor")
    )
    for side in *reads, "ts-weir-follow", "ts-floor-follow", "py-blocking-follow":
        beside = "py-floor-read" if side == "py-blocking-follow" else reference(side, "floor")
        rig.drive(side, Per(count, "message"), weir, beside, name="json")
        rig.drive(f"{side}-bytes", Per(mib, "MiB"), weir, beside and f"{beside}-bytes", name="bytes", size=MIB)
    if redis := rig.redis("ts-redis-read", "py-redis-read"):
        redis.store("json", messages := deltas(rig.size(50_000)))
        for side in "ts-redis-read", "py-redis-read":
            rig.drive(side, Per(len(messages), "message"), redis, name="json")


def calls(rig: Rig) -> None:
    """Single calls: an append, also with a key, a fence or TLS; a flush; and a read of the last 20 messages."""
    weir, per = rig.weir(), Per(rig.size(500), "call")
    weir.each("PUT", ["small", "append"], array(deltas(20)))
    for library in "ts-weir", "ts-official", "ts-floor", "py-blocking", "py-async", "py-official", "py-floor":
        for action in "append", "small":
            side = f"{library}-{action}"
            rig.drive(side, per, weir, reference(side, "floor" if library == "ts-weir" else "official"), name=action)
    for library in "ts-weir", "py-async":
        rig.drive(f"{library}-burst", per, weir, f"{library}-small", name="small")
        for action in ["flush"] if rig.is_baseline else ["flush", "keyed", "fenced"]:
            rig.drive(f"{library}-{action}", per, weir, f"{library}-append", name="append")
    rig.drive("py-blocking-threads", per, weir, "py-blocking-small", name="small")
    if redis := rig.redis(
        *(sides := [f"{language}-redis-{action}" for language in ("ts", "py") for action in ("append", "small")])
    ):
        redis.store("s", deltas(20))
        for side in sides:
            rig.drive(side, per, redis, name="s")
    weir.encrypt()
    weir.restart()
    for side in "ts-weir-append-tls", "ts-floor-append-tls":
        rig.drive(side, Per(rig.size(250), "call"), weir, reference(side, "floor"), name="append")


def workers(rig: Rig) -> None:
    """What workers.py leaves out: the blocking worker and the command, and a worker's cost per message of one stream."""
    if rig.is_baseline:
        return
    weir, messages, streams = rig.weir(), rig.size(100_000), rig.size(2000)
    weir.store("long/0", deltas(messages))
    weir.store_replies(streams, 1)
    for shape, pattern, per in ("long", "long/*", Per(messages, "message")), ("short", "s/*", Per(streams, "stream")):
        for library in "ts-weir", "py-async", "py-blocking":
            beside = "" if library == "ts-weir" else f"ts-weir-work-{shape}"
            rig.drive(f"{library}-work-{shape}", per, weir, beside, pattern=pattern)
        words = ["subscription", "tail", shape, "--pattern", pattern, "--until-idle"]
        rig.command(f"cli-{shape}", per, weir, *words, beside=f"ts-weir-work-{shape}")


CASES = [writers, readers, calls, workers]
