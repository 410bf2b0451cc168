#!/usr/bin/env python3
"""Runs examples/regions/run.sh, which cuts one of three regions off and then loses it."""

# /// rows
# [regions-example]
# shows = "the example of three regions"
# alone = true
# seconds = 600
# ///

import os
import pathlib
import subprocess
import sys

from harness.node import ROOT, Report
from harness.package import package_variables, use_package
from harness.transcript import matches

EXPECTED = """
A caller in eu hears: hello from eu
A caller in us hears: hello from us
A caller in ap hears: hello from ...
While eu is cut off, its caller hears: hello from eu,hello from eu
After the loss of eu, its caller hears: hello from us
The job's result has survived the region.
"""


def main():
    programs = pathlib.Path(use_package(__doc__).bin).resolve()
    report = Report("the example of three regions")
    variables = package_variables() | {"PATH": f"{programs}:{os.environ['PATH']}", "PYTHON": sys.executable}
    script = ROOT / "examples/regions/run.sh"
    done = subprocess.run([script], env=os.environ | variables, capture_output=True, text=True)
    report.check("the script succeeds", done.returncode == 0, done.stderr)
    report.check("each caller hears the region that the script says", matches(EXPECTED, done.stdout), done.stdout)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
