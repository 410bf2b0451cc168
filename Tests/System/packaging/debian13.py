#!/usr/bin/env python3
"""This checkout, built without optimisation in the bare Debian 13 of ops/dev/debian13. Needs root.
--only names steps; a second run builds only what has changed."""

# /// rows
# [debian13]
# shows = "a build in a bare Debian 13: the demo, QUIC, the packages"
# tier = "proof"
# needs = ["root", "network"]
# reads = ["."]
# seconds = 5400
# ///

import os
import subprocess
import sys

from harness.node import ROOT, Report, arguments

STEPS = {
    "demo": "make demo",
    "quic": "ops/dev/test QuicTests P2PTests TransportTests",
    "deb": "make deb && apt-get install --simulate ./build/deb/*.deb && rm -rf build/unpacked"
    " && dpkg-deb --extract build/deb/*.deb build/unpacked && build/unpacked/usr/bin/posthoused --version",
    "nodejs": "ops/dev/setup ci && .venv/bin/python Tests/System/clients/node_package.py"
    " --bin .build/unoptimised/release --parts python,suite,examples",
}


def main() -> int:
    chosen = arguments(__doc__, only=",".join(STEPS)).only.split(",")
    if unknown := set(chosen) - set(STEPS):
        sys.exit(f"no such step: {', '.join(sorted(unknown))}; there are {', '.join(STEPS)}")
    report = Report("Debian 13")
    if os.geteuid() != 0:
        return report.skip("needs root")
    for name in chosen:
        done = subprocess.run(
            [ROOT / "ops/dev/debian13", "sh", "-c", STEPS[name]],
            env=os.environ | {"POSTHOUSE_UNOPTIMISED": "1"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        said = done.stdout.strip()
        report.check(name, done.returncode == 0, said[-3000:] if done.returncode else said.rpartition("\n")[2])
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
