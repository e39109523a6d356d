"""Runs a proxy with the manual's configuration in front of three nodes. Usage: main.py WEIR DIRECTORY PROXY"""

import contextlib
import os
import re
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Addresses, Process, announce_fault, cluster_of, free_base_port, running, wait_until

from load import CLIENT_ADDRESS, Load, request, succeeds

# An address that is not this machine's loopback. It exists only in the test's own network namespace.
STRANGER = "192.0.2.2"


def enter_namespace() -> bool:
    """Starts this script again in a network namespace, if this user may create one."""
    if os.environ.get("PROXIES_NAMESPACE"):
        subprocess.run(
            ["ip", "-batch", "-"], input=f"link set lo up\naddr add {STRANGER}/32 dev lo\n".encode(), check=True
        )
        return True
    unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    with contextlib.suppress(OSError, subprocess.CalledProcessError):
        subprocess.run([*unshare, "true"], check=True, capture_output=True)
        variables = {"PROXIES_NAMESPACE": "1", "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
        os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], os.environ | variables)
    return False


HAS_NAMESPACE = enter_namespace()
WEIR, HOME, PROXY = map(Path, sys.argv[1:])
MANUAL = Path(__file__).parents[2] / "src/docs/proxy.md"
BASE_PORT = free_base_port(range(-1, 31))
ADDRESSES = [Addresses.dev(BASE_PORT, index) for index in range(3)]
NODE_PORTS = [each.client for each in ADDRESSES]
PROXY_PORT = BASE_PORT + 30
CHECKS_HEALTH = PROXY.name == "haproxy"
# Behind HAProxy nobody times out, so only the health check can free the clients of a frozen node.
CLIENT_TIMEOUT_S = None if CHECKS_HEALTH else 3
STREAMS = 4
# A preflight needs no majority.
PREFLIGHT = ("OPTIONS", "/v1/stream/any")
SIGNATURE = "AVivbNZwLUlrkiCFIzpNEHxnVu7rONfVDtPhRkdcVDs"

thread_errors = []
threading.excepthook = thread_errors.append


def eventually(is_so, what):
    wait_until(lambda: thread_errors or is_so(), what, poll_s=0.1)
    if thread_errors:
        raise thread_errors[0].exc_value


