"""The file of results, from which ops/dev/docs_figures.py writes the figures of the manual and the README."""

import argparse
import json
import os
import pathlib
import re
import subprocess
import sys
import time
from typing import Any

from harness.node import ROOT

FILE = "docs/benchmarks.json"
# A run changes these files itself.
OUTPUTS = (FILE, "docs/benchmarks.md", "docs/reference/benchmark-results.md", "README.md")


def busy_cores() -> float:
    """The cores that the whole machine uses in the next half second."""

    def idle_seconds() -> float:
        return float(pathlib.Path("/proc/uptime").read_text().split()[1])

    began = time.monotonic()
    before = idle_seconds()
    time.sleep(0.5)
    return max(0, os.cpu_count() - (idle_seconds() - before) / (time.monotonic() - began))


def commit() -> str:
    def git(*words: str) -> str:
        return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True).stdout.strip()

    changes = git("status", "--porcelain", "--untracked-files=no", ".", *(f":!{name}" for name in OUTPUTS))
    return (git("rev-parse", "--short=7", "HEAD") or "unknown") + ("-dirty" if changes else "")


def conditions(options: argparse.Namespace, nodes: int, syncs: bool) -> dict[str, Any]:
    """Call it while none of the benchmark's servers runs, so that the busy cores are those of other work."""
    model = re.search(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text())
    return {
        "nodes": nodes,
        "syncs": syncs,
        "commit": commit(),
        "date": time.strftime("%F"),
        "machine": f"{os.cpu_count()} cores, {model[1] if model else os.uname().machine}",
        # The kernel may still be cleaning up after the last servers.
        "busy_cores": round(min(busy_cores() for _ in range(3)), 2),
        "rounds": options.rounds,
        "seconds": options.secs,
        "settings": options.set,
    }


def save(result: dict[str, Any]) -> None:
    """Replaces one row of the file, and updates the pages."""
    file = ROOT / FILE
    rows = json.loads(file.read_text()) if file.exists() else {}
    rounded = json.loads(json.dumps(result), parse_float=lambda text: float(f"{float(text):.5g}"))
    rows[f"{result['row']}/{result['nodes']}"] = rounded
    text = json.dumps(dict(sorted(rows.items())), indent=1)
    # Each innermost object or list goes on one line.
    text = re.sub(r"[\[{][^\[\]{}]*[\]}]", lambda match: json.dumps(json.loads(match[0])), text)
    draft = file.with_suffix(".new")
    draft.write_text(text + "\n")
    draft.replace(file)
    subprocess.run([sys.executable, ROOT / "ops/dev/docs_figures.py"], check=True)
