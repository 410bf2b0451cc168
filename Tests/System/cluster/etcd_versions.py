#!/usr/bin/env python3
"""A new cluster runs the bundled etcd, whatever is on PATH. `check` names a node whose etcd cannot join it."""

# /// rows
# [etcd-versions]
# shows = "a new cluster runs the bundled etcd; check names a mismatch"
# seconds = 300
# ///

import pathlib
import shutil
import sys

from harness import etcd
from harness.cluster import NODES, Cluster
from harness.cluster_views import line
from harness.debian import run
from harness.node import Report, arguments


def main() -> int:
    a = arguments(__doc__)
    report = Report("etcd-versions")
    older = shutil.which("etcd")
    if not older or "Version: 3.4." not in run(older, "--version", check=False).stdout:
        return report.skip("the etcd on PATH is not 3.4")
    bundled = pathlib.Path(a.bin).resolve().parent / "lib/posthouse/etcd"
    if not bundled.exists():
        return report.absent(f"the pinned etcd at {bundled}")
    pinned = run(bundled, "--version").stdout.split()[2]
    with Cluster(a, report) as f:
        f.expect(
            "all report the pinned version",
            lambda: [p["version"] for p in etcd.metadata(f, "n1")["programs"]] == [pinned] * 3,
        )
        report.check("check has no line about it", not line(f, "n1", "etcd"))
        f["n3"].restart(f"cluster.etcd_program={older}")
        f.expect("check names both versions", lambda: f" on n3; {pinned} on n1, n2" in line(f, "n1", "etcd"))
        report.check("as a warning", line(f, "n1", "etcd").startswith("warning"), line(f, "n1", "etcd"))
        f["n3"].restart()
        f.expect("its advice repairs the cluster", lambda: etcd.votes(f, *NODES) and not line(f, "n1", "etcd"))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
