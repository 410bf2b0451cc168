#!/usr/bin/env python3
"""Counts the work of one call in the node, the client cores and Python, and fails above a budget. A Python caller sends
echoes of 1 KiB to a Python worker, 64 at a time, with credentials and TLS. The counts require no quiet machine.
--package DIR: another Python package.  --figures FILE: also writes the counts there, as JSON."""

# /// rows
# [call-counts]
# shows = "a call's copies, retains, hashes, allocations and bytecodes stay within their budgets"
# cores = 1
# seconds = 300
# ///

import argparse
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile
from typing import Any

from harness.call_counters import CallCounters
from harness.credentials import Root
from harness.node import ROOT, Report, _die_with_parent, arguments
from harness.secure_node import SecureNode

IN_FLIGHT = 64
ROUNDS = 10
CALLS = IN_FLIGHT * ROUNDS
# Timers and split batches only add work, so the least of several samples is the steadiest figure.
SAMPLES = 5

# Each budget is a tenth or more above its count. Between a starved machine and processes that preempt each other,
# the counts differ by 3 %, and the node's allocations by 20 %: some are for each batch, and a node that runs at once
# has small batches.
BUDGETS = {
    "node: bytes copied": 30_000,
    # One copy of a large struct, such as a queue's engine, for each call would exceed this.
    "node: copies of 2 KiB or more": 1,
    # The goal was 850. No function has many of these. A generated message releases each field, also an empty one.
    "node: retains and releases": 2_000,
    # The goal was 50. Clients choose the keys of calls, workers and accounts, so those tables require SipHash.
    "node: hashes": 118,
    # The goal was 30. The seven messages of a call, their frames and their log entries alone make about 25.
    "node: allocations": 55,
    # The goals were 1,000 and 75. The rest is spread over the fields of generated messages, and over ids and nonces,
    # which the messages and both cryptographic back ends take as arrays.
    "both cores: retains and releases": 1_550,
    "both cores: allocations": 108,
    # The goal was 1,700. The count includes asyncio and the loop that makes the calls.
    "Python, caller and worker: bytecodes": 2_150,
}


class CountedAgent:
    """A process of harness/counted_agent.py, which stops with the stack."""

    def __init__(self, stack: contextlib.ExitStack, role: str, environment: dict[str, str], **settings: object) -> None:
        command = [sys.executable, "-P", str(ROOT / "Tests/System/harness/counted_agent.py"), role]
        pipe = subprocess.PIPE
        self._process = stack.enter_context(
            subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment, preexec_fn=_die_with_parent)
        )
        stack.callback(self._process.kill)
        self.pid = self._process.pid
        self.ask(settings | {"name": role, "nearest": False})

    def ask(self, message: object) -> Any:
        assert self._process.stdin and self._process.stdout
        print(json.dumps(message), file=self._process.stdin, flush=True)
        if line := self._process.stdout.readline():
            return json.loads(line)
        raise RuntimeError(f"an agent has exited with {self._process.wait()}")


def count_native(
    counters: CallCounters, node: SecureNode, caller: CountedAgent, worker: CountedAgent
) -> dict[str, int]:
    before = {pid: counters.read(pid) for pid in (node.pid, caller.pid, worker.pid)}
    caller.ask(["call", IN_FLIGHT, ROUNDS])
    at_node, at_caller, at_worker = (counters.read(pid).since(earlier) for pid, earlier in before.items())
    return {
        "node: bytes copied": at_node.copied_bytes,
        "node: copies of 2 KiB or more": at_node.large_copies,
        "node: retains and releases": at_node.references,
        "node: hashes": at_node.hashes,
        "node: allocations": at_node.allocations,
        "both cores: retains and releases": at_caller.references + at_worker.references,
        "both cores: allocations": at_caller.allocations + at_worker.allocations,
    }


def count_python(caller: CountedAgent, worker: CountedAgent) -> dict[str, int]:
    """Tracing allocates, so it has rounds of its own."""
    for agent in (caller, worker):
        agent.ask(["start_tracing"])
    caller.ask(["call", IN_FLIGHT, ROUNDS])
    return {"Python, caller and worker: bytecodes": sum(agent.ask(["stop_tracing"]) for agent in (caller, worker))}


def measure(a: argparse.Namespace, stack: contextlib.ExitStack) -> dict[str, float]:
    """Returns the counts of one call."""
    programs = pathlib.Path(a.bin).resolve()
    folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ph-counts-")))
    counters = CallCounters(folder, programs / "posthoused")
    node = SecureNode(a, folder)
    node.environment = counters.environment
    # With one loop, no count depends on where the queue's name and the connections fall.
    node.extra += ["--set", "loops=1"]
    stack.enter_context(node)
    node.create_tenant("acme")
    root = Root(a.bin, folder, node.admin, node.tls_url)
    environment = os.environ | counters.environment
    environment["PYTHONPATH"] = a.package
    environment["POSTHOUSE_AGENT_LIBRARY"] = str(programs / "libposthouse_agent.so")
    environment["XDG_STATE_HOME"] = str(folder)

    def start(role: str, *rights: str) -> CountedAgent:
        return CountedAgent(stack, role, environment, credential=root.create(role, "--ca", node.authority, *rights))

    worker = start("worker", "--serve", "echo")
    caller = start("caller")
    caller.ask(["call", IN_FLIGHT, ROUNDS])
    samples = [count_native(counters, node, caller, worker) | count_python(caller, worker) for _ in range(SAMPLES)]
    return {name: min(sample[name] for sample in samples) / CALLS for name in BUDGETS}


def main() -> int:
    a = arguments(__doc__ or "", package=str(ROOT / "python"), figures="")
    report = Report("call-counts")
    with contextlib.ExitStack() as stack:
        counts = measure(a, stack)
    if a.figures:
        pathlib.Path(a.figures).write_text(json.dumps(counts))
    for name, budget in BUDGETS.items():
        # A count of 0 means that the counter has missed its functions.
        report.check(f"{name}: at most {budget:,}", 0 < counts[name] <= budget, f"{counts[name]:,.1f}")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