def from_manual(language):
    """The first block in this language, with the test's ports."""
    text = re.search(f"```{language}\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    text = re.sub(r"\b44\d\d\b", lambda port: str(int(port[0]) - 4437 + BASE_PORT), text)
    return re.sub(r":?\b8080\b", f"127.0.0.1:{PROXY_PORT}", text)


def configure_nodes():
    file = HOME / "weir.toml"
    file.write_text(from_manual("toml"))
    # Live reads outlast the test, so a proxy that buffers them delivers nothing.
    flags = ["--config", file, "--groups=3", "--access-log=on", "--sse-max-duration=1h"]
    return cluster_of(WEIR, HOME, ADDRESSES, flags)


def start_proxy():
    file = HOME / "proxy.conf"
    text = from_manual(PROXY.name)
    if CHECKS_HEALTH:
        file.write_text(
            "global\n maxconn 200\n log stderr local0\n" + re.sub(r"(timeout (client|server)) \w+", r"\1 1h", text)
        )
        return Process([PROXY, "-db", "-f", file], HOME / "proxy.log").start()
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    # The recipe must override the logs of a distribution's configuration.
    block = "access_log proxy-inherited.log;" + paths + text.replace("/var/log/nginx/", "proxy-")
    file.write_text(f"user root; daemon off; master_process off; pid pid; events {{}} http {{ {block} }}")
    return Process([PROXY, "-p", HOME, "-c", file, "-e", "stderr"], HOME / "proxy.log").start()


def connections_to_nodes():
    """The local address of each."""
    targets = " or ".join(f"dst 127.0.0.1:{port}" for port in NODE_PORTS)
    lines = subprocess.check_output(["ss", "-Htn", "state", "established", targets], text=True).splitlines()
    return {line.split()[2] for line in lines}


def reuses_connections():
    """Whether a round of requests to all nodes leaves the same connections open as there were before."""
    before = connections_to_nodes()
    is_served = all(succeeds(PROXY_PORT, *PREFLIGHT) for _ in range(2 * len(NODE_PORTS)))
    return is_served and len(before) >= len(NODE_PORTS) and connections_to_nodes() == before


def find_in_logs(nodes, request_id):
    """The node that has served a request, and the client's address in its access log."""

    def matches():
        pattern = rf'request_id="?{request_id}\b.* client="?([\d.]+)'
        return [(node, client) for node in nodes for client in re.findall(pattern, node.log.read_text())]

    eventually(matches, f"{request_id} in an access log")
    return matches()[0]


def check_addresses(nodes):
    claimed = "127.0.0.9"

    def logged(request_id, port, target, source):
        headers = {"X-Request-Id": request_id, "X-Forwarded-For": claimed}
        eventually(lambda: succeeds(port, *target, headers=headers, source=source), request_id)
        return find_in_logs(nodes, request_id)[1]

    assert logged("proxied", PROXY_PORT, PREFLIGHT, CLIENT_ADDRESS) == CLIENT_ADDRESS
    for port, target in (BASE_PORT, PREFLIGHT), (BASE_PORT + 2, ("GET", "/v1/whoami")):
        assert logged(f"trusted-{port}", port, target, "127.0.0.1") == claimed
        assert logged(f"untrusted-{port}", port, target, CLIENT_ADDRESS) == CLIENT_ADDRESS


def check_strangers() -> None:
    """The nodes have no authentication, and the proxy connects to them from loopback."""
    if not HAS_NAMESPACE:
        print("a proxy's remote clients: SKIPPED: needs root or user namespaces")
        return
    for headers in {}, {"X-Forwarded-For": "127.0.0.1"}, {"Connection": "X-Forwarded-For"}:
        for method in "GET", "PUT":
            with request(PROXY_PORT, method, "/v1/stream/any", headers=headers, source=STRANGER) as response:
                assert response.status == 403 and b"not-local" in response.read(), (method, headers, response.status)


def check_links_are_not_logged(name: str) -> None:
    """A page that was opened by a signed link also sends it as the referrer."""

    def logs() -> str:
        return "".join(file.read_text() for file in HOME.glob("proxy*.log*"))

    path = f"/v1/stream/{name}"
    link = f"{path}?link=web_1800000000_{SIGNATURE}"
    for _ in NODE_PORTS:
        with request(PROXY_PORT, "GET", link, headers={"Referer": f"http://localhost{link}"}) as response:
            response.read()
    eventually(lambda: path in logs(), f"{path} in the proxy's log")
    assert SIGNATURE not in logs(), logs()


def wait_for_messages(loads, count, when):
    goals = {load: len(load.written) + count for load in loads}
    eventually(lambda: all(len(load.received) >= goal for load, goal in goals.items()), f"new messages {when}")


def check_frozen_node(nodes):
    loads = [Load(PROXY_PORT, f"stream{number}", CLIENT_TIMEOUT_S) for number in range(STREAMS)]
    eventually(lambda: all(succeeds(PROXY_PORT, "PUT", load.path) for load in loads), "the streams")
    for load in loads:
        load.start()
    wait_for_messages(loads, 10, "before the freeze")
    frozen, _ = find_in_logs(nodes, loads[0].read_id)
    frozen.freeze()
    wait_for_messages(loads, 20 if CHECKS_HEALTH else 4, "while a node is frozen")
    frozen.thaw()
    wait_for_messages(loads, 10, "after the freeze")
    for load in loads:
        load.is_stopping = True
    eventually(lambda: all(load.has_read_all for load in loads), "the ends of the streams")
    for load in loads:
        assert load.received == load.written, (load.received, load.written)


def check_lost_majority(nodes, proxy):
    def is_none_ready():
        states = dict(re.findall(r"Server ready/(\w+) is (UP|DOWN)", proxy.log.read_text()))
        return list(states.values()) == ["DOWN"] * len(nodes)

    for node in nodes[1:]:
        node.kill()
    eventually(lambda: is_none_ready() and succeeds(PROXY_PORT, *PREFLIGHT), "a response of a node that is not ready")


def check_writes_are_sent_once(nodes):
    """One node refuses connections, and the others die after they have received a request."""
    received = []

    class Dying(BaseHTTPRequestHandler):
        def do_DELETE(self):
            received.append(self.path)

    for node in nodes:
        node.kill()
    for port in NODE_PORTS[1:]:
        threading.Thread(target=HTTPServer(("127.0.0.1", port), Dying).serve_forever, daemon=True).start()
    eventually(lambda: not connections_to_nodes(), "the end of the old connections")
    # After this round trip, the proxy has seen them end too.
    succeeds(PROXY_PORT, "DELETE", "/v1/stream/first")
    received.clear()
    paths = [f"/v1/stream/deleted{number}" for number in range(6)]
    assert not any(succeeds(PROXY_PORT, "DELETE", path) for path in paths)
    assert received == paths, received


def main():
    nodes = configure_nodes()
    with running(nodes, forward_logs=True), contextlib.ExitStack() as stack:
        proxy = start_proxy()
        stack.callback(lambda: sys.stderr.write(proxy.log.read_text()))
        stack.callback(proxy.kill)
        eventually(lambda: proxy.must_live() or reuses_connections(), "the proxy to reuse its connections")
        check_addresses(nodes)
        check_strangers()
        check_links_are_not_logged("linked")
        announce_fault()
        check_frozen_node(nodes)
        if CHECKS_HEALTH:
            check_lost_majority(nodes, proxy)
        else:
            check_writes_are_sent_once(nodes)
        # With an error of its own, nginx logs the whole request.
        for node in nodes:
            node.kill()
        check_links_are_not_logged("failed")


main()
