#!/usr/bin/env python3
"""Data directories that an older program left, and what it answered on them.

`recordings.py make --weir PROGRAM` makes them anew, `recordings.py check --weir PROGRAM` opens each with a program, compares
all that it answers with what was answered then, writes on, and compares again after another start."""

from __future__ import annotations

import argparse
import json
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from itertools import chain
from pathlib import Path
from typing import Protocol

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure, Node, environment, run, running
from weir_kit.bucket import TIER_URL, Bucket

import offsets
import points
import probes
import retention
import series
import subscriptions
import tier
import tokens
import version6
import version7
import version8
import version9
import version10
from directories import DATA, RECORDINGS, Recording, bucket_of, held, pack, scratch, servers, unpack, volume_of
from exchanges import IDENTITY, LIST, WAKES, Probe, Recorded, compare, covers, lasting, record, request_of
from filling import Clients, fill_one, fill_three
from nodes import compare_replicas, has_upgrade, promote, scrub, split, upgrade


class Examiner(Protocol):
    """What becomes of the answers on a recording."""

    def ask(self, part: str, nodes: Sequence[Node]) -> None:
        """Sends the requests of a part."""

    def take(self, part: str, found: Recorded) -> None:
        """Takes what a server sent by itself, or a command printed."""


class Recorder:
    """Writes them down."""

    def __init__(self, questions: Mapping[str, Sequence[Probe]]) -> None:
        self.questions = questions
        self.told: dict[str, list[Recorded]] = {}

    def ask(self, part: str, nodes: Sequence[Node]) -> None:
        self.told[part] = record(nodes[0], self.questions[part])

    def take(self, part: str, found: Recorded) -> None:
        self.told[part] = [found]


class Comparer:
    """Compares them with those of then."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.told: dict[str, list[Recorded]] = json.loads((DATA / f"{name}.json").read_text())
        if RECORDINGS[name].version == 1:
            # After the switch, a TTL counts only while the cluster runs, so the time of day of its end varies.
            self.told = lasting(self.told, ())
        if RECORDINGS[name].version in (3, 4):
            # After the switch, the same wake has a token of another format. Tokens are opaque, and the old ones are tried too.
            self.told["webhook"] = lasting(self.told["webhook"], ("callback_token",))
        if RECORDINGS[name].version == 5:
            tier.correct_torn_trim(self.told)
        if RECORDINGS[name].has_snapshots:
            version6.correct_lost_snapshots(self.told)
        if RECORDINGS[name].is_backup:
            self.expect_new_history()
            self.expect_new_tags()

    def expect_new_tags(self) -> None:
        """A restored cluster has the newest version. Stored messages keep their offsets, but later ones get new tags."""
        heads = (exchange for exchange in self.told["stored"] if exchange["ask"].startswith("HEAD "))
        found = {request_of(head).target: head["answer"]["headers"].get("stream-next-offset") for head in heads}
        tails = {path: offsets.position(tail) for path, tail in found.items() if tail}
        for exchange in chain(self.told["writes"], self.told["stored still"]):
            request = request_of(exchange)
            exchange["sends_new_tags_after"] = tails.get(offsets.stream_of(request), 0)
            exchange["gets_new_tags_after"] = tails.get(request.target.partition("?")[0], 0)
        # The only such message before any write is the new wake.
        for exchange in self.told["stored"]:
            if exchange["ask"].startswith(f"GET {WAKES}{subscriptions.HELD}?"):
                exchange["gets_new_tags_after"] = 0
            for stream in _listed(exchange):
                if stream["name"] == f"wakes/{subscriptions.HELD}":
                    del stream["next_offset"]

    def expect_new_history(self) -> None:
        """Allows for what a restore or a recovery changes."""
        # It begins new wakes, with random ids.
        self.told["webhook"] = lasting(self.told.get("webhook", []), ("wake_id", "callback_token"))
        # It changes all entity tags and incarnations.
        for exchange in chain(self.told["stored"], self.told["writes"], self.told["stored still"]):
            headers = exchange["answer"]["headers"]
            exchange["before_restore"] = {name: headers.pop(name) for name in IDENTITY if name in headers}
            # It also announces pending wakes again, at the time of the test.
            for stream in _listed(exchange):
                if stream["name"].startswith("wakes/"):
                    stream.pop("updated_at", None)
                    exchange["by_itself"] = True

    def expect_recovery(self) -> None:
        """The same for a recording that has had no restore, and so lacks the new wakes."""
        self.expect_new_history()
        announced = f"GET {WAKES}{subscriptions.HELD}?"
        kept = [exchange for exchange in self.told["stored"] if not exchange["ask"].startswith(announced)]
        self.told["stored"] = lasting(kept, ("generation", "holder"))
        for exchange in self.told["stored"]:
            listed = _listed(exchange)
            for index, stream in enumerate(listed):
                if stream["name"] == f"wakes/{subscriptions.HELD}":
                    listed[index] = {"name": stream["name"]}

    def ask(self, part: str, nodes: Sequence[Node], only: Callable[[Recorded], bool] | None = None) -> None:
        differences = compare(nodes, filter(only, self.told[part]))
        if differences:
            raise Failure("\n".join([f"{self.name}, {part}: {len(differences)} answers differ", *differences[:20]]))

    def take(self, part: str, found: Recorded) -> None:
        if not covers([found], self.told[part]):
            raise Failure(f"{self.name}, {part}\n  was {json.dumps(self.told[part])}\n  is  {json.dumps([found])}")


def _listed(exchange: Recorded) -> list[Recorded]:
    """The streams in the response, if it is a list."""
    return exchange["answer"]["json"]["streams"] if exchange["ask"].startswith(f"GET {LIST}") else []


def make(name: str, recording: Recording, weir: Path) -> None:
    """Fills a data directory, and asks the same program what it holds."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home, held(recording.port), volume_of(recording, Path(home)):
        fill = fill_one if recording.nodes == 1 else fill_three
        with bucket_of(recording, Path(home)) as bucket:
            clients = fill(recording, weir, Path(home), bucket)
        pack(name, Path(home))
    version = run(weir, ["--version"]).stdout.strip()
    recorder = Recorder(questions(recording, clients))
    visit(name, recording, weir, recorder)
    (DATA / f"{name}.json").write_text(render(version, recorder.told))


