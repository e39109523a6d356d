"""The one way to break the recorded interface: the changelog names the break, so that users find its upgrade step."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

FILE = Path(__file__).resolve().parents[2] / "src" / "docs" / "changelog.md"
# The release whose interface is recorded. What the changelog says of it, or of earlier ones, excuses nothing.
RECORDED_RELEASE = "0.1.0"
# A release may have several such sections, as one for applications and one for operators.
HEADING = "### What breaks"


@dataclass(frozen=True)
class Break:
    """A change that can break a program."""

    # As the recording spells them.
    names: Sequence[str]
    description: str


def unnamed(breaks: Iterable[Break], changelog: str) -> list[Break]:
    """The breaks for which no one list item under a later release's `HEADING` has all names as code."""
    later = changelog[: changelog.index(f"\n## {RECORDED_RELEASE}\n")]
    sections = [section for section in re.split(r"\n(?=#+ )", later) if section.startswith(HEADING)]
    items = [" ".join(item.split()) for section in sections for item in section.split("\n- ")[1:]]
    return [each for each in breaks if not any(all(f"`{name}`" in item for name in each.names) for item in items)]


def complaint(recording: Path, breaks: Iterable[Break]) -> str | None:
    """What to tell the author of the breaks that the changelog lacks, if there are any."""
    lines = [
        f"{each.description}\n    to be named as {', '.join(f'`{name}`' for name in each.names)}"
        for each in unnamed(breaks, FILE.read_text(encoding="utf-8"))
    ]
    heading = f"these changes break {recording.name}: undo them, or list them in {FILE.name} under '{HEADING}'"
    return "\n".join([heading, *lines]) if lines else None
