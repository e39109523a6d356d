"""Renders the overlays and the chart, validates them, applies the rules, and breaks them to see that it is noticed.

Ends with 0 and a line that begins with "deploy: all passed", or with 1 and a line for each thing that is wrong.
"""

import argparse
import copy
import functools
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import kubernetes_validate

import chart
import dockerfile
import kubectl
import monitoring
import mutations
import rules  # noqa: F401 (they register themselves)
import upgrades
from world import RULES, World, broken

OVERLAYS = {"dev": 1, "cluster": 3, "tls": 3}
# Variables for commands in a pod, which are no keys of the configuration.
FOR_COMMANDS = {"WEIR_ADMIN_URL", "WEIR_CA", "WEIR_TOKEN_FILE"}
# From the first with everything that the manifests use (preStop's sleep) to the newest that the validator knows.
KUBERNETES = [f"1.{minor}" for minor in range(30, 38)]
CUSTOM_RESOURCES = {"Certificate", "Issuer", "PrometheusRule", "ServiceMonitor"}
# The validator would list the versions, and parse a version's whole schema, again for every object.
kubernetes_validate.utils.all_versions = functools.cache(kubernetes_validate.utils.all_versions)
kubernetes_validate.utils.schema_contents = functools.cache(kubernetes_validate.utils.schema_contents)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--root", type=Path, required=True, help="the checkout")
    parser.add_argument("--work", type=Path, required=True, help="a directory for what is rendered")
    parser.add_argument("--weir", type=Path, help="the program: it must accept each pod's arguments and environment")
    options = parser.parse_args()
    options.work.mkdir(parents=True, exist_ok=True)
    failures = run(options.root.resolve(), options.work.resolve(), options.weir)
    for failure in failures:
        print(f"deploy: FAILED: {failure}")
    return 1 if failures else 0


def run(root, work, weir):
    deploy = root / "deploy"
    docker_text = (deploy / "Dockerfile").read_text()
    workspace = dockerfile.workspace(root)
    image = dockerfile.image(docker_text, workspace["workspace"]["package"]["version"])
    failures = [*check_dockerfile(root, docker_text, workspace, work), *monitoring.broken(deploy / "monitoring")]
    certificates = kubectl.parse((deploy / "overlays" / "tls" / "certificates.yaml").read_text())
    certified = next(item["spec"]["dnsNames"] for item in certificates if item["metadata"]["name"] == "weir")
    worlds = {}
    for name, replicas in OVERLAYS.items():
        text = kubectl.render(deploy / "overlays" / name)
        (work / f"{name}.yaml").write_text(text)
        worlds[name] = World(kubectl.parse(text), image, certified)
        if worlds[name].replicas != replicas:
            failures.append(f"{name}: it has {worlds[name].replicas} nodes instead of {replicas}")
    for name in ("cluster", "tls"):
        worlds[f"{name}-open"] = World(opened(deploy, name), image, certified, is_open=True)
    worlds |= chart.worlds(deploy / "chart", image)
    for name, world in worlds.items():
        failures += [f"{name}: {sentence}" for sentence in validate(world)]
        failures += [f"{name}: {rule}: {sentence}" for rule, sentence in broken(world)]
        if weir:
            failures += [f"{name}: {sentence}" for sentence in refused(world, weir)]
    failures += [f"chart: {sentence}" for sentence in chart.broken(deploy / "chart", worlds)]
    failures += [f"chart: {sentence}" for sentence in upgrades.broken(deploy / "chart", worlds)]
    if failures:
        return failures
    failures = unnoticed(worlds["cluster"])
    failures += unnoticed_in_the_image(root, docker_text, workspace, work)
    if not failures:
        lists = (mutations.MANIFESTS, mutations.SCHEMA, mutations.DOCKERFILE, mutations.CONTEXT)
        count = sum(map(len, lists)) + 1
        objects = sum(len(world.objects) for world in worlds.values())
        print(
            f"deploy: all passed: {len(worlds)} overlays and releases, {objects} objects valid for Kubernetes "
            f"{KUBERNETES[0]} to {KUBERNETES[-1]}, {len(RULES)} rules, {count} of {count} mutations noticed, "
            f"{'accepted by the program' if weir else 'the program itself was not asked'}"
        )
    return failures


