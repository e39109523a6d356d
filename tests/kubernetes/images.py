"""Builds images without a container engine, and loads them into every machine."""

import hashlib
import json
import os
import platform
import re
import shutil
import tarfile
from pathlib import Path
from typing import Any

from weir_kit import Failure

from shell import run


def push_weir(tag: str, dockerfile: Path, program: Path) -> None:
    """Interprets the last stage. The program stands in for the build stage, and its libraries for the base image."""
    *_, build, last = re.split(r"^(?=FROM )", dockerfile.read_text().replace("\\\n", " "), flags=re.MULTILINE)
    built, root = _empty("built"), _empty("root")
    run("strip", "--strip-debug", "-o", built / "weir", program)
    for flags, source, target in re.findall(r"install (-[Dd] -m \d+) (target/release/weir )?/(\S+)", build):
        run("install", *flags.split(), *([built / "weir"] if source else []), built / target)

    config: dict[str, Any] = {"Env": []}
    for instruction, value in re.findall(r"^([A-Z]+) (.*)", last, re.MULTILINE):
        match instruction:
            case "FROM":
                for file in [*re.findall(r"/\S+", run("ldd", program)), "/etc/ssl/certs/ca-certificates.crt"]:
                    run("install", "-D", file, f"{root}{file}")
            case "COPY":
                *options, source, target = value.split()
                Path(f"{root}{target}").parent.mkdir(parents=True, exist_ok=True)
                run("cp", "--archive", f"{built}{source}", f"{root}{target}")
                if owner := dict(option.split("=") for option in options).get("--chown"):
                    run("chown", "--recursive", owner, f"{root}{target}")
            case "ENV":
                config["Env"] += value.split()
            case "USER":
                config["User"] = value
            case "WORKDIR":
                config["WorkingDir"] = value
            case "ENTRYPOINT" | "CMD":
                config[instruction.capitalize()] = json.loads(value)
            case "VOLUME":
                config["Volumes"] = {path: {} for path in json.loads(value)}
            case "EXPOSE":
                config["ExposedPorts"] = {f"{port}/tcp": {} for port in value.split()}
            case _:
                raise Failure(f"{dockerfile}: cannot interpret {instruction}")
    _push(tag, root, config)


def push_busybox(tag: str, *entrypoint: str) -> None:
    root, program = _empty("root"), Path(os.environ["TOOLS"], "debian/bin/busybox")
    run("install", "-D", program, root / "bin/busybox")
    for applet in set(run(program, "--list").split()) - {"busybox"}:
        (root / "bin" / applet).symlink_to("busybox")
    _push(tag, root, {"Env": ["PATH=/bin"], "Entrypoint": entrypoint})


def _empty(name: str) -> Path:
    folder = Path("images", name)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder


def _push(tag: str, root: Path, config: dict[str, Any]) -> None:
    """Writes an archive as `docker save` does."""
    parts = _empty("parts")
    with tarfile.open(parts / "layer.tar", "w") as layer:
        layer.add(root, ".")
    digest = hashlib.sha256((parts / "layer.tar").read_bytes()).hexdigest()
    system = {"os": "linux", "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]}
    image = system | {"config": config, "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}
    (parts / "config.json").write_text(json.dumps(image))
    (parts / "manifest.json").write_text(
        json.dumps([{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}])
    )
    with tarfile.open("images/image.tar", "w") as archive:
        for part in parts.iterdir():
            archive.add(part, part.name)
    for pid in Path().glob("machine?/pid"):
        socket = f"/proc/{pid.read_text().strip()}/root/run/containerd/containerd.sock"
        run("ctr", "--address", socket, "--namespace", "k8s.io", "images", "import", "images/image.tar")