def questions(recording: Recording, clients: Clients) -> Mapping[str, Sequence[Probe]]:
    """The requests of each part."""
    stored, writes, still = list(probes.stored()), list(probes.writes()), list(probes.stored_still())
    if recording.has_logins:
        stored += chain(tokens.stored(), subscriptions.stored())
        writes = [*subscriptions.writes(clients.claims), *tokens.writes(), *writes]
        still += chain(tokens.stored_still(), subscriptions.stored_still())
    if recording.is_backup:
        stored = [*subscriptions.restored(), *stored]
    if recording.has_retention:
        stored += retention.stored()
        writes += retention.writes(clients.incarnation)
        still += retention.stored_still()
    if recording.has_snapshots:
        stored += version6.stored()
        writes += version6.writes()
        still += version6.stored_still()
    if recording.has_writers:
        stored += version7.stored()
        writes += version7.writes()
        still += version7.stored()
    if recording.has_tier:
        stored += tier.stored()
        writes += tier.writes()
        still += tier.stored_still()
    if recording.has_imports:
        # These come first, as an import is discarded when the cluster has run for five minutes without a part.
        stored = [*version8.stored(), *stored]
        writes = [*version8.writes(), *writes]
        still += version8.stored_still()
    if recording.has_start_timeouts:
        stored += version9.stored()
        writes += version9.writes()
        still += version9.stored_still()
    return {"stored": stored, "writes": writes, "stored still": still}


def render(program: str, told: dict[str, list[Recorded]]) -> str:
    """JSON with one exchange per line."""
    parts = [f'"program": {json.dumps(program)}']
    for part, exchanges in told.items():
        lines = ",\n".join(map(json.dumps, exchanges))
        parts.append(f'"{part}": [\n{lines}\n]')
    return "{" + ",\n".join(parts) + "}\n"


def check(name: str, recording: Recording, weir: Path) -> None:
    """Opens the data directory with a program, and compares."""
    visit(name, recording, weir, Comparer(name))


def restore(weir: Path, home: Path, bucket: Bucket | None) -> None:
    """Makes a data directory of a recorded backup. Its tiered data goes to the bucket."""
    arguments = ["cluster", "restore", str(home / "backup"), "--data-dir", str(home / "node-1")]
    if bucket:
        arguments += ["--tier-url", TIER_URL]
    done = run(weir, arguments, env={**environment(), **bucket.variables} if bucket else None)
    if done.returncode != 0:
        raise Failure(f"the backup was not restored: {done.stderr}")


