"""The cases of width.py with many streams or tokens: names, lists, forks and subscriptions."""

import hashlib
import json
import random
import subprocess
from collections.abc import Callable
from functools import partial
from typing import Any

from weir_kit import Failure, environment, wait_until

from load import ROOT, Connection, Receiver, in_threads, next_offset
from width_rig import Per, Rig
from width_servers import JSON, Weir, array, deltas

SUBSCRIPTIONS = f"{ROOT}/__ds/subscriptions"
PULL = {"type": "pull-wake", "wake_stream": "wakes"}
MESSAGE = array(deltas(1))
POLL_S = 0.001


def list_pages(weir: Weir, query: str, after: Callable[[Any], str], most: int = 10**9) -> None:
    """`after` finds in a page where the next begins."""
    connection, position = weir.connect(), ""
    for _ in range(most):
        page = json.loads(connection.ask("GET", f"/v1/streams?{query}{position}")[1])
        if not page["more"]:
            return
        position = f"&after={after(page)}"


def list_all(weir: Weir, limit: int) -> None:
    list_pages(weir, f"limit={limit}", lambda page: page["streams"][-1]["name"])


def names(rig: Rig) -> None:
    """Creates 50,000 streams, asks for them, lists them in each way, and deletes them."""
    count, users, weir, rng = rig.size(50_000), rig.size(2500), rig.weir(), random.Random(1)
    streams = [f"users/{number % users}/{rng.getrandbits(64):016x}" for number in range(count)]
    some, per = streams[: rig.size(10_000)], Per(count, "stream")
    with rig.measure("create", per, weir, "redis-create", weir.rest):
        weir.each("PUT", streams, MESSAGE)
    rig.time("head", Per(len(some), "stream"), weir, partial(weir.each, "HEAD", some))
    rig.time("list", per, weir, partial(list_all, weir, 1000))
    folders = partial(list_pages, weir, "limit=1000&prefix=users/&delimiter=/", lambda page: page["prefixes"][-1])
    rig.time("folders", Per(users, "folder"), weir, folders, "list")
    rig.time("usage", per, weir, partial(weir.request, "GET", "/v1/usage?prefix=users"), "list")
    rig.command("cli-list", per, weir, "stream", "list", beside="list")
    for side in "ts-weir-list", "py-blocking-list":
        rig.drive(side, per, weir, "list")
    with rig.measure("delete", Per(len(some), "stream"), weir, "create", weir.rest):
        weir.each("DELETE", some)
    rest = Per(max(1, count - len(some)), "stream")
    rig.command("cli-delete", rest, weir, "stream", "delete", "--prefix=users/", "--yes", beside="delete")
    if redis := rig.redis("redis-create"):
        rig.time(
            "redis-create", per, redis, partial(redis.send, (["XADD", name, "*", "m", MESSAGE] for name in streams), 32)
        )


def lists(rig: Rig) -> None:
    """Lists 15,000 streams with 1 group and with 16; and pages by `order=updated` among 1,500 streams and 15,000."""
    streams = [f"s/{number:08}" for number in range(rig.size(15_000))]
    few = rig.size(1500)

    def time_updated(weir: Weir, side: str, beside: str) -> None:
        pages = partial(list_pages, weir, "order=updated&limit=100", lambda page: page["next"], rig.size(10))
        rig.time(side, Per(rig.size(10), "page"), weir, pages, beside)

    for groups, beside in (1, ""), (16, "groups-1"):
        weir = rig.weir(1, f"--groups={groups}")
        weir.each("PUT", streams[:few])
        if groups == 1:
            time_updated(weir.restart(), "updated-few", "")
        weir.each("PUT", streams[few:])
        weir.restart()
        if groups == 1:
            time_updated(weir, "updated-many", "updated-few")
        rig.time(f"groups-{groups}", Per(len(streams), "stream"), weir, partial(list_all, weir, 100), beside)
        weir.kill()