def opened(deploy: Path, overlay: str) -> list[dict]:
    """The objects of a user's overlay that turns authentication off."""
    with tempfile.TemporaryDirectory() as directory:
        parts = {"resources": deploy / "overlays" / overlay, "components": deploy / "components/open"}
        paths = {key: [os.path.relpath(path, Path(directory).resolve())] for key, path in parts.items()}
        Path(directory, "kustomization.yaml").write_text(json.dumps(paths))
        return kubectl.parse(kubectl.render(directory))


def check_dockerfile(root, text, workspace, work):
    ignore = (root / "deploy" / "Dockerfile.dockerignore").read_text()
    said = [
        *dockerfile.hadolint(text),
        *dockerfile.broken(text, workspace),
        *dockerfile.broken_context(root, ignore, work / "context"),
    ]
    return [f"Dockerfile: {sentence}" for sentence in said]


def validate(world):
    """What the strict schemas of each version say. They do not cover custom resources."""
    for item in world.objects:
        if item["kind"] not in CUSTOM_RESOURCES:
            yield from violations(json.dumps(item, sort_keys=True))


@functools.cache
def violations(text):
    """Most objects are the same in many releases and mutations, and validating one is slow."""
    item = json.loads(text)
    found = []
    for version in KUBERNETES:
        try:
            kubernetes_validate.validate(item, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            found.append(f"{item['kind']} is not valid for Kubernetes {version}: {list(error.path)}: {error.message}")
    return found


def refused(world, weir):
    """Whether the program takes what the pods give it. It refuses variables that it does not know."""
    for ordinal in range(world.replicas):
        wanted = {key: value for key, value in world.environment(ordinal).items() if key.startswith("WEIR_")}
        plain = {key: value for key, value in os.environ.items() if not key.startswith("WEIR_")}
        command = [weir, "config", "--json"]
        done = subprocess.run(command, check=False, env=plain | wanted, capture_output=True, text=True, timeout=60)
        if done.returncode:
            yield f"node {ordinal}: weir config ended with {done.returncode}: {done.stderr.strip()}"
            continue
        told = json.loads(done.stdout)
        for key, value in wanted.items():
            if key in FOR_COMMANDS:
                continue
            setting = told.get(key.removeprefix("WEIR_").lower(), {})
            if value and not str(setting.get("source", "")).endswith(key):
                yield f"node {ordinal}: {key}={value} is not what counts: {setting}"
    arguments = world.container["args"]
    done = subprocess.run([weir, *arguments, "--help"], check=False, capture_output=True, text=True, timeout=60)
    if done.returncode:
        yield f"weir {' '.join(arguments)} is no command: {done.stderr.strip()}"


def unnoticed(world):
    """Every mutation that goes unnoticed, and every rule that no mutation breaks."""
    failures, used = [], set()
    for title, rule, mutate in mutations.MANIFESTS:
        mutant = copy.deepcopy(world)
        mutate(mutant)
        noticed = {name for name, _ in broken(mutant)}
        used.add(rule)
        if rule not in noticed:
            failures.append(f"'{title}' was not noticed by {rule}, but by {sorted(noticed) or 'nothing'}")
    failures += [f"no mutation breaks {rule.__name__}" for rule in RULES if rule.__name__ not in used]
    for title, mutate in mutations.SCHEMA:
        mutant = copy.deepcopy(world)
        mutate(mutant)
        if not any(validate(mutant)):
            failures.append(f"'{title}' was not noticed by the schemas")
    return failures


def unnoticed_in_the_image(root, text, workspace, work):
    """Every mutation of the Dockerfile and of what the build may see that goes unnoticed."""
    for title, old, changed, complaint in mutations.DOCKERFILE:
        assert old in text, f"'{title}': {old} is not in the Dockerfile"
        if not any(complaint in said for said in dockerfile.broken(text.replace(old, changed), workspace)):
            yield f"'{title}' was not noticed in the Dockerfile"
    if not dockerfile.hadolint(f"{text}RUN sudo true\n"):
        yield "hadolint notices nothing"
    ignore = (root / "deploy" / "Dockerfile.dockerignore").read_text()
    for line, complaint in mutations.CONTEXT:
        assert line in ignore, f"{line} is not in Dockerfile.dockerignore"
        said = dockerfile.broken_context(root, ignore.replace(line, ""), work / "context")
        if not any(complaint in sentence for sentence in said):
            yield f"a build context without {line.strip()} was not noticed"


if __name__ == "__main__":
    sys.exit(main())
