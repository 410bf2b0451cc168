#!/usr/bin/env python3
"""Resolves each extra of the Python package, and each pair of them, to the oldest and to the newest versions."""

# /// rows
# [extra-pairs]
# shows = "any two extras resolve at both ends, except those that the manual names"
# build = "none"
# needs = ["network"]
# reads = ["python"]
# pages = true
# seconds = 900
# ///

import itertools
import re
import sys

from harness.extras import EXTRAS, UV, floors, for_skills, requirements, resolve
from harness.node import ROOT, Report, arguments

# The projects that the extras integrate. Every other requirement, and every upper bound, is our own choice.
INTEGRATED = {"a2a-sdk", "crewai", "langchain", "langchain-core", "mcp", "openai-agents", "pydantic-ai-slim"}
PAGE = ROOT / "docs/agents/frameworks.md"


def whose_conflict(wanted):
    """Returns "ours", "theirs", or None if the requirements resolve at both ends."""
    if all(resolve(wanted, resolution) for resolution in ("lowest-direct", "highest")):
        return None
    integrated = [f"{name}>={floor}" for one in wanted for name, floor in floors([one]).items() if name in INTEGRATED]
    return "ours" if resolve(integrated, "highest") is not None else "theirs"


def conflicts_in_manual():
    sentences = re.findall(r"`([\w-]+)`\s+conflicts\s+with\s+([^.,:]+)", PAGE.read_text())
    return {tuple(sorted((one, other))) for one, rest in sentences for other in re.findall(r"`([\w-]+)`", rest)}


def check_floors(report, extra):
    """A floor that another package's floor overrules would never be tested."""
    wanted = requirements(extra)
    oldest = resolve(wanted, "lowest-direct") or {}
    for name, floor in floors(wanted).items():
        found = oldest.get(name)
        report.check(f"{extra} can have {name} {floor}", f"{found}.".startswith(f"{floor}."), found)


def main():
    arguments(__doc__)
    report = Report("extra-pairs")
    if not UV:
        return report.absent("uv is missing")
    for planted, owner in (("httpx<0.20", "ours"), ("crewai>=999", "theirs")):
        found = whose_conflict([*for_skills(requirements("crewai")), planted])
        report.check(f"the planted conflict {planted} is {owner}", found == owner, found)
    for extra in sorted(EXTRAS.keys() - {"all"}):
        check_floors(report, extra)
    theirs = set()
    for pair in itertools.combinations(sorted(EXTRAS), 2):
        owner = whose_conflict(for_skills(requirements(*pair)))
        report.check(f"no bound of ours keeps {' and '.join(pair)} apart", owner != "ours")
        if owner == "theirs":
            theirs.add(pair)
    named = conflicts_in_manual()
    report.check("the manual names the other projects' conflicts", named == theirs, f"{named=}, {theirs=}")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
