"""Runs the tests of some folders of Rust code, with an incremental build of only their crates.

A folder's tests are its unit tests, and those of its crate's `tests` folder that have its name in theirs. At a crate's root,
they are all tests of the crate. The end-to-end tests, the simulation and the fault tests are left to tests/all.
"""

import argparse
import os
import subprocess
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from build import build
from jobs import SIMULATION, Job, Runner
from report import RESULTS, Report
from schedule import AT_ONCE, MAX_FACTOR, IdleMeter, run_side_by_side

ROOT = Path(__file__).resolve().parents[2]
# Only the simulation needs these optimised, which takes minutes.
UNOPTIMISED = ["weir-cluster", "weir-consensus", "weir-sim"]


@dataclass(frozen=True)
class Folder:
    package: str
    # The path of its module. Empty at the crate's root.
    modules: tuple[str, ...]

    def has(self, job: Job) -> bool:
        package, binary = job.binary.split("/")
        if package != self.package or job.binary == SIMULATION:
            return False
        if not self.modules:
            return True
        if binary in ("lib", "bin"):
            return job.test.startswith("::".join([*self.modules, ""]))
        return self.modules[0] in job.test.split("::")[0]


def folder_of(path: Path) -> Folder | None:
    """None outside the crates. A file stands for its folder, and a folder of tests for the code that they test."""
    directory = path if path.is_dir() else path.parent
    for crate in [directory, *directory.parents]:
        manifest = crate / "Cargo.toml"
        if crate == ROOT or not crate.is_relative_to(ROOT):
            break
        if manifest.exists():
            parts = directory.relative_to(crate).parts
            modules = parts[: parts.index("tests")] if "tests" in parts else parts
            return Folder(tomllib.loads(manifest.read_text())["package"]["name"], modules)
    return None


def changed_files() -> list[Path]:
    """The Rust files that differ from the last commit, and the new ones."""
    listings = [["diff", "--name-only", "HEAD"], ["ls-files", "--others", "--exclude-standard"]]
    names = "".join(subprocess.check_output(["git", *words, "-z", "*.rs"], cwd=ROOT, text=True) for words in listings)
    return [ROOT / name for name in names.split("\0") if name]


def build_tests(folders: set[Folder], report: Report) -> list[Job]:
    tests = []
    overrides = [f"--config=profile.dev.package.{package}.opt-level=0" for package in UNOPTIMISED]
    # One by one: each set of packages has features, and so a build, of its own.
    for package in sorted({folder.package for folder in folders}):
        jobs, built = build(["test", "--package", package, "--tests", *overrides], is_incremental=True)
        report.add_build(built)
        tests += jobs
    return tests


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/quick", description=__doc__)
    parser.add_argument(
        "paths", nargs="*", type=Path, metavar="PATH", help="default: the changes since the last commit"
    )
    options = parser.parse_args()
    for path in options.paths:
        if not path.exists() or folder_of(path.resolve()) is None:
            parser.error(f"{path} is no file or folder of a crate; `tests/all FILTER` runs end-to-end tests")
    paths = [path.resolve() for path in options.paths] or changed_files()
    folders = {folder for folder in map(folder_of, paths) if folder}
    if not folders:
        parser.error("no Rust file of a crate has changed; name a folder")

    os.chdir(ROOT)
    report = Report(RESULTS)
    jobs = build_tests(folders, report)
    tests: list[Job] = []
    for folder in folders:
        # A folder without tests of its own is tested with its crate.
        own = list(filter(folder.has, jobs)) or list(filter(Folder(folder.package, ()).has, jobs))
        tests += [job for job in own if job not in tests]
    report.begin(len(tests))
    runner = Runner(report.add)
    with ThreadPoolExecutor(AT_ONCE * MAX_FACTOR) as pool:
        try:
            run_side_by_side(pool, runner.run, tests, AT_ONCE, IdleMeter().has_room)
        finally:
            runner.stop()
    return 0 if report.end(no_skips=False) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
