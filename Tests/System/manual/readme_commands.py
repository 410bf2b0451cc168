#!/usr/bin/env python3
"""Extracts the commands of the pages in PAGES and runs them in the order of the page.

A ```bash block is run when the line before it is an HTML comment that says so:

    <!-- run -->             run it; every line must succeed
    <!-- run: server -->     start it; it must print READY; it runs while the page's other blocks do
    <!-- run: package -->    packages.py runs it, and `run: service` too
    <!-- skip: WHY -->       shown only; every other bash block is a mistake

Commands use the default addresses and `.build/release` on PATH is given; HOME and the data directory are
temporary. The example that the README's first screen quotes is run too."""

# /// rows
# [readme]
# shows = "a node run by hand; no unmarked command in the README"
# tier = "ci"
# pages = true
# alone = true
# seconds = 300
# ///

import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile

from harness.node import ROOT, Report, _die_with_parent, arguments, poll
from harness.transcript import is_free

PAGES = ["README.md", "docs/operating/install.md", "docs/compatibility/README.md"]
BLOCK = re.compile(r"(?:^<!-- (run|run: (?:server|package|service)|skip: [^\n]+?) -->\n)?^```bash\n(.*?)^```$", re.M | re.S)
# The default port of the registry lies in the range from which the kernel takes ports for connections.
REGISTRY_PORT = 50052




def blocks(page: str) -> list[tuple[str, str, int]]:
    """(mark, text, line) of every bash block."""
    source = (ROOT / page).read_text()
    return [(match.group(1) or "", match.group(2), source[:match.start(2)].count("\n") + 1)
            for match in BLOCK.finditer(source)]


def run_page(page: str, programs: str, report: Report) -> None:
    home = tempfile.mkdtemp(prefix="posthouse-readme-")
    environment = {**os.environ, "HOME": home, "PATH": f"{programs}:{os.environ['PATH']}",
                   "POSTHOUSE_DATA": os.path.join(home, "data"), "NO_COLOR": "1"}
    servers: list[subprocess.Popen] = []
    try:
        for mark, text, line in blocks(page):
            where = f"{page}:{line}"
            first = text.strip().splitlines()[0][:70]
            if mark.startswith("skip") or mark in ("run: package", "run: service"):
                continue
            if not mark:
                report.check(f"{where}: marked as run or skip", False, first)
            elif mark == "run: server":
                # An earlier test's connection keeps its port for a minute after it has ended (TIME_WAIT).
                if not servers:
                    poll(70, lambda: is_free(REGISTRY_PORT))
                log_path = os.path.join(home, f"server-{len(servers)}.log")
                with open(log_path, "wb") as log:
                    servers.append(subprocess.Popen(
                        ["bash", "-ec", "exec " + text.strip()], cwd=ROOT, env=environment, stdout=log,
                        stderr=subprocess.STDOUT, preexec_fn=_die_with_parent))
                ready = poll(30, lambda: "READY " in pathlib.Path(log_path).read_text())
                report.check(f"{where}: {first}", ready, pathlib.Path(log_path).read_text()[-300:])
            else:
                done = subprocess.run(["bash", "-euo", "pipefail", "-c", text], cwd=ROOT, env=environment,
                                      capture_output=True, text=True, timeout=120)
                report.check(f"{where}: {first}", done.returncode == 0,
                             "" if done.returncode == 0 else (done.stdout + done.stderr)[-500:])
    finally:
        for server in servers:
            server.terminate()
            try:
                server.wait(15)
            except subprocess.TimeoutExpired:
                server.kill()
                server.wait()
        shutil.rmtree(home, ignore_errors=True)


def run_quoted_example(programs: str, report: Report) -> None:
    """ops/dev/docs_check.py checks that the README's block is an excerpt of this example."""
    is_quoted = "<!-- excerpt: examples/partner/refund.py -->" in (ROOT / "README.md").read_text()
    report.check("the README quotes examples/partner", is_quoted)
    environment = {"POSTHOUSE_AGENT_LIBRARY": f"{programs}/libposthouse_agent.so", **os.environ,
                   "PATH": f"{programs}:{os.environ['PATH']}", "PYTHON": sys.executable,
                   "PYTHONPATH": str(ROOT / "python")}
    # `timeout` signals the script's node, too.
    done = subprocess.run(["timeout", "120", ROOT / "examples/partner/run.sh"], env=environment,
                          capture_output=True, text=True)
    is_right = done.returncode == 0 and done.stdout == "Acme asks: Refund order 7?\nGlobex gets: refunded\n"
    report.check("examples/partner asks and refunds", is_right, done.stderr if is_right else done)


def main() -> int:
    a = arguments(__doc__)
    report = Report("commands of the documents")
    for page in PAGES:
        run_page(page, str(pathlib.Path(a.bin).resolve()), report)
    run_quoted_example(str(pathlib.Path(a.bin).resolve()), report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