def forks(rig: Rig) -> None:
    """Makes and deletes 500 forks, and reads through a chain of 500, on one node and on three."""
    count = rig.size(500)
    messages, streams, reads = deltas(10 * (count + 1)), Per(count, "stream"), Per(20, "request")

    def create(weir: Weir, kind: str) -> None:
        connection = weir.connect()
        for number in range(1, count + 1):
            source = {"plain": {}, "fan": {"Stream-Forked-From": "chain/0"}}.get(
                kind, {"Stream-Forked-From": f"chain/{number - 1}"}
            )
            connection.ask(
                "PUT", f"{ROOT}/{kind}/{number}", array(messages[10 * number : 10 * number + 10]), JSON, source
            )

    for nodes in 1, 3:
        create_side, fork, delete, chain, flat = (
            f"{name}-on-{nodes}" for name in ("create", "fork", "delete", "chain", "flat")
        )
        if not rig.wants(create_side, fork, delete, chain, flat):
            continue
        weir = rig.weir(nodes)
        weir.each("PUT", ["chain/0"], array(messages[:10]))
        weir.each("PUT", ["flat"], array(messages))
        create(weir, "chain")
        weir.rest()
        for side, name, beside in (chain, f"chain/{count}", flat), (flat, "flat", ""):
            rig.get(side, reads, weir, weir.page_urls(name) * int(reads.amount), beside=beside)
        rig.time(create_side, streams, weir, partial(create, weir, "plain"), then=weir.rest)
        if rig.wants(fork, delete):
            with rig.measure(fork, streams, weir, create_side, weir.rest):
                create(weir, "fan")
            fan = [f"fan/{number + 1}" for number in range(count)]
            rig.time(delete, streams, weir, partial(weir.each, "DELETE", fan, clients=1), create_side, weir.rest)
        weir.kill()


def work_off(connection: Connection, name: str) -> int:
    """Waits for a wake, and acknowledges it. Returns the number of its pending streams."""
    claim = partial(connection.ask, "POST", f"{SUBSCRIPTIONS}/{name}/claim", b'{"worker":"w"}')
    wake = json.loads(wait_until(claim, "a wake", poll_s=POLL_S, tolerate=(Failure,))[1])
    acks = [{"stream": each["path"], "offset": each["tail_offset"]} for each in wake["streams"] if each["has_pending"]]
    report = {"wake_id": wake["wake_id"], "generation": wake["generation"], "acks": acks, "done": True}
    login = {"Authorization": f"Bearer {wake['token']}"}
    connection.ask("POST", f"{SUBSCRIPTIONS}/{name}/ack", json.dumps(report).encode(), JSON, login)
    return len(acks)


def wakes(rig: Rig) -> None:
    """One wake after the other, by webhook and by pull, each with its append."""
    weir, count = rig.weir(1, "--webhook-networks=loopback"), rig.size(500)
    weir.each("PUT", ["wakes", "plain", "hook/0", "pull/0"])
    connection, per = weir.connect(), Per(count, "append")

    def hooks() -> None:
        for _ in range(count):
            receiver.arrived.clear()
            connection.ask("POST", f"{ROOT}/hook/0", MESSAGE)
            wait_until(lambda: receiver.arrived, "a webhook", poll_s=POLL_S)

    def pulls() -> None:
        head, _ = connection.ask("HEAD", f"{ROOT}/wakes")
        for _ in range(count):
            connection.ask("POST", f"{ROOT}/pull/0", MESSAGE)
            head, _ = connection.ask("GET", f"{ROOT}/wakes?offset={next_offset(head)}&live=long-poll")
            work_off(connection, "pull")

    with Receiver() as receiver:
        weir.request(
            "PUT", f"{SUBSCRIPTIONS}/hook", {"type": "webhook", "pattern": "hook/*", "webhook": {"url": receiver.url}}
        )
        weir.request("PUT", f"{SUBSCRIPTIONS}/pull", PULL | {"pattern": "pull/*"})
        rig.time("plain", per, weir, partial(weir.each, "POST", ["plain"] * count, MESSAGE, 1))
        rig.time("webhook", per, weir, hooks, "plain")
        rig.time("pull", per, weir, pulls, "plain")
        weir.kill()


