#!/usr/bin/env python3
"""An agent ends between any two of its steps (writes to its directory, calls and messages to the relay) while it
founds, joins, adds, sends, receives and commits: killed with -9; with a power cut, which takes writes that were not
synced; and put back from a copy made at that step. It comes back with its channels and messages, and a recording member
sees no key twice. A spread of the steps (ci), all of them (proof)."""

# /// rows
# [mls-steps]
# shows = "an agent that ends at any step comes back, and uses no key twice"
# tier = "ci"
# programs = ["agentproof"]
# cores = 1.5
# seconds = 240
# full = 3600
# http3 = true
# ///

import argparse
import re
import subprocess
import sys

from harness.disks import state_folder
from harness.node import Node, Report, _die_with_parent, arguments

WAYS = {"kill": "killed with -9", "power": "the machine's power cut", "backup": "put back from a copy"}


def walk(
    report: Report, a: argparse.Namespace, node: Node, key: str, way: str, every: int, first: int, state: str
) -> None:
    command = [f"{a.bin}/agentproof", "steps", "--nodes", f"{node.grpc},{node.http}", "--key", key]
    command += ["--jwt", node.token(key), "--state", state, "--way", way, "--every", str(every), "--first", str(first)]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, preexec_fn=_die_with_parent, check=False)
    last = done.stdout.strip().splitlines()[-1] if done.stdout.strip() else "nothing was said"
    found = re.match(r"DONE \w+: (\d+) steps, (\d+) keys", last)
    # The agent takes more than 60 steps: fewer would mean that it was not stopped.
    enough = found is not None and int(found[1]) >= 60 // every and int(found[2]) > 0
    report.check(f"{WAYS[way]} at each step", done.returncode == 0 and enough, last)
    if found:
        report.number(f"{way}: {found[1]} steps")


def main() -> int:
    a = arguments(__doc__, every=0, first=0, only=",".join(WAYS))
    report = Report("an agent that ends at a step")
    every = a.every or (9 if a.counts == "ci" else 1)
    with Node(a.bin, keep=a.keep) as node:
        key = node.create_tenant("acme")
        for number, way in enumerate(a.only.split(",")):
            state = state_folder()
            walk(report, a, node, key, way, every, a.first or 1 + number * every // 3, state)
            if not a.keep:
                subprocess.run(["rm", "-rf", state], check=False)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