def try_features(recording: Recording, node: Node) -> None:
    """Checks that the features of the recording's next version work on its data."""
    if recording.is_backup:
        return
    if recording.version == 6 and version7.has_limits(node):
        version7.check_accepted(node)
    if recording.version == 7 and version8.has_cordons(node):
        version8.check_accepted(node)
    if recording.version == 8 and version9.has_start_timeouts(node):
        version9.check_accepted(node)


def read_and_write(
    recording: Recording, examiner: Examiner, port: socket.socket | None, stack: ExitStack, nodes: Sequence[Node]
) -> None:
    """Asks for all that a recording holds, has it written on, and asks again. Webhooks are received until `stack` is closed."""
    examiner.ask("stored", nodes)
    if recording.has_writers and not recording.is_backup:
        examiner.take("status", version7.status(nodes[0]))
    if recording.has_logins and port:
        take = stack.enter_context(subscriptions.receiving(port))
        examiner.take("webhook", take())
    if recording.has_imports:
        version8.renew(nodes[0])
    examiner.ask("writes", nodes)
    examiner.ask("stored still", nodes)


def visit(name: str, recording: Recording, weir: Path, examiner: Examiner) -> None:
    """Opens an unpacked recording, reads it and writes on. Asks again after a restart, after a group was split, and after the
    cold tier was repacked and recalled."""
    with scratch() as home, ExitStack() as stack:
        stack.enter_context(volume_of(recording, home))
        unpack(name, home)
        bucket = stack.enter_context(bucket_of(recording, home))
        if recording.is_series or recording.has_survivors:
            examiner.take("backups", series.describe(weir, home / "backup"))
        if recording.is_backup:
            restore(weir, home, bucket)
        small = tier.small_objects(bucket) if bucket else set()
        port = stack.enter_context(held(recording.port))
        nodes = servers(recording, weir, home)
        if bucket:
            tier.connect(nodes, bucket, tier.NEVER)
        with running(nodes):
            if recording.is_backup:
                promote(nodes[0])
            read_and_write(recording, examiner, port, stack, nodes)
            if recording.has_cordon:
                version8.check_cordon(nodes)
            if recording.has_long_journal:
                version10.check_volume(nodes[0])
            if recording.nodes > 1:
                compare_replicas(nodes[0])
            # The other nodes of a cluster are killed.
            nodes[0].stop()
        with running(nodes):
            examiner.ask("stored still", nodes)
            if has_upgrade(weir):
                version = upgrade(nodes[0])
                try_features(recording, nodes[0])
                if recording.is_split:
                    split(nodes, 1)
                examiner.ask("stored still", nodes)
                # From version 6 on, a scrub covers the bucket, with the recorded objects in it.
                if bucket and version >= 6:
                    scrub(nodes[0])
            if recording.has_cordon:
                version8.check_cordon(nodes)
            if recording.nodes > 1:
                compare_replicas(nodes[0])
        if bucket:
            tier.connect(nodes, bucket, tier.AT_ONCE)
            with running(nodes):
                if recording.awaits_repack:
                    tier.wait_for_repack(bucket, small)
                    examiner.ask("stored still", nodes)
                tier.recall(nodes[0])
                examiner.ask("stored still", nodes)
                if recording.nodes > 1:
                    compare_replicas(nodes[0])
                # Last, as a backup delays the deletion of objects.
                continue_backups(recording, nodes[0], home / "backup", examiner)


def continue_backups(recording: Recording, node: Node, location: Path, examiner: Examiner) -> None:
    """Takes streams from the recorded backups, and adds to a series."""
    if recording.has_points:
        examiner.take("brought back", points.bring_back(node, location))
    if recording.has_points and recording.has_imports:
        first = points.first(node, location)
        examiner.take("imports brought back", version8.bring_back(node, location, "--at", first["completed_at"]))
    if recording.has_survivors:
        examiner.take("imports brought back", version8.bring_back(node, location))
    if recording.is_series:
        series.extend(node, location)
    elif recording.has_points:
        points.extend(node, location)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work", choices=["make", "check"])
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(RECORDINGS)}; all when absent")
    parser.add_argument("--weir", type=Path, required=True, help="the program")
    options = parser.parse_intermixed_args()
    work = make if options.work == "make" else check
    for name in options.names or RECORDINGS:
        started = time.monotonic()
        recording = RECORDINGS[name]
        try:
            work(name, recording, options.weir.resolve())
        except Failure as failure:
            print(f"{name}: {failure}", file=sys.stderr)
            return 1
        print(f"{name}: {options.work} took {time.monotonic() - started:.1f} s", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
