"""What the command line offers: commands, flags, configuration, exit codes, and the fields that `--json` prints."""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

from weir_kit import Failure, Node, environment, run, wait_until

import offsets
from nodes import Request, send
from story import ROOT

ANYWHERE = "127.0.0.1:0"
# Nobody listens there.
NOWHERE = "http://127.0.0.1:1"


# An element of the interface, and a part of it: a command and its flag, a request and a header of its response.
Item = tuple[str, str]


def flags(weir: Path, command: tuple[str, ...] = ()) -> Iterator[Item]:
    """Every command, with its arguments, flags and variables, as `--help` tells them."""
    told = run(weir, [*command, "--help"])
    if told.returncode != 0:
        raise Failure(f"weir {' '.join(command)} --help: {told.stderr}")
    name = " ".join(("weir", *command))
    yield name, "there"
    part = ""
    for line in told.stdout.splitlines():
        if line and not line.startswith(" "):
            part = line
        elif part == "Commands:" and (found := re.match(r"  ([\w-]+)  ", line)):
            if found[1] != "help":
                yield from flags(weir, (*command, found[1]))
        elif part == "Arguments:" and (found := re.match(r"  ([<\[][A-Z_]+[>\]])", line)):
            yield name, found[1]
        elif found := re.match(r"\s+(?:(-\w), )?(--[a-z-]+)((?: <\w+>)?)", line):
            short = f"{found[1]} or " if found[1] else ""
            yield name, f"{short}{found[2]}{' VALUE' if found[3] else ''}"
        for variable in re.findall(r"(?:\[env: |by default (?=WEIR_))(\w+)", line):
            yield name, f"reads {variable}"


# Only these defaults belong to the interface: they determine locations, and what clients may do. Others may be tuned.
DEFAULTS = (
    "admin_listen",
    "auth",
    "cache_control",
    "cors_allow_origin",
    "data_dir",
    "listen",
    "log_format",
    "max_body_bytes",
    "peer_tls",
    "storage",
    "webhook_networks",
)
# Values for keys that are empty by default. The other such keys are addresses or paths.
VALUES = {
    "admin_hosts": "weir.example",
    "auth_anonymous": "read:public",
    "auth_jwks": "https://example.org/jwks.json",
    "auth_jwt_grants": "read:public",
    "cors_allow_origin": "https://example.org",
    "public_url": "https://example.org",
    "tier_url": "s3://bucket/a",
    "trusted_proxies": "10.0.0.7",
    "zone": "a",
}


def configuration(weir: Path) -> Iterator[Item]:
    """Every key with what sets it: a variable, a flag, a line of a file."""
    settings = json.loads(run(weir, ["config", "--json"]).stdout)
    defaults = {key: setting["value"] for key, setting in settings.items()}
    with tempfile.TemporaryDirectory() as home:
        file = Path(home) / "weir.toml"
        file.write_text(run(weir, ["config"]).stdout)
        from_file = json.loads(run(weir, ["config", "--json", "--config", str(file)]).stdout)
    for key, default in defaults.items():
        text = ",".join(default) if isinstance(default, list) else str(default)
        variable, flag = f"WEIR_{key.upper()}", f"--{key.replace('_', '-')}"
        # An empty value counts as unset, so this needs a value to show that the key is read.
        text = text or VALUES.get(key, "127.0.0.1:4000")
        by_variable = _setting(weir, key, [], {variable: text})
        by_flag = _setting(weir, key, [f"{flag}={text}"], {})
        if key in DEFAULTS:
            yield key, f"by default {json.dumps(default)}"
        yield key, by_variable
        yield key, by_flag
        if from_file[key]["value"] == default:
            yield key, "a line of a file"


def _setting(weir: Path, key: str, arguments: Sequence[str], variables: dict[str, str]) -> str:
    """Where the program says that a value comes from."""
    done = subprocess.run(
        [weir, "config", "--json", *arguments],
        capture_output=True,
        text=True,
        env=environment() | variables,
        check=False,
    )
    # It also prints a key that needs another one, before it fails for the lack of that.
    return str(json.loads(done.stdout)[key]["source"]) if done.stdout else f"refused: {done.stderr}"


# These are null only while the machine is quick enough.
HEALTH_FIELDS = (".node_health[].cause", ".node_health[].detail")


def fields(value: Any, path: str = "") -> Iterator[str]:
    """Every field of a JSON value, with its type. The elements of an array are merged into one."""
    match value:
        case dict():
            if path:
                yield f"{path} object"
            for key, inner in value.items():
                yield from fields(inner, f"{path}.{key}")
        case list():
            yield f"{path} array"
            for inner in value:
                yield from fields(inner, f"{path}[]")
        case str() | None if path in HEALTH_FIELDS:
            yield f"{path} string or null"
        case bool():
            yield f"{path} boolean"
        case int() | float():
            yield f"{path} number"
        case str():
            yield f"{path} string"
        case _:
            yield f"{path} null"


