#!/usr/bin/env python3
"""Runs the TLS lines of run.py, with the same options: `tls.py catch-up` is `run.py tls-catch-up`."""

import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "kit/python"))

import run
from lines import LINES

if __name__ == "__main__":
    options = run.arguments([f"tls-{word}" if f"tls-{word}" in LINES else word for word in sys.argv[1:]])
    options.lines = [name for name in options.lines if name.startswith("tls-")]
    sys.exit(run.main(options) if options.lines else "tls.py: none of these lines has TLS")
