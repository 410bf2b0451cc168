#!/usr/bin/env python3
"""Programs without settings, in Python and in Node.js, start before `posthouse dev` and then use it.

They dial the default port, so the test has a network of its own. Needs root."""

# /// rows
# [dev-early]
# shows = "programs without settings start before posthouse dev"
# needs = ["root"]
# seconds = 240
# ///

import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile

from harness.network import enter_own_network, ip
from harness.node import ROOT, Report, poll
from harness.package import SOON, package_variables, use_package

PYTHON = """import posthouse
with posthouse.BlockingAgent("python") as agent:
    agent.skill("python")(lambda call: call.caller.tenant)
    agent.start()
    print("tenant", agent.call("python"))
"""
NODEJS = """import { Agent } from "posthouse";
const agent = await Agent.open("nodejs");
await agent.skill("nodejs", (call) => call.caller.tenant).start();
console.log("tenant", await agent.call("nodejs"));
await agent.close();
"""
PROGRAMS = {"Python": [sys.executable, "-c", PYTHON], "Node.js": ["node", "--input-type=module", "--eval", NODEJS]}


def run(report: Report, stack: contextlib.ExitStack, programs: pathlib.Path) -> None:
    home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    variables = package_variables() | {"HOME": str(home), "PATH": os.environ["PATH"]}

    def start(name: str, words: list[str]) -> None:
        with (home / name).open("w") as log:
            process = stack.enter_context(subprocess.Popen(words, cwd=home, env=variables, stdout=log, stderr=log))
        stack.callback(process.terminate)

    def expect(name: str, what: str, words: str) -> None:
        has_said = poll(2 * SOON, lambda: words in (home / name).read_text())
        report.check(f"{name} {what}", has_said, "" if has_said else (home / name).read_text())

    (home / "node_modules").mkdir()
    subprocess.run([ROOT / "ops/dev/node", "--folder", home / "node_modules/posthouse", programs], check=True)
    for name, words in PROGRAMS.items():
        start(name, words)
        expect(name, "says what it waits for", "run `posthouse dev`")
    start("dev", [str(programs / "posthouse"), "dev"])
    for name in PROGRAMS:
        expect(name, "uses the node once that runs", "tenant dev")
    report.check("no state is left outside its folder", not (home / ".local/state/posthouse/agents").exists())


def main() -> int:
    a = use_package(__doc__)
    report = Report("dev-early")
    if reason := enter_own_network():
        return report.skip(f"NOT RUN: {reason}")
    ip("link", "set", "lo", "up")
    with contextlib.ExitStack() as stack:
        run(report, stack, pathlib.Path(a.bin).resolve())
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