# The order matters: each command needs the effects of earlier ones.
STREAM_COMMANDS = (
    ("create", "a", "--content-type", "text/plain", "--data", "one\n", "--ttl", "1h"),
    ("append", "a", "two\n"),
    ("append", "a", "three\n", "--close"),
    ("create", "b", "--content-type", "application/json"),
    ("fork", "a", "c"),
    ("close", "b"),
    ("delete", "c"),
    ("fork", "a", "d"),
    ("list",),
)


def printed_of_streams(node: Node) -> Iterator[Item]:
    """What `weir stream ... --json` prints."""
    return _printed(node, "stream", STREAM_COMMANDS)


SUBSCRIPTION_COMMANDS = (
    ("create", "s", "--pattern", "news/*", "--stream", "a", "--wake-stream", "wakes", "--description", "of a test"),
    ("claim", "s", "--worker", "me"),
    ("show", "s"),
    ("list",),
    ("delete", "s"),
)


def printed_of_subscriptions(node: Node) -> Iterator[Item]:
    """What `weir subscription ... --json` prints."""
    wakes = Request("GET", "/v1/stream/wakes?offset=-1")
    create, *others = SUBSCRIPTION_COMMANDS
    send(node.client, Request("PUT", wakes.target, {"Content-Type": "application/json"}))
    yield from _printed(node, "subscription", [create])
    send(node.client, Request("PUT", "/v1/stream/news/1", {"Content-Type": "text/plain"}, b"news"))
    # Otherwise the claim may come first, and the metrics lack the announcement.
    wait_until(lambda: b'"wake"' in send(node.client, wakes).body, "the wake to be announced")
    yield from _printed(node, "subscription", others)


def _printed(node: Node, kind: str, commands: Sequence[tuple[str, ...]]) -> Iterator[Item]:
    for command in commands:
        done = run(node.program, [kind, *command, "--json", "--url", f"http://{node.client}"])
        if done.returncode != 0:
            raise Failure(f"weir {kind} {' '.join(command)}: {done.stderr}")
        for line in done.stdout.splitlines():
            for field in fields(json.loads(line)):
                yield f"weir {kind} {command[0]} --json", field


LIVE = ("--duration", "1s", "--warm-up", "0s", "--connections", "4", "--rate", "50")
LOADS = (
    ("append", "--count", "10"),
    ("create", "--count", "10"),
    ("catch-up", "--count", "10", "--streams", "1", "--stream-bytes", "1000"),
    ("long-poll", *LIVE),
    ("sse", *LIVE),
)


def printed_of_load(node: Node) -> Iterator[Item]:
    """What `weir bench ... --json` prints."""
    for load in LOADS:
        done = run(node.program, ["bench", *load, "--json", "--url", f"http://{node.client}"])
        if done.returncode != 0:
            raise Failure(f"weir bench {' '.join(load)}: {done.stderr}")
        for field in fields(json.loads(done.stdout)):
            yield f"weir bench {load[0]} --json", field


def printed_of_cluster(node: Node, commands: Sequence[tuple[str, ...]]) -> Iterator[Item]:
    """What `weir cluster ... --json` prints."""
    return _printed_to_operators(node, [("cluster", *command) for command in commands])


def printed_of_backup(node: Node) -> Iterator[Item]:
    """What `weir cluster backup` and `weir cluster restore` print with `--json`."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        copy, new = f"{home}/copy", f"{home}/new"
        yield from _printed_to_operators(node, [("cluster", "backup", copy)])
        yield from _printed_to_operators(node, [("cluster", "restore", copy, "--data-dir", new)])


def _offset(node: Node, name: str, position: int) -> str:
    """With the tag that the stream returns."""
    tag, _ = offsets.tail(node.client, ROOT + name).split("_")
    return f"{tag}_{position:016}"


def printed_of_retention(node: Node) -> Iterator[Item]:
    """What the commands for trims, policies, usage and the cold tier print with `--json`. The node has the stream `kept/a`."""
    yield from _printed(
        node, "stream", [("trim", "kept/a", "--before", _offset(node, "kept/a", 6)), ("info", "kept/a")]
    )
    limits = ("--retain-age", "1h", "--retain-bytes", "1MB", "--max-bytes", "1MB", "--max-streams", "9", "--yes")
    policies = [("policy", "set", "other", *limits), ("policy", "delete", "other", "--yes"), ("policy", "list")]
    yield from _printed_to_operators(node, [*policies, ("usage", "kept"), ("cluster", "tier")])
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        yield from _printed_to_operators(node, [("cluster", "backup", home), ("cluster", "verify", home)])


def printed_of_version_6(node: Node) -> Iterator[Item]:
    """What the commands for splits, erasure, scrubs, the tier's repair and series of backups print with `--json`."""
    waiting = [("cluster", "split", "--to", "4", "--wait"), ("cluster", "erase", "--wait"), ("cluster", "scrub")]
    yield from _printed_to_operators(node, [*waiting, ("cluster", "split"), ("cluster", "tier", "lost")])
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        series = [("cluster", "backup", home, "--keep", "1"), ("cluster", "backups", home), ("cluster", "verify", home)]
        yield from _printed_to_operators(node, series)


