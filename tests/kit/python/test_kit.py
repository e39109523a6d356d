"""Tests that the kit fails when it must, without servers: `python3 -B -m unittest discover tests/kit/python`."""

import tempfile
import unittest
from pathlib import Path

from weir_kit import Failure, Node, Process, free_addresses, running, wait_until


class Waiting(unittest.TestCase):
    def test_the_first_true_result_is_returned(self) -> None:
        results = iter([0, 0, 7, 8])
        self.assertEqual(wait_until(lambda: next(results)), 7)

    def test_a_timeout_names_the_condition_and_the_last_error(self) -> None:
        with self.assertRaisesRegex(Failure, "waiting for a number") as caught:
            wait_until(lambda: int("none"), "a number", timeout_s=0, tolerate=(ValueError,))
        self.assertIsInstance(caught.exception.__cause__, ValueError)

    def test_other_errors_end_the_wait(self) -> None:
        with self.assertRaises(ValueError):
            wait_until(lambda: int("none"), tolerate=(OSError,))


class Processes(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_only_a_process_that_has_ended_starts_again(self) -> None:
        process = Process(["sleep", 600], self.home / "log").start()
        self.addCleanup(process.kill)
        self.assertRaisesRegex(Failure, "already running", process.start)
        self.assertRaisesRegex(Failure, "after SIGTERM", process.stop)
        self.assertFalse(process.start().is_over())

    def test_a_failed_start_shows_the_log_and_leaves_no_node(self) -> None:
        broken = Node(Path("sh"), ["-c", "echo no disk >&2; exit 3"], self.home / "broken")
        other = Node(Path("sh"), ["-c", "exec sleep 600"], self.home / "other")
        with self.assertRaisesRegex(Failure, "ended with 3: no disk"), running([broken, other]):
            pass
        self.assertTrue(other.is_over())

    def test_clusters_share_no_port(self) -> None:
        addresses = free_addresses(3) + free_addresses(3)
        self.assertEqual(len({port for each in addresses for port in (each.peer, each.client, each.admin)}), 18)
