"""Tests what decides the figures of workers.py, without servers."""

import math
import sys
import unittest
from collections import Counter
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

from worker_jobs import Moment, check_order, delays, http_requests
from workers import missed_bars


class WorkersTest(unittest.TestCase):
    def test_the_order_is_that_of_the_clock_across_processes(self) -> None:
        check_order([Moment(7, 1, 2.0), Moment(8, 0, 3.0), Moment(7, 0, 1.0)])
        for numbers in [1, 0], [0, 0], [0, 2]:
            with self.assertRaises(Failure):
                check_order([Moment(7, number, at) for at, number in enumerate(numbers)])

    def test_a_delay_ends_at_the_first_call_or_never(self) -> None:
        sent = [Moment(7, 1, 1.0), Moment(8, 1, 1.0)]
        self.assertEqual(delays(sent, [Moment(7, 1, 1.5), Moment(7, 1, 4.0)]), [0.5, math.inf])

    def test_a_bulk_request_counts_once(self) -> None:
        self.assertEqual(http_requests(Counter({"bulk": 2, "read": 500, "other": 3})), 5)
        self.assertEqual(http_requests(Counter({"list": 1, "read": 500})), 501)

    def test_bars_apply_only_to_workers_and_to_measured_lines(self) -> None:
        medians = {
            "node": {"rebuild_s": 2.0, "requests": 300},
            "python": {"rebuild_s": 2.1, "requests": 300},
            "reads": {"rebuild_s": 16.0, "requests": 20_020},
        }
        self.assertEqual(missed_bars(medians, ["rebuild"]), ["rebuild python: an eighth of the time of the reads"])

    def test_events_that_are_never_handled_miss_the_bar(self) -> None:
        self.assertTrue(missed_bars({"node": {"alone_p99": math.inf, "beside_p99": math.inf}}, ["delay"]))