def backlogs(rig: Rig) -> None:
    """Catching up on 1,000 and 10,000 pending streams, with and without `pending_only`, and by `subscription tail`."""

    def drain(weir: Weir, left: int) -> None:
        connection = weir.connect()
        while left > 0:
            left -= work_off(connection, "s")

    def tail(weir: Weir, count: int) -> None:
        command = [str(weir.weir), "subscription", "tail", "s", "--url", weir.urls[0]]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=environment()) as worker:
            printed = sum(1 for _ in zip(range(count), worker.stdout or [], strict=False))
            worker.kill()
        if printed < count:
            raise Failure(f"subscription tail has ended after {printed} of {count} streams")

    for kind, work in ("all", drain), ("pending", drain), ("tail", tail):
        for side, count, beside in (
            (f"{kind}-few", rig.size(1000), "redis"),
            (f"{kind}-many", rig.size(10_000), f"{kind}-few"),
        ):
            if rig.wants(side):
                weir = rig.weir()
                weir.each("PUT", ["wakes"])
                weir.request("PUT", f"{SUBSCRIPTIONS}/s", PULL | {"pattern": "s/*", "pending_only": kind == "pending"})
                weir.each("PUT", [f"s/{number}" for number in range(count)], MESSAGE)
                weir.rest()
                rig.time(side, Per(count, "stream"), weir, partial(work, weir, count), beside, weir.rest)
                weir.kill()
    if redis := rig.redis("redis"):
        keys = range(rig.size(10_000))
        redis.send(step for key in keys for step in (["XADD", key, 1, "m", MESSAGE], ["XGROUP", "CREATE", key, "g", 0]))
        steps = (
            step
            for key in keys
            for step in (["XREADGROUP", "GROUP", "g", "w", "STREAMS", key, ">"], ["XACK", key, "g", 1])
        )
        rig.time("redis", Per(len(keys), "stream"), redis, partial(redis.send, steps))


def watches(rig: Rig) -> None:
    """Creates, appends to and deletes 5,000 streams that a worker's subscription watches, beside as many others."""
    if rig.is_baseline:
        return
    weir, count = rig.weir(), rig.size(5000)
    weir.request("PUT", f"{SUBSCRIPTIONS}/s", {"type": "worker", "pattern": "watched/*"})
    for action, method, body in ("create", "PUT", b""), ("append", "POST", MESSAGE), ("delete", "DELETE", b""):
        for kind, beside in ("plain", ""), ("watched", f"{action}-plain"):
            with rig.measure(f"{action}-{kind}", Per(count, "stream"), weir, beside, weir.rest):
                weir.each(method, [f"{kind}/{number}" for number in range(count)], body)


def tokens(rig: Rig) -> None:
    """Changes a token's limits, on a node with 100 tokens and with 4,900."""
    weir, changes, made = rig.new_weir(), rig.size(50), 0
    weir.access.token = weir.authenticate()
    admin_port = weir.start().ports[0] + 1

    def post(connection: Connection, path: str, body: object) -> None:
        connection.ask("POST", f"/v1/tokens{path}", json.dumps(body).encode(), JSON, weir.access.headers())

    def create(first: int, connection: Connection, number: int) -> None:
        name = f"t{first + number}"
        post(
            connection, "", {"name": name, "hash": hashlib.sha256(name.encode()).hexdigest(), "grants": [f"all:{name}"]}
        )

    def change(connection: Connection, number: int) -> None:
        post(connection, "/t0/limits", {"max_requests": 1000 + number})

    for side, count, beside in ("change-few", rig.size(100), ""), ("change-many", rig.size(4900), "change-few"):
        in_threads(admin_port, count - made, partial(create, made))
        made = count
        weir.rest()
        rig.time(side, Per(changes, "change"), weir, partial(in_threads, admin_port, changes, change, 1), beside)


CASES = [names, lists, forks, wakes, backlogs, watches, tokens]
