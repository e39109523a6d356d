"""Tests what decides the published figures, without servers: `python3 -B -m unittest discover tests/bench`."""

import json
import math
import sys
import unittest
import zlib
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import reply_report
import report
import width_bars
from cgroup import own_cgroup
from cloud_cluster import MAX_LAG_S, CatchUp
from english import TOKENS, prose
from figures import Run, with_multiples
from machine import bytes_among
from readers import Reply
from reply_data import tokens
from reply_figures import Received, figures_of
from running_replies import TICK_S, Backend, RunningReplies
from side_by_side import turns
from tokens import runs_at, search
from usage import Usage
from width_bars import RATE, Bar
from width_rig import BASELINE, TIMES, WALL, WEIR, Sample, median_of


def run(streams: int = 1, p99_ms: int = 1, per_second: int = 1, lost: int = 0) -> Run:
    return {
        "settings": {"streams": streams},
        "latency_us": {"p99": p99_ms * 1000},
        "per_second": per_second,
        "errors": {"missing": lost} if lost else {},
        "errors_in_warm_up": 0,
        "server_us": 1,
        "peak_mib": 1,
    }


def result(line: str, started: str, **sides: list[int]) -> report.Result:
    runs = {side: [run(per_second=rate) for rate in rates] for side, rates in sides.items()}
    conditions = {"started": started, "quick": False, "runs": 3, "seconds": 8, "default_groups": True}
    return {"line": line, "more": {"runs": runs}, "conditions": conditions}


def capacity(server: Callable[[int, int], Run]) -> int:
    """`server` gets the number of streams, and how often it had that number before."""
    runs: list[Run] = []
    while True:
        streams, is_result = search(runs, 3)
        if is_result:
            return streams
        runs.append(server(streams, len(runs_at(runs, streams))))


def reply(*due_seconds: int, end: bytes = b"0\r\n\r\n") -> Reply:
    """A reply that arrives byte by byte."""
    began_ms = 1_800_000_000_000
    events = [f'data:"@{began_ms + due * 1000}.0"\n\n' for due in due_seconds]
    chunks = "".join(f"{len(event):x}\r\n{event}\r\n" for event in events)
    received = Reply("r0")
    for byte in chunks.encode() + end:
        received.take(bytes([byte]))
    return received


def page(asked: float, made: list[float], arrived: list[float]) -> Received:
    return Received("r0", len(made), asked, list(range(len(made))), made, arrived, has_ended=True)


def reply_runs(side: str, *values: int | None, load: str = "1x20", kind: str = "") -> list[reply_report.Result]:
    """Runs whose figures all have one value. None is a failure."""
    names = [*reply_report.COLUMNS, "tokens_per_s", "disk_pause_ms"]
    shared = {"side": side, "kind": kind or side, "language": "node", "load": load, "seconds": 10}
    return [{**shared, "figures": value and dict.fromkeys(names, value) | {"other_cores": 0}} for value in values]


class Replies(unittest.TestCase):
    def test_a_reply_needs_each_token_once_and_in_order(self) -> None:
        reply(0, 1, 2).check(3)
        for wrong, message in [
            (reply(0, 2), "2 of 3"),
            (reply(0, 1, 1), "twice"),
            (reply(0, 1, 2, 2), "twice"),
            (reply(0, 2, 1), "out of order"),
            (reply(0, 1, 2, end=b""), "not ended"),
        ]:
            with self.assertRaisesRegex(Failure, message):
                wrong.check(3)

    def test_a_wrong_reply_fails_the_run_even_in_the_warm_up(self) -> None:
        early = page(0, [0, 1, 2], [1, 2, 3])
        wrong = [early._replace(numbers=numbers) for numbers in ([0, 1], [0, 1, 1], [0, 2, 1], [0, 1, 2, 2])]
        for each in [*wrong, early._replace(has_ended=False)]:
            with self.assertRaisesRegex(Failure, "r0 has"):
                figures_of([page(10, [11], [12]), each], 10, 20, {})

    def test_figures_leave_out_the_warm_up_but_not_late_tokens(self) -> None:
        replies = [page(0, [0, 10], [9, 11]), page(11, [13, 19, 20], [15, 26, 50])]
        self.assertEqual(
            figures_of(replies, 10, 20, {"cost": 60}),
            {"tokens_per_s": 0.2, "p50_ms": 2000, "p99_ms": 2000, "max_ms": 7000, "first_ms": 4000, "cost": 30},
        )

    def test_bytes_to_clients_are_not_between_nodes(self) -> None:
        listing = (
            "ESTAB 0 0 h:1 h:2 ino:1 bytes_sent:5\nESTAB 0 0 h:2 h:1 ino:2\n"
            "ESTAB 0 0 h:1 h:3 ino:3 bytes_sent:70\nESTAB 0 0 h:3 h:1 ino:4 bytes_sent:900\n"
        )
        self.assertEqual(bytes_among({"socket:[1]", "socket:[2]", "socket:[3]"}, listing), 5)

    def test_multiples_are_those_of_the_medians_and_failures_show(self) -> None:
        text = reply_report.tables(reply_runs("weir", 9, 1, 8) + reply_runs("nats", 4) + reply_runs("redis", 1, None))
        self.assertIn("| Weir | 8 | 8 (2.00) |", text)
        self.assertIn("| NATS | 4 | 4 |", text)
        self.assertIn("| Redis | failed |", text)

    def test_a_later_file_replaces_whole_blocks_without_named_builds(self) -> None:
        kept = reply_runs("weir", 1, load="4x40")
        files = [reply_runs("nats", 2) + kept, reply_runs("weir", 3) + reply_runs("old", 4, kind="weir")]
        self.assertCountEqual(reply_report.merge(files), kept + reply_runs("weir", 3))

    def test_few_or_short_runs_are_not_published(self) -> None:
        full = reply_runs("weir", 1, 2, 3)
        reply_report.check(full)
        for runs in full[:2], [each | {"seconds": 9} for each in full]:
            with self.assertRaises(Failure):
                reply_report.check(runs)


