#!/usr/bin/env python3
"""This checkout, cross-built by ops/dev/arm64 and run under qemu, alone and beside the programs of --bin. Needs root.
Emulation does not have Arm's weaker ordering of memory."""

# /// rows
# [arm64]
# shows = "a cross build for arm64 answers calls under qemu"
# tier = "proof"
# needs = ["root", "network"]
# reads = ["Tests/Released"]
# seconds = 5400
# ///

import contextlib
import functools
import json
import os
import pathlib
import platform
import subprocess
import sys
import tempfile

from harness.node import ROOT, Node, Report, arguments

EXAMPLE = ROOT / "examples/00_call_a_skill.py"


def agent_environment(node, key, programs, name):
    return {
        "PATH": os.environ["PATH"],
        "HOME": node.home,
        "POSTHOUSE_DATA_DIR": f"{node.home}/{name}",
        "PYTHONPATH": str(ROOT / "python"),
        "POSTHOUSE_AGENT_LIBRARY": f"{programs}/libposthouse_agent.so",
        "POSTHOUSE_RELAY": f"http://{node.grpc}",
        "POSTHOUSE_URL": f"http://{node.http}",
        "POSTHOUSE_API_KEY": key,
    }


@contextlib.contextmanager
def serving(command, environment):
    with subprocess.Popen(command, env=environment) as worker:
        try:
            yield
        finally:
            worker.kill()


def check_released_data(report, programs):
    """Opens only the single node: three emulated nodes can miss the time limit of their start."""
    sys.path.append(str(ROOT / "Tests/Released"))
    import released

    seen = released.Comparison()
    with tempfile.TemporaryDirectory() as folder:
        home = pathlib.Path(folder)
        released.unpack(ROOT / "Tests/Released/3eed38b.tar.xz", home)
        with released.alone(programs, home, released.clock_ahead(released.clock_offset(home))) as node:
            released.check_alone(released.Client(), node, json.loads((home / "want.json").read_text()), seen)
    report.check("data that x86-64 stored opens whole", seen.right and not seen.wrong, f"{seen.right} right")


def main() -> int:
    a = arguments(__doc__)
    report = Report("arm64")
    if platform.machine() == "aarch64":
        return report.skip("this machine is arm64, so the other tests cover it")
    if os.geteuid() != 0:
        return report.skip("needs root")
    built = subprocess.run([ROOT / "ops/dev/arm64"], capture_output=True, text=True)
    if not report.check(
        "the programs and the library build", built.returncode == 0, built.stdout or built.stderr[-3000:]
    ):
        return report.finish()
    arm = pathlib.Path(built.stdout.strip())

    def expect(claim, command, wanted, environment):
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=900)
        report.check(claim, done.returncode == 0 and wanted in done.stdout, (done.stdout + done.stderr)[-1000:])

    with Node(arm, keep=a.keep) as node:
        key = node.create_tenant("acme")
        agent = functools.partial(agent_environment, node, key)
        skill = [arm / "posthouse", "skill"]
        with serving([*skill, "serve", "shout", "--", "tr", "a-z", "A-Z"], agent(arm, "shouter")):
            expect("the command serves and calls", [*skill, "call", "shout", "café"], "CAFé", agent(arm, "shell"))
        node.kill9()
        node.start()
        example = [arm / "python3", EXAMPLE]
        heard = "guten Morgen"
        with serving([*example, "serve"], agent(arm, "worker")):
            expect("after kill -9, the library serves and calls", [*example, "call"], heard, agent(arm, "caller"))
            expect("x86-64 calls that worker", [sys.executable, EXAMPLE, "call"], heard, agent(a.bin, "native"))
    check_released_data(report, arm)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
