"""What the chart does about the objects that it finds in Kubernetes.

`helm template` looks nothing up, so a copy of the chart takes these objects from its values.
"""

import base64
import re
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import helm
import kubectl
from helm import OPEN
from world import World, secret_of

LOOKUP = re.compile(r'lookup "\S+" ("\w+") \$?\.Release\.Namespace ')
DEFAULT = {"auth": {}}
ACCEPTED, GENERATED = "accepted, and no token generated", "accepted, and a token generated"


def broken(chart: Path, worlds: dict[str, World]) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as directory:
        copy = shutil.copytree(chart, Path(directory) / "weir")
        for file in (copy / "templates").iterdir():
            file.write_text(LOOKUP.sub(r"index $.Values.global.live \1 ", file.read_text()))
        for live, values, expected in [*token_cases(worlds), *peer_cases(worlds), *readiness_cases(worlds)]:
            if expected not in (actual := outcome(copy, live, values)):
                yield f"{values} on {describe(live)}: {actual!r} instead of {expected!r}"
        minority = found(worlds["chart-cluster"], readyReplicas=1)
        if (actual := outcome(copy, minority, {}, "1.36.0")) != ACCEPTED:
            yield f"Kubernetes 1.36 restarts one pod at a time, but: {actual}"
        yield from weak_tokens(copy)


def token_cases(worlds: dict[str, World]) -> list[tuple[dict, dict, str]]:
    closed, opened = worlds["chart-cluster"], worlds["chart-open"]
    token, other = {"weir-logins": "a"}, {"auth": {"secretName": "other"}}
    return [
        (found(), DEFAULT, GENERATED),
        (found(claim="data-weir-two-0"), DEFAULT, GENERATED),
        (found(), other, ACCEPTED),
        (found(), OPEN, ACCEPTED),
        (found(closed, token), DEFAULT, ACCEPTED),
        # After `helm uninstall`.
        (found(tokens=token, claim="data-weir-0"), DEFAULT, ACCEPTED),
        (found(claim="data-weir-0"), DEFAULT, "has pods or volumes, but no Secret weir-logins"),
        (found(closed), DEFAULT, "has pods or volumes, but no Secret weir-logins"),
        (found(opened), DEFAULT, "runs without authentication"),
        (found(opened, token), DEFAULT, "runs without authentication"),
        (found(opened), OPEN, ACCEPTED),
        (found(opened), other, ACCEPTED),
        (found(closed, token | {"other": "a\n"}), other, ACCEPTED),
        (found(closed, token | {"other": "b"}), other, "have different tokens"),
        (found(closed, {"other": "b"}, readyReplicas=0), other, ACCEPTED),
    ]


def peer_cases(worlds: dict[str, World]) -> list[tuple[dict, dict, str]]:
    def peers(step: str) -> dict:
        return {"tls": {"enabled": True, "peers": step}}

    by_token, by_certificates = found(worlds["chart-cluster"]), found(worlds["chart-tls"])
    return [
        (by_token, peers(""), ACCEPTED),
        (by_token, peers("accept"), ACCEPTED),
        (by_token, peers("require"), 'cannot go from "" to "require"'),
        (by_certificates, peers("require"), ACCEPTED),
        (by_certificates, peers("accept"), ACCEPTED),
        (by_certificates, peers(""), 'cannot go from "require" to ""'),
    ]


def readiness_cases(worlds: dict[str, World]) -> list[tuple[dict, dict, str]]:
    world = worlds["chart-cluster"]
    return [
        (found(world, readyReplicas=2), {}, ACCEPTED),
        (found(world, readyReplicas=1), {}, "only 1 of 3 pods are ready"),
        (found(world, readyReplicas=1), {"allowUnreadyPods": True}, ACCEPTED),
        (found(world, readyReplicas=1), {"replicas": 0}, ACCEPTED),
        (found(world, readyReplicas=1, updateRevision="broken"), {}, ACCEPTED),
        (found(world, readyReplicas=None), {}, ACCEPTED),
    ]


def found(world: World | None = None, tokens: dict[str, str] | None = None, claim: str = "", **status: object) -> dict:
    """What `lookup` returns, by kind and name. A missing object is empty, and the empty name gives a list."""
    status = {"readyReplicas": 3, "currentRevision": "a", "updateRevision": "a"} | status
    secrets = {
        name: {"data": {"token": base64.b64encode(text.encode()).decode()}} for name, text in (tokens or {}).items()
    }
    return {
        "StatefulSet": {"weir": world.workload | {"status": status} if world else {}},
        "Secret": {"weir-logins": {}, "other": {}} | secrets,
        "PersistentVolumeClaim": {"": {"items": [{"metadata": {"name": claim}}] if claim else []}},
    }


def describe(live: dict) -> str:
    return str(live | {"StatefulSet": live["StatefulSet"]["weir"].get("status")})


def render(chart: Path, live: dict, values: dict, version: str = "1.37.0") -> World:
    arguments = ["template", "weir", chart, "--namespace", "weir", "--kube-version", version]
    return World(kubectl.parse(helm.run(arguments, helm.with_required(values | {"global": {"live": live}}))), None, [])


def outcome(chart: Path, live: dict, values: dict, version: str = "1.37.0") -> str:
    try:
        return GENERATED if render(chart, live, values, version).all("Secret") else ACCEPTED
    except helm.Refused as error:
        return str(error)


def weak_tokens(chart: Path) -> Iterator[str]:
    tokens = set()
    for _ in range(2):
        world = render(chart, found(), DEFAULT | {"service": {"type": "LoadBalancer"}})
        secret = world.named("Secret", secret_of(world.pod, world.environment(0)["WEIR_AUTH_TOKEN_FILE"]))
        if secret["metadata"]["annotations"] != {"helm.sh/hook": "pre-install,pre-upgrade"}:
            yield "Helm would delete the generated Secret, or bring back an old token in a rollback"
        tokens.add(base64.b64decode(secret["data"]["token"]).decode())
    if len(tokens) != 2 or not all(re.fullmatch("[0-9a-f]{64}", token) for token in tokens):
        yield f"two installs have generated {tokens}"
