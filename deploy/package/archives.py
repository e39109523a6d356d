"""Packs the files that `build` has staged: the archive, the npm package and the wheel.

In both packages, the command `weir` is the binary itself. No wrapper stands between it and its signals or its exit code.
"""

from __future__ import annotations

import argparse
import base64
import gzip
import hashlib
import io
import json
import os
import platform
import re
import stat
import subprocess
import tarfile
import time
import zipfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

SUMMARY = "Weir, a replicated server of the Durable Streams protocol"
NOTICES = ("LICENSE", "THIRD-PARTY")
NPM_CPUS = {"x86_64": "x64", "aarch64": "arm64", "ppc64le": "ppc64"}
# A zip file cannot hold a time before 1980.
EARLIEST_ZIP_TIME = 315_532_800

# The content of an archive, by path.
Files = dict[str, bytes]


@dataclass(frozen=True)
class Platform:
    """Where a binary runs, in the terms of npm and of pip."""

    os: str
    cpu: str
    libc: str | None
    wheel_tag: str


def linux_platform(machine: str, version_info: str) -> Platform:
    """The newest version of a symbol that the binary needs is the oldest glibc that can load it."""
    cpu = NPM_CPUS.get(machine, machine)
    minors = [int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", version_info)]
    if not minors:
        return Platform("linux", cpu, None, f"linux_{machine}")
    return Platform("linux", cpu, "glibc", f"manylinux_2_{max(minors)}_{machine}")


def macos_platform(machine: str, load_commands: str) -> Platform:
    oldest = re.search(r"(?:minos|LC_VERSION_MIN_MACOSX\s+cmdsize \d+\s+version) (\d+)\.(\d+)", load_commands)
    if not oldest:
        raise SystemExit("package: the binary does not say which version of macOS it needs")
    major, minor = map(int, oldest.groups())
    # From macOS 11 on, pip knows only major versions.
    if major >= 11 and minor > 0:
        major, minor = major + 1, 0
    return Platform("darwin", NPM_CPUS.get(machine, machine), None, f"macosx_{major}_{minor}_{machine}")


def platform_of(binary: Path) -> Platform:
    if platform.system() == "Darwin":
        # Under Rosetta, Python's architecture need not be the binary's.
        machine = subprocess.check_output(["lipo", "-archs", binary], text=True).strip()
        return macos_platform(machine, subprocess.check_output(["otool", "-l", binary], text=True))
    return linux_platform(platform.machine(), subprocess.check_output(["readelf", "--version-info", binary], text=True))


def python_version(version: str) -> str:
    """Python writes 1.0.0-rc.1 as 1.0.0rc1."""
    for cargo, python in [("alpha", "a"), ("beta", "b"), ("rc", "rc"), ("dev", ".dev")]:
        version = re.sub(rf"-{cargo}\.?", python, version)
    if "-" in version:
        raise SystemExit(f"package: a wheel cannot have the version {version}; use -alpha.N, -beta.N, -rc.N or -dev.N")
    return version


def mode_of(name: str) -> int:
    return 0o755 if PurePosixPath(name).parent.name in ("bin", "scripts") else 0o644


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


@dataclass(frozen=True)
class Packer:
    """Writes beside `prefix`. With fixed times, owners and order, the same binary always gives the same files."""

    prefix: Path
    version: str
    platform: Platform
    timestamp: int
    compression_level: int

    def write_archive(self) -> None:
        paths = sorted(path for path in self.prefix.rglob("*") if path.is_file())
        files = {str(path.relative_to(self.prefix.parent)): path.read_bytes() for path in paths}
        self._write_tar(f"{self.prefix.name}.tar.gz", files)

    def write_npm_package(self) -> None:
        name = f"weir-server-{self.platform.os}-{self.platform.cpu}"
        manifest = {
            "name": name,
            "version": self.version,
            "description": SUMMARY,
            "license": "Apache-2.0",
            "bin": {"weir": "bin/weir"},
            "os": [self.platform.os],
            "cpu": [self.platform.cpu],
            # Yarn would otherwise keep the binary in a zip file.
            "preferUnplugged": True,
        }
        if self.platform.libc:
            manifest["libc"] = [self.platform.libc]
        files = {
            "package/package.json": json.dumps(manifest, indent=2).encode(),
            "package/bin/weir": (self.prefix / "bin/weir").read_bytes(),
            **self._notices("package"),
        }
        self._write_tar(f"{name}-{self.version}.tgz", files)

    def write_wheel(self) -> None:
        version = python_version(self.version)
        stem = f"weir_server-{version}"
        info = f"{stem}.dist-info"
        tag = f"py3-none-{self.platform.wheel_tag}"
        metadata = [
            "Metadata-Version: 2.4",
            "Name: weir-server",
            f"Version: {version}",
            f"Summary: {SUMMARY}",
            "License-Expression: Apache-2.0",
            *(f"License-File: {name}" for name in NOTICES),
        ]
        files = {
            f"{stem}.data/scripts/weir": (self.prefix / "bin/weir").read_bytes(),
            **self._notices(f"{info}/licenses"),
            f"{info}/METADATA": "".join(f"{line}\n" for line in metadata).encode(),
            f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: weir\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
        }
        record = "".join(record_line(name, content) for name, content in files.items())
        files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
        self._write_zip(f"{stem}-{tag}.whl", files)

    def _notices(self, folder: str) -> Files:
        return {f"{folder}/{name}": (self.prefix / "share/doc/weir" / name).read_bytes() for name in NOTICES}

    def _write_tar(self, file_name: str, files: Files) -> None:
        compressed = gzip.GzipFile(self.prefix.parent / file_name, "wb", self.compression_level, mtime=0)
        with compressed, tarfile.open(fileobj=compressed, mode="w") as archive:
            folders = {folder for name in files for folder in PurePosixPath(name).parents if folder.name}
            for folder in sorted(folders):
                entry = self._tar_entry(str(folder), 0o755)
                entry.type = tarfile.DIRTYPE
                archive.addfile(entry)
            for name, content in files.items():
                entry = self._tar_entry(name, mode_of(name))
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))

    def _tar_entry(self, name: str, mode: int) -> tarfile.TarInfo:
        entry = tarfile.TarInfo(name)
        entry.mode = mode
        entry.mtime = self.timestamp
        return entry

    def _write_zip(self, file_name: str, files: Files) -> None:
        with zipfile.ZipFile(self.prefix.parent / file_name, "w") as archive:
            for name, content in files.items():
                entry = zipfile.ZipInfo(name, time.gmtime(max(self.timestamp, EARLIEST_ZIP_TIME))[:6])
                entry.external_attr = (stat.S_IFREG | mode_of(name)) << 16
                archive.writestr(entry, content, zipfile.ZIP_DEFLATED, self.compression_level)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("prefix", type=Path)
    parser.add_argument("version")
    parser.add_argument("compression_level", type=int)
    args = parser.parse_args()
    timestamp = int(os.environ["SOURCE_DATE_EPOCH"])
    packer = Packer(args.prefix, args.version, platform_of(args.prefix / "bin/weir"), timestamp, args.compression_level)
    packer.write_archive()
    packer.write_npm_package()
    packer.write_wheel()


if __name__ == "__main__":
    main()
