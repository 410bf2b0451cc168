"""The row `counts`, which shows the figures that Tests/System/calls/call_counts.py holds to their budgets."""

import functools
import json
import pathlib
import subprocess
import sys
import tempfile

from harness.node import ROOT


@functools.cache
def count(programs: pathlib.Path, package: str) -> dict[str, float]:
    """Runs once for each build, on a node of its own: further rounds would give the same counts."""
    with tempfile.TemporaryDirectory(prefix="ph-counts-") as folder:
        file = pathlib.Path(folder, "figures.json")
        script = ROOT / "Tests/System/calls/call_counts.py"
        command = [sys.executable, script, "--bin", programs, "--package", package, "--figures", file]
        # The script also fails above a budget, as a baseline may well be.
        done = subprocess.run(command, capture_output=True, text=True)
        if not file.exists():
            raise RuntimeError(f"cannot count the work of a call: {done.stderr[-1500:]}")
        return {f"{name}/call": value for name, value in json.loads(file.read_text()).items()}


def counts(system, _) -> dict[str, float]:
    return count(system.programs, system.environment["PYTHONPATH"])
