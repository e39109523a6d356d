"""The options that the scripts with lines have in common."""

import os
from argparse import ArgumentTypeError
from pathlib import Path

import peers
from side_by_side import FULL_RUNS, FULL_SECONDS, QUICK_SECONDS


def positive(text: str) -> int:
    if int(text) < 1:
        raise ArgumentTypeError("must be at least 1")
    return int(text)


def program(text: str) -> Path:
    if not (Path(text).is_file() and os.access(text, os.X_OK)):
        raise ArgumentTypeError(f"{text} is not a program")
    return Path(text).resolve()


def parse(parser, lines, lines_help, quick_help="one short run of each: to see that it works", args=None):
    """Adds the common options to the parser's own, and parses all of them."""
    parser.add_argument("lines", nargs="*", metavar="LINE", help=lines_help)
    parser.add_argument("--quick", action="store_true", help=quick_help)
    parser.add_argument("--runs", type=positive, help=f"runs per side (default: {FULL_RUNS}, with --quick 1)")
    parser.add_argument(
        "--seconds", type=positive, help=f"length of a run (default: {FULL_SECONDS}, with --quick {QUICK_SECONDS})"
    )
    parser.add_argument("--weir", type=program, help="the program; built from this checkout when absent")
    parser.add_argument("--directory", type=Path, help="where data directories are made (default: the system's)")
    options = parser.parse_args(args)
    unknown = [line for line in options.lines if line not in lines]
    if unknown:
        parser.error(f"there is no line {', '.join(unknown)}")
    options.runs = options.runs or (1 if options.quick else FULL_RUNS)
    options.seconds = options.seconds or (QUICK_SECONDS if options.quick else FULL_SECONDS)
    options.weir = (options.weir or peers.weir()).resolve()
    return options
