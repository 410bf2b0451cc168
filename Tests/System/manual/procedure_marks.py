#!/usr/bin/env python3
"""Each block of commands in docs/operating is run by a named test, or is skipped with a reason. Starts no node.

--list all   also prints what runs each block"""

# /// rows
# [procedure-marks]
# shows = "each block of commands in docs/operating is run, or says why not"
# tier = "test"
# build = "none"
# pages = true
# seconds = 60
# ///

import sys

from harness.manual_blocks import all_blocks, parse
from harness.node import Report, arguments
from harness.scenarios import SCENARIOS

WRONG_MARKS = ["", "skip: ", "skip: absent.py runs it", "run", "run: absent on n1", "run: disk on nowhere"]


def main() -> int:
    a = arguments(__doc__, list="")
    report = Report("procedure-marks")
    procedures = {name for scenario in SCENARIOS for name in scenario.procedures}
    blocks = all_blocks()
    for block in blocks:
        if problem := block.problem(procedures):
            report.check(str(block), False, f"{problem}; see harness/manual_blocks.py")
        elif a.list:
            print(f"{block!s:36}{block.fate}")
    unwritten = procedures - {block.procedure for block in blocks}
    report.check("each scenario has its blocks", not unwritten, ", ".join(sorted(unwritten)))
    for mark in WRONG_MARKS:
        (planted,) = parse("failures", f"1. A step:\n   <!-- {mark} -->\n   ```sh\n   posthouse check\n   ```\n")
        report.check(f"the marker {mark!r} is refused", planted.problem(procedures))
    report.number(f"{sum(block.mark.startswith('run') for block in blocks)} of {len(blocks)} blocks run")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