def group(applied: int, *answers: bool, **more: object) -> dict[str, object]:
    replicas = [{"answers": each} for each in answers or [True] * 3]
    return {"id": 1, "leader": 4, "applied": applied, "replicas": replicas} | more


class LargeReplicas(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Mock(nodes=[Mock()] * 3)
        self.catch_up = CatchUp(self.cluster, 2)

    def is_caught_up(self, now: float, seen: dict[str, object], applied: int) -> bool:
        self.cluster.groups.return_value = [seen]
        self.cluster.applied_indexes.return_value = {1: applied}
        return self.catch_up.is_done(now)

    def test_a_node_may_lag_only_a_little(self) -> None:
        self.assertFalse(self.is_caught_up(0, group(100), 99))
        self.assertTrue(self.is_caught_up(MAX_LAG_S, group(200), 100))
        self.assertFalse(self.is_caught_up(2 * MAX_LAG_S, group(300), 199))

    def test_a_node_must_vote_in_a_group_with_a_leader(self) -> None:
        for seen in group(0, leader=None), group(9, change="a move"), group(9, True, True), group(9, True, True, False):
            self.assertFalse(self.is_caught_up(0, seen, 9))
        self.assertFalse(self.is_caught_up(0, group(9), 8))
        self.assertTrue(self.is_caught_up(0, group(9), 9))

    def test_a_stall_counts_for_each_batch_and_a_retry_is_the_same_append(self) -> None:
        load = RunningReplies([0], 0)
        backend = Backend(load, 0, 0)
        backend._add(100, "replies/a")
        first = backend._created.get()
        backend._running = [first]
        start = first.tick
        backend._client = Mock(append=Mock(side_effect=[[], [(0, 200)], [(0, 200)]]))
        for tick in start, start + 9, start + 9:
            backend._send(tick)
        lost, repeated, rest = (call.args[0] for call in backend._client.append.call_args_list)
        self.assertEqual(lost, repeated)
        self.assertEqual(rest[0].count("text-delta"), 27)
        shortest, longest = (
            load.appends.percentile(percent, backend._due(start + 1), math.inf) for percent in (1, 100)
        )
        self.assertAlmostEqual(longest - shortest, 8 * TICK_S)


class Text(unittest.TestCase):
    def test_prose_has_its_size_and_compresses_like_a_text(self) -> None:
        for size in 0, 1, 256, 3 << 20:
            self.assertEqual(len(prose(size).decode()), size)
        self.assertTrue(2 < (1 << 20) / len(zlib.compress(prose(1 << 20))) < 5)

    def test_a_reply_is_a_piece_of_the_text(self) -> None:
        for count in 1, 501:
            deltas = [message["delta"] for message in json.loads(tokens(count))]
            self.assertEqual(len(deltas), count)
            self.assertIn("".join(deltas), "".join(TOKENS))


def sample(us: float) -> Sample:
    return Sample("MiB", "", dict.fromkeys(TIMES, us))


class Width(unittest.TestCase):
    def test_a_bar_compares_the_medians_of_one_build_or_of_one_side(self) -> None:
        medians = {
            (WEIR, "case", "side"): median_of([sample(900), sample(100), sample(200)]),
            (WEIR, "case", "floor"): sample(100),
            (BASELINE, "case", "side"): sample(800),
            (BASELINE, "case", "floor"): sample(50),
        }
        bar = Bar("", "case", "side", "floor", WALL, 2)
        self.assertEqual([bar.value(medians, build) for build in (WEIR, BASELINE)], [2, 16])
        self.assertEqual(bar._replace(reference=BASELINE).value(medians, WEIR), 0.25)
        self.assertEqual(bar._replace(figure=RATE).value(medians, WEIR), 5242.88)
        self.assertIsNone(bar._replace(reference="absent").value(medians, WEIR))

    def test_a_time_misses_above_its_limit_and_a_rate_below(self) -> None:
        for figure, missed in (WALL, [False, False, True]), (RATE, [True, False, False]):
            bar = Bar("", "case", "side", "floor", figure, 2)
            self.assertEqual([bar.is_missed(value) for value in (1, 2, 3)], missed)

    def test_the_bars_select_whole_names(self) -> None:
        sides = ["ts-weir-append", "ts-floor-append", "ts-weir-small", "ts-weir-append-more"]
        self.assertEqual(list(filter(width_bars.selection()["calls"].search, sides)), sides[:2])


class Scripts(unittest.TestCase):
    def test_the_search_finds_the_last_step_under_the_limit(self) -> None:
        self.assertEqual(capacity(lambda streams, _: run(streams, streams // 10)), 450)
        self.assertEqual(capacity(lambda streams, _: run(streams, 50)), 0)
        self.assertEqual(capacity(lambda streams, _: run(streams, 49)), 3700)

    def test_a_lucky_run_or_a_lost_token_does_not_hold(self) -> None:
        self.assertEqual(capacity(lambda streams, again: run(streams, streams // (4 if again else 10))), 190)
        self.assertEqual(capacity(lambda streams, again: run(streams, lost=streams > 300 and again == 2)), 280)

    def test_one_stall_does_not_lower_the_result(self) -> None:
        self.assertEqual(capacity(lambda streams, again: run(streams, streams // 10 if again else 200)), 450)

    def test_multiples_are_those_of_the_last_side(self) -> None:
        self.assertEqual(with_multiples([1, 4]), ["1 (0.25)", "4"])
        self.assertEqual(with_multiples([1, 0]), ["1", "0"])

    def test_each_side_takes_each_position(self) -> None:
        self.assertEqual("".join(turns("abc", 3)), "abcbcacab")

    def test_ratios_stay_within_an_invocation_and_mark_overlaps(self) -> None:
        results = [
            result("cluster-etcd", "1", weir=[10, 20, 30], before=[7, 8, 9], etcd=[4, 5, 6]),
            result("cluster-ursula", "1", weir=[10, 20, 30], ursula=[1, 1, 1]),
            result("cluster-ursula", "2", weir=[50, 60, 90], ursula=[20, 30, 55]),
        ]
        text, _ = report.comparisons(report.merge(results))
        self.assertIn("| etcd | 5 (4 to 6) | 4.00 |", text)
        self.assertIn("| Ursula with fsync | 30 (20 to 55) | ~2.00 |", text)
        self.assertEqual(text.count("Ursula"), 1)
        self.assertNotIn("before", text)

    def test_the_runs_of_weir_alone_have_no_sides(self) -> None:
        restart = {"line": "restart", "more": {"runs": [0.9, 0.7]}}
        self.assertEqual(report.merge([restart]), [restart])

    def test_short_runs_and_other_settings_are_refused(self) -> None:
        full = result("sse", "1")
        report.check(full)
        for name, value in ("quick", True), ("runs", 2), ("seconds", 7), ("default_groups", False):
            with self.assertRaises(Failure):
                report.check(full | {"conditions": full["conditions"] | {name: value}})

    def test_an_interrupted_measurement_leaves_no_thread_that_holds_the_script(self) -> None:
        usage = Usage(Mock(pids=list))
        self.addCleanup(usage.done.set)
        with self.assertRaises(SystemExit), usage:
            self.assertTrue(usage.is_alive())
            sys.exit(1)
        self.assertFalse(usage.is_alive())

    def test_the_own_cgroup_is_found_in_both_versions(self) -> None:
        mounts = "1 0 0:1 / /v2 rw shared:9 - cgroup2 cgroup2 rw\n2 0 0:2 /pod /v1 rw - cgroup cgroup rw,memory\n"
        self.assertEqual(own_cgroup("4:memory:/pod/a\n0::/b\n", mounts), Path("/v1/a"))
        self.assertEqual(own_cgroup("0::/b\n", mounts), Path("/v2/b"))
        with self.assertRaises(Failure):
            own_cgroup("4:memory:/elsewhere\n", mounts)
