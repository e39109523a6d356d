"""What a node owes to systemd, and what root's commands owe to the service's user."""

import os
import socket
import subprocess

from commands import NODE_FLAGS, check_stream, node, run

USER = 64123


def check_start_report(command, data):
    """Only a node that has started reports so."""
    address = f"weir-{os.urandom(8).hex()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{address}")
        systemd.settimeout(60)
        run(*command, *NODE_FLAGS, "--data-dir=/dev/null/weir", code=11, NOTIFY_SOCKET=f"@{address}")
        systemd.sendto(b"nothing so far", f"\0{address}")
        assert systemd.recv(100) == b"nothing so far"
        with node(command, data, NOTIFY_SOCKET=f"@{address}") as (url, _):
            systemd.setblocking(False)
            assert systemd.recv(100) == b"READY=1\n"
            check_stream(url)


def check_priorities(weir, work):
    """Lines have a priority only if stderr is the stream that systemd has named."""
    command = [weir, "serve", *NODE_FLAGS, "--data-dir=/dev/null/weir", "--max-connections=4000000000"]
    journal = work / "journal"
    with journal.open("w") as stderr:
        stream = f"{journal.stat().st_dev}:{journal.stat().st_ino}"
        subprocess.run(command, stderr=stderr, env={"JOURNAL_STREAM": stream}, timeout=600, check=False)
    *_, warning, error = journal.read_text().splitlines()
    assert warning.startswith("<4>") and "max_connections" in warning, warning
    assert error.startswith("<3>error: the data directory"), error
    assert "\nerror: the data directory" in run(*command, code=11, JOURNAL_STREAM=stream)


def check_renewed_key(weir, certs):
    run(weir, "cert", "ca", "--dir", certs)
    run(weir, "cert", "node", "localhost", "--dir", certs)
    key = certs / "localhost.key"
    old = key.read_text()
    os.chown(key, USER, USER + 1)
    key.chmod(0o640)
    run(weir, "cert", "node", "localhost", "--dir", certs)
    assert key.read_text() != old
    assert (key.stat().st_uid, key.stat().st_gid, key.stat().st_mode & 0o777) == (USER, USER + 1, 0o640)


def check_restored_files(weir, work):
    original, restored = work / "original", work / "restored"
    for data in original, restored:
        data.mkdir()
        os.chown(data, USER, USER)
    with node([weir, "dev"], original) as (_, admin_url):
        run(weir, "cluster", "backup", work / "backup", "--admin-url", admin_url)
    assert "this node runs as root" in original.with_suffix(".log").read_text()
    assert not (original / ".gitignore").exists(), "the directory is the user's own"
    run(weir, "cluster", "restore", work / "backup", "--data-dir", restored)
    assert {(path.stat().st_uid, path.stat().st_gid) for path in restored.rglob("*")} == {(USER, USER)}


def check_denied_directory(weir, work):
    as_user = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
    error = run(*as_user, "./weir", "serve", *NODE_FLAGS, "--data-dir", work / "denied", cwd=weir.parent, code=11)
    assert f"runs as user {USER}" in error, error


def check(weir, work):
    check_priorities(weir, work)
    if os.geteuid() != 0:
        print("owners of files: SKIPPED: needs root")
        return
    check_renewed_key(weir, work / "certs")
    check_restored_files(weir, work)
    check_denied_directory(weir, work)
