"""Runs the procedures of src/docs/kubernetes.md on real kubelets, under load, and checks every acknowledged message."""

import argparse
import contextlib
import os
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

from weir_kit import Failure

import images
import page
import pod_logs
import steps_backup
import steps_faults
import steps_rebuild
import steps_recovery
import steps_release
import steps_security
from release import Release
from shell import ROOT, expect, kubectl

# In order, with the headings of the page whose blocks they must run. Most continue with the cluster of the step before.
STEPS: dict[Callable[[Release], None], list[str]] = {
    steps_release.install: ["Install"],
    steps_release.pod_security: [],
    steps_release.mistakes: [],
    steps_backup.restore_pod: ["Without a bucket"],
    steps_security.authentication: ["Authentication"],
    steps_security.tls: ["TLS", "Peer certificates"],
    steps_security.scrape: ["Monitoring"],
    steps_faults.cut_off: [],
    steps_release.scale: ["Scale"],
    steps_faults.drain: [],
    steps_faults.lost_volume: ["Replace a node"],
    steps_faults.damaged_journal: [],
    steps_faults.old_snapshot: [],
    steps_release.expand: ["Expand the volumes"],
    steps_backup.backup: ["Backup and restore"],
    steps_recovery.lost_majority: ["Lost majority"],
    steps_release.move: ["Move a cluster"],
    steps_recovery.lost_first_pods: [],
    steps_rebuild.slow_rebuild: [],
    steps_release.upgrade: [],
    steps_release.one_node: ["Configure"],
    steps_security.kustomize: [],
}
NAMES = [step.__name__ for step in STEPS]


def build(commit: str | None) -> Path:
    script = f"import run; print(run.build({commit!r}))"
    output = subprocess.check_output([sys.executable, "-B", "-c", script], cwd=ROOT / "tests/upgrade", text=True)
    return Path(output.splitlines()[-1])


def run_steps(names: list[str], program: Path, old_program: Path | None) -> int:
    """Runs in the cluster's directory. After a failed step, the next one begins with a new release."""
    Path("bin").mkdir()
    Path("bin/weir").symlink_to(program)
    os.environ["PATH"] = f"{Path('bin').resolve()}:{os.environ['PATH']}"
    pod_logs.keep()
    images.push_busybox("example.test/pause:1", "sleep", "inf")
    release, failures = Release(program, old_program), []
    for step, headings in STEPS.items():
        if step.__name__ not in names:
            continue
        began = time.monotonic()
        print(f"{time.strftime('%T')} {step.__name__}")
        try:
            step(release)
            expect(not page.skipped(headings), "\n".join(page.skipped(headings)))
            print(f"    passed in {time.monotonic() - began:.0f} s")
        except Exception:  # noqa: BLE001 (the other steps still run)
            traceback.print_exc()
            failures.append(step.__name__)
            with contextlib.suppress(Failure):
                Path(f"logs/{step.__name__}.txt").write_text(kubectl("describe", "all,pvc"))
            release.forget()
    failures += pod_logs.crashes()
    for (heading, index), reason in page.NOT_RUN.items():
        print(f"not run: block {index + 1} of {heading}: {reason}")
    print(f"FAILED: {', '.join(failures)}" if failures else f"all {len(names)} steps passed")
    print(f"logs are in {Path('logs').resolve()}")
    return 1 if failures else 0


def main() -> int:
    parser = argparse.ArgumentParser("tests/kubernetes/run", description=__doc__)
    add = parser.add_argument
    add("steps", nargs="*", metavar="STEP", help=f"by default all: {', '.join(NAMES)}")
    add("--weir", type=Path, metavar="PROGRAM", help="instead of building this work tree")
    add("--old", type=Path, metavar="PROGRAM", help=f"instead of building {steps_release.OLD_COMMIT}")
    add("--work", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    names = options.steps or NAMES
    if unknown := set(names) - set(NAMES):
        parser.error(f"there is no step {', '.join(unknown)}")
    if not options.work:
        return run_steps(names, options.weir, options.old)

    claimed = {heading for headings in STEPS.values() for heading in headings}
    if unclaimed := page.skipped({block.heading for block in page.blocks()} - claimed):
        sys.exit("\n".join(unclaimed))
    programs = ["--weir", (options.weir or build(None)).resolve()]
    if "upgrade" in names:
        programs += ["--old", (options.old or build(steps_release.OLD_COMMIT)).resolve()]
    # Without --work, this file runs the steps.
    cluster = Path(__file__).with_name("cluster.sh")
    os.execv(cluster, [cluster, options.work, sys.executable, "-B", "-u", __file__, *programs, *names])


if __name__ == "__main__":
    sys.exit(main())
