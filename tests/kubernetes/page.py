"""The code blocks of src/docs/kubernetes.md, and which of them have run."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

import yaml  # type: ignore[import-untyped]

from shell import ROOT, bash, expect

Values = dict[str, Any]

# A shell function, on one line or on several.
FUNCTION = re.compile(r"^\w+\(\) \{(?:.+\n|\n(?:.*\n)*?\}\n)", re.MULTILINE)

# By heading and position below it.
NOT_RUN = {
    ("TLS", 0): "cert-manager is not available without a registry",
}


@dataclass
class Block:
    """A code block, and whether a step has used it."""

    heading: str
    index: int
    text: str
    functions: str
    has_run: bool = False

    def take(self) -> str:
        """The block's text, which the caller must carry out."""
        self.has_run = True
        return self.text

    def values(self) -> Values:
        return dict(yaml.safe_load(self.take()))

    def run(self, placeholders: Mapping[str, str] | None = None, typed: str = "") -> str:
        """Runs the block, with the functions that it and the earlier ones below its heading define."""
        script = self.functions + self.take()
        for placeholder, value in (placeholders or {}).items():
            expect(placeholder in script, f"{self.heading}: {placeholder} is not in {script}")
            script = script.replace(placeholder, value)
        return bash(script, typed)


def blocks(heading: str | None = None) -> list[Block]:
    """Those below a heading, or all. Each call reads the page again, and `skipped` looks at what it returned."""
    found: list[Block] = []
    current = ""
    page = (ROOT / "src/docs/kubernetes.md").read_text()
    for title, text in re.findall(r"^#+ ([^\n]+)|^ *```\w*\n(.*?)^ *```", page, re.MULTILINE | re.DOTALL):
        current = title or current
        if text:
            earlier = [block.text for block in found if block.heading == current]
            found.append(Block(current, len(earlier), text, "".join(FUNCTION.findall("".join([*earlier, text])))))
    found = [block for block in found if heading in (None, block.heading)]
    _returned.extend(found)
    return found


_returned: list[Block] = []


def skipped(headings: Collection[str]) -> list[str]:
    """The blocks below these headings that have not run, and have no reason not to."""
    done = {(block.heading, block.index) for block in _returned if block.has_run} | set(NOT_RUN)
    left = [block for block in blocks() if block.heading in headings and (block.heading, block.index) not in done]
    return [f"kubernetes.md, {block.heading}: nothing runs this block:\n{block.text}" for block in left]
