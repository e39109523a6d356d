"""Tests the models of disks and links. Times are checked only from below, which a busy machine cannot break."""

import errno
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from weir_kit import TIMEOUT_S, UNLIMITED, Disk, Failure, Links, Process, Speed, free_base_port, wait_until
from weir_kit.ports import HOST

MIB = 1 << 20
# What an idle disk may do at once, in seconds of its limits.
BURST_S = 0.05


@contextmanager
def taking_at_least(seconds: float) -> Iterator[None]:
    began = time.monotonic()
    yield
    taken = time.monotonic() - began
    if taken < seconds:
        raise AssertionError(f"it took {taken} s instead of {seconds} s")


def write_synced(path: Path, data: bytes, times: int = 1) -> None:
    with path.open("wb", buffering=0) as file:
        for _ in range(times):
            file.write(data)
            os.fdatasync(file)


def loop_device_of(path: Path) -> tuple[Path, str]:
    """The device's file that numbers its uses, and the number of this use. Another test may take it next."""
    device = path.stat().st_dev
    file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/diskseq")
    return file, file.read_text()


@unittest.skipUnless(os.geteuid() == 0, "mounting needs root")
class Disks(unittest.TestCase):
    def setUp(self) -> None:
        self.path = Path(self.enterContext(tempfile.TemporaryDirectory()), "disk")
        self.file = self.path / "file"

    def assert_gone(self, device: tuple[Path, str]) -> None:
        file, use = device
        wait_until(lambda: file.read_text() != use, "the loop device to be freed")
        self.assertFalse(self.path.is_mount())
        self.assertEqual(list(self.path.iterdir()), [])

    def test_data_comes_from_the_disk_once_the_caches_are_dropped(self) -> None:
        data = os.urandom(4 * MIB)
        for file_system in "ext4", "xfs":
            with self.subTest(file_system), Disk(self.path, capacity_bytes=320 * MIB, file_system=file_system) as disk:
                self.assertIn(f" {self.path} {file_system} ", Path("/proc/mounts").read_text())
                before = disk.counts()
                self.file.write_bytes(data)
                disk.drop_caches()
                self.assertEqual(self.file.read_bytes(), data)
                counts = disk.counts().since(before)
                self.assertGreaterEqual(min(counts.read_bytes, counts.written_bytes), len(data))
                self.assertGreaterEqual(min(counts.reads, counts.writes), len(data) // (256 << 10))

    def test_each_limit_holds(self) -> None:
        with Disk(self.path, Speed(latency_us=20_000), 64 * MIB) as disk:
            with taking_at_least(5 * 0.02):
                write_synced(self.file, b"x", times=5)
            disk.limit(Speed(operations_per_s=200))
            with taking_at_least(20 / 200 - BURST_S):
                write_synced(self.file, b"x", times=20)
            disk.limit(Speed(bytes_per_s=10 * MIB))
            with taking_at_least(2 / 10 - BURST_S):
                write_synced(self.file, bytes(2 * MIB))

    def test_the_disk_gets_full(self) -> None:
        with Disk(self.path, UNLIMITED, 16 * MIB), self.assertRaises(OSError) as caught:
            self.file.write_bytes(bytes(16 * MIB))
        self.assertEqual(caught.exception.errno, errno.ENOSPC)

    def test_a_failed_start_leaves_nothing(self) -> None:
        self.assertRaisesRegex(Failure, "mkfs.xfs has failed", Disk, self.path, UNLIMITED, MIB, "xfs")
        self.assertRaisesRegex(Failure, "no valid command", Disk, self.path, Speed(latency_us=-1), 16 * MIB)
        self.assertEqual(list(self.path.iterdir()), [])

    def test_a_disk_in_use_is_taken_away(self) -> None:
        with Disk(self.path, UNLIMITED, 16 * MIB) as disk, self.file.open("wb", buffering=0) as file:
            device = loop_device_of(self.path)
            disk.close()
            with self.assertRaises(OSError):
                file.write(b"x")
                os.fsync(file)
        self.assert_gone(device)

    def test_a_killed_test_leaves_nothing(self) -> None:
        script = "import pathlib, sys, weir_kit; disk = weir_kit.Disk(pathlib.Path(sys.argv[1])); print(); input()"
        command = [sys.executable, "-B", "-u", "-c", script, str(self.path)]
        with subprocess.Popen(
            command, cwd=Path(__file__).parent, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0
        ) as test:
            assert test.stdout
            self.assertEqual(test.stdout.readline(), b"\n")
            device = loop_device_of(self.path)
            os.killpg(test.pid, signal.SIGKILL)
        self.assert_gone(device)


def receive_all(connection: socket.socket) -> bytes:
    with connection.makefile("rb") as file:
        return file.read()


class Network(unittest.TestCase):
    ROUND_TRIP_S = 0.02

    def setUp(self) -> None:
        first = free_base_port(range(3))
        self.ports = [first, first + 1, first + 2]
        self.listeners = [self.enterContext(socket.create_server((HOST, port))) for port in self.ports]
        for listener in self.listeners:
            listener.settimeout(TIMEOUT_S)
        self.links = self.enterContext(Links(self.ports, round(self.ROUND_TRIP_S * 1e6)))

    def call(self, caller: int, target: int) -> socket.socket:
        return self.enterContext(socket.create_connection((HOST, self.links.port(caller, target)), TIMEOUT_S))

    def accept(self, target: int) -> socket.socket:
        connection = self.enterContext(self.listeners[target].accept()[0])
        connection.settimeout(TIMEOUT_S)
        return connection

    def connect(self, caller: int, target: int) -> tuple[socket.socket, socket.socket]:
        return self.call(caller, target), self.accept(target)

    def exchange(self, near: socket.socket, far: socket.socket) -> None:
        near.sendall(b"?")
        self.assertEqual(far.recv(1), b"?")
        far.sendall(b"ok")
        self.assertEqual(near.recv(2), b"ok")

    def copy(self, data: bytes, near: socket.socket, far: socket.socket) -> None:
        with ThreadPoolExecutor() as pool:
            received = pool.submit(receive_all, far)
            near.sendall(data)
            near.shutdown(socket.SHUT_WR)
            self.assertTrue(received.result() == data)

    def test_both_directions_are_delayed_and_counted(self) -> None:
        ends = self.connect(0, 1)
        with taking_at_least(self.ROUND_TRIP_S):
            self.exchange(*ends)
        self.assertEqual([self.links.received_bytes(node) for node in range(3)], [2, 1, 0])

    def test_a_copy_larger_than_the_window_arrives_whole(self) -> None:
        self.copy(os.urandom(20 * MIB), *self.connect(0, 1))
        self.assertEqual(self.links.received_bytes(1), 20 * MIB)

    def test_a_nodes_connections_share_its_bandwidth(self) -> None:
        self.links.limit(2, 10 * MIB)
        connections = [self.connect(0, 2), self.connect(1, 2)]
        with taking_at_least(2 / 10), ThreadPoolExecutor() as pool:
            list(pool.map(lambda ends: self.copy(bytes(MIB), *ends), connections))

    def test_a_receiver_that_does_not_read_holds_up_only_its_sender(self) -> None:
        stuck, _ = self.connect(0, 1)
        stuck.settimeout(0.3)
        self.assertRaises(TimeoutError, stuck.sendall, bytes(64 * MIB))
        self.exchange(*self.connect(0, 1))

    def test_a_cut_link_delivers_once_it_is_mended(self) -> None:
        near, far = self.connect(0, 1)
        self.links.cut(0, 1)
        near.sendall(b"held")
        # This takes longer than the held bytes would.
        self.exchange(*self.connect(1, 0))
        self.assertEqual(self.links.received_bytes(1), len(b"ok"))
        self.links.mend(0, 1)
        self.assertEqual(far.recv(4), b"held")

    def test_a_reset_ends_only_the_open_connections_of_its_link(self) -> None:
        broken = self.connect(0, 1)
        other = self.connect(2, 1)
        self.links.reset(0, 1)
        self.assertEqual([end.recv(1) for end in broken], [b"", b""])
        self.exchange(*other)
        self.exchange(*self.connect(0, 1))

    def test_a_call_to_a_node_that_is_down_ends(self) -> None:
        self.listeners[1].close()
        self.assertEqual(self.call(0, 1).recv(1), b"")

    def test_an_attached_process_uses_its_links(self) -> None:
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        script = f"import socket; socket.create_connection(('{HOST}', {self.ports[1]})).recv(1)"
        process = Process([sys.executable, "-c", script], home / "log")
        self.links.attach(2, process)
        self.addCleanup(process.start().kill)
        self.accept(1).sendall(b"x")
        self.assertEqual(process.child.wait(TIMEOUT_S), 0)
        self.assertEqual(self.links.received_bytes(2), 1)

    def test_an_unknown_node_is_refused(self) -> None:
        self.assertRaisesRegex(Failure, "no valid command", self.links.cut, 0, 3)
