#!/usr/bin/env python3
"""The bridges of MCP and A2A during a rollout: the relay, the client or the first worker runs version 0.3.0."""

# /// rows
# [bridge-versions]
# shows = "MCP and A2A with a client, a worker or a relay of 0.3.0"
# needs = ["release 0.3.0"]
# cores = 1
# seconds = 3600
# ///

import contextlib
import json
import pathlib
import subprocess
import sys
import tempfile

from harness.history import Version, released
from harness.node import ROOT, Report
from harness.package import use_package

ARGUMENTS = use_package(__doc__)

from posthouse.testing import Relay  # noqa: E402

PEER = ROOT / "Tests/System/harness/bridge_peer.py"


def roll_out(report, stack, title, versions):
    relay = stack.enter_context(Relay(program=str(versions["relay"].programs / "posthoused")))
    store = tempfile.mkdtemp(dir=relay.directory)

    def start(name, role, credential):
        variables = versions[role].variables | {"POSTHOUSE_CREDENTIAL": credential, "HOME": tempfile.mkdtemp(dir=store)}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = stack.enter_context(
            subprocess.Popen([sys.executable, "-P", PEER, name], env=variables, cwd=store, **pipes)
        )
        stack.callback(process.kill)
        return process

    def expect(what, *wanted):
        found = client.stdout.readline().strip()
        report.check(f"{title}: {what}", found == json.dumps(wanted), found)

    def go_on():
        print(file=client.stdin, flush=True)

    credential = relay.credential("worker", ["shop", "desk"])
    first = start("a", "worker", credential)
    first.stdout.readline()
    client = start("client", "client", relay.credential("client"))
    expect("sessions, answers and cancellations need no slot", "TASK_STATE_CANCELED", "red a")
    start("b", "successor", credential).stdout.readline()
    go_on()
    expect("a context, a task and a session stay with their worker", "aaaaaa", True)
    first.terminate()
    go_on()
    expect("an answer reaches the draining worker", "red a")
    first.wait(90)
    go_on()
    expect("the session, the context and the stored task go on", "red b", "b", "b")


def main():
    report = Report("bridge-versions")
    old = released("0.3.0")
    new = Version(pathlib.Path(ARGUMENTS.bin).resolve(), ROOT / "python")
    for older in (["client"], ["worker"], ["relay"], ["relay", "client", "worker"]):
        versions = {role: old if role in older else new for role in ("relay", "client", "worker", "successor")}
        with contextlib.ExitStack() as stack:
            roll_out(report, stack, "old " + ", ".join(older), versions)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