def printed_of_version_7(node: Node) -> Iterator[Item]:
    """What the commands for points, limits and recoveries print with `--json`. The node has `reply` and the token `a`."""
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        points = [("cluster", "backup", home, "--point"), ("cluster", "backups", home), ("cluster", "verify", home)]
        restore = ("cluster", "restore-streams", home, "reply", "--dry-run")
        yield from _printed_to_operators(node, [*points, restore])
    limit = ("token", "limit", "a", "--max-requests", "5")
    yield from _printed_to_operators(node, [limit, ("cluster", "auth", "required"), ("cluster", "recover", "--yes")])


def printed_of_version_8(node: Node) -> Iterator[Item]:
    """What the commands for cordons, undone deletes and survivors print with `--json`. The cluster has `whole`, and node 3."""
    # On a busy machine, the other nodes may take over later than the command waits.
    cordon = [("cluster", "cordon", "3")]
    yield from wait_until(lambda: list(_printed_to_operators(node, cordon)), "a cordon", tolerate=(Failure,))
    yield from _printed_to_operators(node, [("cluster", "uncordon", "3")])
    with tempfile.TemporaryDirectory(prefix="weir-") as home:
        series = f"{home}/series"
        node.require("cluster", "backup", series, "--point")
        since = datetime.now(UTC).isoformat()
        delete = Request("DELETE", "/v1/stream/whole")
        # The group may still be changing its leader.
        wait_until(lambda: send(node.client, delete).status in (204, 404), "the stream to be deleted")
        yield from _printed_to_operators(
            node, [("cluster", "restore-streams", series, "whole", "--deleted-since", since)]
        )
        survivors = f"{home}/survivors"
        yield from _printed_to_operators(node, [("cluster", "backup", survivors, "--survivors")])
        yield from _printed_to_operators(node, [("cluster", "backups", survivors)])


def printed_of_tokens(node: Node) -> Iterator[Item]:
    """What `weir token ... --json` prints. The node must have logins."""
    create = ("token", "create", "a", "--allow", "read:a,append:b", "--expires-in", "1h")
    yield from _printed_to_operators(node, [create, ("token", "list"), ("token", "revoke", "a")])


def _printed_to_operators(node: Node, commands: Sequence[tuple[str, ...]]) -> Iterator[Item]:
    for command in commands:
        done = node.operate(*command, "--json")
        if done.returncode != 0:
            raise Failure(f"weir {' '.join(command)}: {done.stderr}")
        # Names, numbers and paths belong to this run.
        words = [*command[:2], *(word for word in command[2:] if word.startswith("--") or word == "lost")]
        for field in fields(json.loads(done.stdout)):
            yield f"weir {' '.join(words)} --json", field


class _Unavailable(BaseHTTPRequestHandler):
    """A server that can do nothing now."""

    def do_HEAD(self) -> None:
        self.send_error(503)

    def log_message(self, format: str, *args: Any) -> None:
        del format, args


def exit_codes(node: Node, data_dir: Path) -> Iterator[Item]:
    """Exit codes, each with something that leads to it. `node` runs on `data_dir`, and has the closed stream `b`."""
    here = ("--url", f"http://{node.client}")
    server = HTTPServer(("127.0.0.1", 0), _Unavailable)
    Thread(target=server.serve_forever, daemon=True).start()
    unavailable = ("--url", f"http://127.0.0.1:{server.server_port}")
    others = ("--admin-listen", ANYWHERE, "--peer-listen", ANYWHERE)
    listen = ("--listen", ANYWHERE, *others)
    with tempfile.TemporaryDirectory() as home:
        damaged = Path(home) / "damaged"
        damaged.mkdir()
        (damaged / "identity.json").write_text("none")
        fresh = ("--data-dir", str(Path(home) / "fresh"))
        cases: tuple[tuple[str, tuple[str, ...]], ...] = (
            ("a stream is read", ("stream", "read", "a", *here)),
            ("input that is not of the stream's type", ("stream", "append", "b", "{", *here)),
            ("an unknown flag", ("serve", "--nonsense")),
            ("a value that a key cannot have", ("config", "--listen", "nowhere")),
            ("nobody listens", ("stream", "read", "a", "--url", NOWHERE)),
            ("no such stream", ("stream", "read", "never-there", *here)),
            ("an append to a closed stream", ("stream", "append", "b", "1", *here)),
            ("a read beyond the tail", ("stream", "read", "a", "--offset", _offset(node, "a", 99), *here)),
            ("a server that answers 503", ("stream", "append", "a", "x", "--retry-for", "0s", *unavailable)),
            ("a port in use", ("serve", *others, "--listen", node.client, *fresh)),
            ("a data directory in use", ("serve", *listen, "--data-dir", str(data_dir))),
            ("a damaged data directory", ("serve", *listen, "--data-dir", str(damaged))),
        )
        for what, arguments in cases:
            yield f"exit code {run(node.program, arguments).returncode}", what
    server.shutdown()
    server.server_close()
