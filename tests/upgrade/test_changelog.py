"""Tests which breaks the changelog excuses."""

from __future__ import annotations

import unittest

import changelog
import listing
from changelog import Break

TEXT = f"""# Changelog

## 99.0.0

### What you gain

- `weir gained` is faster.

### What breaks

`weir introduced` is outside of the list.

- `weir cluster status` lacks `--wait`, and `weir
  wrapped` is gone.
- `weir bench` is gone.

### What breaks for operators

- `weir operated` is gone.

### Upgrade

- Run `weir upgraded`.

## {changelog.RECORDED_RELEASE}

### What breaks

- `weir earlier` is gone.
"""
CASES = {
    ("weir bench",): True,
    ("weir wrapped",): True,
    ("weir operated",): True,
    ("weir cluster status", "--wait"): True,
    ("weir cluster status", "--wait", "--json"): False,
    ("weir bench", "--wait"): False,
    ("weir cluster",): False,
    ("weir gained",): False,
    ("weir introduced",): False,
    ("weir upgraded",): False,
    ("weir earlier",): False,
}


class Rule(unittest.TestCase):
    def test_only_one_item_of_a_later_release_excuses(self) -> None:
        for names, is_excused in CASES.items():
            with self.subTest(names):
                found = Break(names, "is gone")
                self.assertEqual(changelog.unnamed([found], TEXT), [] if is_excused else [found])

    def test_real_changelog_refuses_what_it_does_not_name(self) -> None:
        self.assertIsNone(changelog.complaint(changelog.FILE, []))
        complaint = changelog.complaint(changelog.FILE, [Break(["weir never"], "is gone")])
        self.assertIn("`weir never`", complaint or "")

    def test_real_changelog_names_what_the_recordings_allow_for(self) -> None:
        allowed = [
            ["offset-gone"],
            ["Weir-Snapshot", "Stream-Expected-Offset"],
            ["offset=snapshot"],
            ["weir cluster promote"],
        ]
        self.assertIsNone(changelog.complaint(changelog.FILE, [Break(names, "is allowed for") for names in allowed]))

    def test_removed_item_stands_for_its_members(self) -> None:
        released = {name: {"type"} for name in ("m:A", "m:A.b", "m:A.b(0)", "m:A<0>", "m:AB", "m:C", "m:C.d")}
        found = listing.breaks(released, {"m:C": {"type"}})
        self.assertEqual([each.names for each in found], [["m:A"], ["m:AB"], ["m:C.d"]])
