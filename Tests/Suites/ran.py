#!/usr/bin/env python3
"""Tells which Swift tests did not run, from the log and the xunit file of `swift test`.

ran.py LOG XUNIT    prints each test that was skipped or cancelled, with its reason; exit status 1 when one of them
                    could have run here, or a folder Tests/*Tests had no test that ran

Two reasons excuse a test: "needs root", and "needs ../shared" in a clone that has no such folder beside it.
"""

import pathlib
import re
import sys
import xml.etree.ElementTree as xml

ROOT = pathlib.Path(__file__).resolve().parents[1]
SHARED = ROOT.parent / "shared"


def is_excused(line: str, shared: pathlib.Path = SHARED) -> bool:
    """Whether the test was left out for a reason that no installation cures."""
    return bool(re.search(r"needs root\b", line)) or ("needs ../shared" in line and not shared.exists())


def left_out(log: str) -> list[str]:
    """Lines of the log for tests that were skipped, or that cancelled themselves while they ran."""
    return [line[2:].strip() for line in log.splitlines() if line.startswith("➜ ")]


def targets_that_ran(xunit: pathlib.Path) -> set[str]:
    cases = xml.parse(xunit).getroot().iter("testcase")
    return {case.get("classname", "").split(".")[0] for case in cases if case.find("skipped") is None}


def main() -> int:
    log, xunit = (pathlib.Path(word) for word in sys.argv[1:3])
    lines = left_out(log.read_text(errors="replace"))
    wrong = [line for line in lines if not is_excused(line)]
    ran = targets_that_ran(xunit)
    silent = sorted(folder.name for folder in ROOT.glob("Tests/*Tests") if folder.name not in ran)
    for line in lines:
        print("NOT RUN:", line)
    for name in silent:
        print(f"NOT RUN: no test of Tests/{name}")
    if wrong or silent:
        print(f"{len(wrong) + len(silent)} could have run here: ops/dev/setup installs what the tests need")
        return 1
    return 0


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(main())
