"""The benchmarks' text. It is Python's manual, as repeated bytes or made-up words would not compress as real data does."""

import contextlib
import json
import random
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from pydoc_data.topics import topics

_MANUAL = re.sub(r" +", " ", " ".join(topics.values()))
# Words and parts of words, as a model produces them.
TOKENS: list[str] = re.findall(r"\s*\S{1,6}", _MANUAL)
# The tokens as JSON messages of the AI SDK. They are ASCII, so their lengths are sizes.
DELTAS = [f'{{"type":"text-delta","id":"0","delta":{json.dumps(token)}}}' for token in TOKENS]
# Any part of this is valid UTF-8.
_PROSE = _MANUAL.encode("ascii", "ignore")


def prose(size: int) -> bytes:
    """So many bytes from a random place. The text repeats after about 400 kB, which is more than a store's row."""
    start = random.randrange(len(_PROSE))
    first = _PROSE[start : start + size]
    rounds, rest = divmod(size - len(first), len(_PROSE))
    return first + _PROSE * rounds + _PROSE[:rest]


def save_tokens(directory: Path) -> Path:
    """Writes the tokens as a JSON array, for the programs in backends/."""
    file = directory / "tokens.json"
    file.write_text(json.dumps(TOKENS))
    return file


@contextlib.contextmanager
def sample_args(work: str) -> Iterator[list[str]]:
    """The arguments that make a workload of `weir bench` write this text, if it can."""
    with tempfile.NamedTemporaryFile(prefix="weir-sample-") as file:
        file.write(_PROSE)
        file.flush()
        yield ["--sample", file.name] if work in ("append", "catch-up") else []
