#!/usr/bin/env python3
"""ops/dev/cluster, which the demo and the tutorials use, starts, kills and ends its nodes."""

# /// rows
# [local-cluster]
# shows = "ops/dev/cluster: up, kill, start, a fourth node, and down"
# seconds = 300
# ///

import json
import re
import subprocess
import sys
import tempfile

from harness.cluster import NODES
from harness.node import ROOT, Report, _die_with_parent, arguments
from harness.usage import lives


def main():
    a, report = arguments(__doc__), Report("local-cluster")
    with tempfile.TemporaryDirectory() as home:
        command = [sys.executable, ROOT / "ops/dev/cluster", "--data", home, "--bin", a.bin]

        def run(*words):
            return subprocess.check_output([*command, *words], text=True, timeout=120)

        with subprocess.Popen(
            [*command, "up", "3"], stdout=subprocess.PIPE, text=True, preexec_fn=_die_with_parent
        ) as up:
            try:
                *lines, last = (up.stdout.readline() for _ in range(4))
                names = tuple(re.findall(r"NODE (\w+) grpc=\S+ http=\S+ registry=\S+ admin=", "".join(lines)))
                report.check("a line for each node, and then READY", (names, last) == (NODES, "READY\n"), lines)
                asked = [f"{a.bin}/posthouse", "ring", "show", "-o", "json", "--admin-socket", f"{home}/n1/admin.sock"]
                shares = sorted(node["slots"] for node in json.loads(subprocess.check_output(asked))["nodes"])
                report.check("nodes that join at once get equal shares", shares == [1365, 1365, 1366], shares)
                run("kill", "n2")
                report.check("status shows a killed node", lines[1].strip() + " down" in run("status"))
                report.check("it starts again at the same addresses", run("start", "n2") == lines[1])
                run("start", "n4")
                pids = [int(pid) for pid in re.findall(r"pid=(\d+)", run("status"))]
                report.check("a fourth node joins", len(pids) == 4, pids)
            finally:
                run("down")
            report.check("down leaves nothing", up.wait(60) == 0 and not any(map(lives, pids)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
