"""Tests which changes clients.py takes for breaks. It needs the same npm project, whose folder may be given as an argument."""

from __future__ import annotations

import json
import sys
import tempfile
import unittest
from collections.abc import Callable, Mapping
from pathlib import Path

import clients
import listing
from listing import Parts

PROJECT = Path(sys.argv.pop()).resolve() if len(sys.argv) > 1 else clients.EXAMPLES

# The item `X` before and after a change. The names of the changes that break programs begin with `breaks`.
TYPESCRIPT = {
    "new_method": ("class X { a(): void }", "class X { a(): void; b(c: string): void }"),
    "new_optional_argument": ("function X(): void", "function X(a?: { b: string }): void"),
    "new_option": ("function X(a?: { b?: 1 }): void", "function X(a?: { b?: 1; c?: { d: 1 } }): void"),
    "new_field_of_result": ("interface X { a: 1 }", "interface X { a: 1; b: 1 }"),
    "new_reason": ("type X = 'a' | 'b'", "type X = 'a' | 'b' | 'c'"),
    "breaks_hidden_method": ("class X { a(): void }", "class X { protected a(): void }"),
    "breaks_required_argument": ("function X(): void", "function X(a: string): void"),
    "breaks_required_option": ("function X(a: { b?: 1 }): void", "function X(a: { b?: 1; c: 1 }): void"),
    "breaks_argument_type": ("class X { constructor(a: string) }", "class X { constructor(a: number) }"),
    "breaks_result_type": ("function X(): string", "function X(): string | undefined"),
    "breaks_optional_field": ("interface X { a: 1 }", "interface X { a?: 1 }"),
    "breaks_lost_reason": ("type X = 'a' | 'b' | 'c'", "type X = 'a' | 'b'"),
    "breaks_lost_value": ("class X {}", "interface X {}"),
    "breaks_lost_base": ("class X extends Error {}", "class X {}"),
}
PYTHON = {
    "new_optional_argument": ("def X(a: int): ...", "def X(a: int, b: int = 0): ..."),
    "new_option": ("class X(TypedDict, total=False): a: int", "class X(TypedDict, total=False): a: int; b: int"),
    "new_reason": ("X = Literal['a']", "X = Literal['a', 'b']"),
    "coroutine_with_mark": ("async def X() -> int: ...", "def X() -> Own: ...\nX._is_coroutine = True"),
    "breaks_unmarked_coroutine": ("async def X() -> int: ...", "def X() -> Own: ..."),
    "breaks_coroutine_result": ("async def X() -> str: ...", "def X() -> Own: ...\nX._is_coroutine = True"),
    "breaks_required_argument": ("def X(a: int = 0): ...", "def X(a: int): ..."),
    "breaks_renamed_argument": ("def X(a: int = 0): ...", "def X(b: int = 0): ..."),
    "breaks_order": ("def X(a: int, b: int): ...", "def X(b: int, a: int): ..."),
    "breaks_result_type": ("def X() -> list[int]: ...", "def X() -> list[str]: ..."),
    "breaks_async": ("def X(): ...", "async def X(): ..."),
    "breaks_required_option": ("class X(TypedDict, total=False): a: int", "class X(TypedDict): a: int"),
    "breaks_lost_attribute": ("class X:\n def __init__(self): self.a = 1", "class X:\n def __init__(self): ..."),
    "breaks_lost_method": ("class X:\n def __enter__(self): ...", "class X: ..."),
    "breaks_lost_base": ("class X(OSError): ...", "class X(Exception): ..."),
}


def typescript(home: Path, items: Mapping[str, str]) -> Parts:
    package = home / "node_modules" / "weir-client"
    package.mkdir(parents=True)
    package.with_name("typescript").symlink_to(PROJECT / "node_modules" / "typescript")
    (package / "package.json").write_text(json.dumps({"name": "weir-client", "exports": {".": "./index.js"}}))
    (package / "index.d.ts").write_text("".join(f"export declare {item}\n" for item in items.values()))
    return clients.typescript(home)


def python(home: Path, items: Mapping[str, str]) -> Parts:
    imports = ["from collections.abc import Coroutine", "from typing import Literal, TypedDict"]
    lines = [*imports, "class Own(Coroutine[None, None, int]): ...", f"__all__ = {list(items)}", *items.values()]
    (home / "weir_client").mkdir()
    (home / "weir_client/__init__.py").write_text("\n".join(lines))
    sys.modules.pop("weir_client", None)
    return clients.python(home)


class Rules(unittest.TestCase):
    def check(self, describe: Callable[[Path, Mapping[str, str]], Parts], cases: Mapping[str, tuple[str, str]]) -> None:
        versions = []
        for side in range(2):
            with tempfile.TemporaryDirectory(prefix="weir-") as home:
                items = {name: case[side].replace("X", name) for name, case in cases.items()}
                versions.append(describe(Path(home), items))
        before, after = versions
        report = "\n".join(each.description for each in listing.breaks(listing.parse(listing.render(before)), after))
        for name in cases:
            with self.subTest(name):
                self.assertEqual(name in report, name.startswith("breaks"), report)

    def test_typescript(self) -> None:
        self.check(typescript, TYPESCRIPT)

    def test_python(self) -> None:
        self.check(python, PYTHON)


if __name__ == "__main__":
    unittest.main()
