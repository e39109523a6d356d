"""Rendering an overlay with the kubectl on PATH."""

import shutil
import subprocess
import sys

import yaml

# The parser in C is much faster, but not every build of PyYAML has it.
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


def render(directory):
    """The text of an overlay. Warnings are errors."""
    program = shutil.which("kubectl") or sys.exit("deploy: FAILED: kubectl is not on PATH; tests/all fetches it")
    done = subprocess.run([program, "kustomize", directory], check=False, capture_output=True, text=True, timeout=120)
    if done.returncode or done.stderr:
        raise ValueError(f"kubectl kustomize {directory} ended with {done.returncode}: {done.stderr.strip()}")
    return done.stdout


def parse(text):
    return [item for item in yaml.load_all(text, LOADER) if item]
