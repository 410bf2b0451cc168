#!/usr/bin/env python3
"""Two replicas of a worker and two of a caller, over TLS on three nodes, are replaced with the same, a renewed and a
rotated credential. Stored calls are answered, each idempotency key runs once, and every caller is verified.

Each process has an empty home, only read-only mounts, and POSTHOUSE_CREDENTIAL. Two further variables stand in for an
installed wheel. Needs root."""

# /// rows
# [credential-containers]
# shows = "read-only replicas: each key runs once"
# needs = ["root"]
# cores = 1
# seconds = 420
# full = 900
# ///

import collections
import contextlib
import os
import signal
import subprocess
import sys
from typing import Any

from harness.credentials import Root
from harness.deployment import Deployment, deployed
from harness.node import Report, arguments, poll
from harness.workload import Workload

SKILL = "charge"


class Service(contextlib.ExitStack):
    """The present replicas, and all that they and their predecessors have done."""

    def __init__(self, report: Report, deployment: Deployment, count: int) -> None:
        super().__init__()
        self.report = report
        self.deployment = deployment
        self.count = count
        self.workers: list[Workload] = []
        self.callers: list[Workload] = []
        self.everyone: list[Workload] = []
        self.fingerprints: set[str] = set()
        # The first result of each idempotency key.
        self.results: dict[str, Any] = {}

    def start_replicas(self, credential: str) -> list[Workload]:
        variables = self.deployment.version.variables | {"POSTHOUSE_CREDENTIAL": credential}
        replicas = [self.enter_context(Workload(variables, is_read_only=True)) for _ in range(2)]
        self.everyone += replicas
        return replicas

    def deploy(self, step: str, worker: str, caller: str) -> None:
        self.workers = self.start_replicas(worker)
        self.callers = self.start_replicas(caller)
        for started in [one.begin("serve", SKILL) for one in self.workers]:
            self.fingerprints.add(started.result(120))
        writable = [folder for one in self.workers + self.callers for folder in one.do("writable")]
        self.report.check(f"{step}: no replica can write a file", not writable, writable or "")

    def new_keys(self, prefix: str) -> list[str]:
        return [f"{prefix} {number}" for number in range(self.count)]

    def expect_results(self, what: str, keys: list[str], only_fetches: bool = False) -> None:
        """Both callers ask for all the keys at once."""
        asked = [
            (key, one.begin("result", SKILL, key) if only_fetches else one.begin("call", SKILL, key, key=key))
            for key in keys
            for one in self.callers
        ]
        wrong = []
        for key, future in asked:
            if error := future.exception(120):
                wrong.append((key, error))
            elif (result := future.result()) != self.results.setdefault(key, result) or result["input"] != key:
                wrong.append((key, result))
        self.report.check(what, not wrong, wrong[:2] or "")

    def replace(self, step: str, worker: str, caller: str, last_signal: signal.Signals | None) -> None:
        """Closes the workers, or gives one of them the signal. Then the callers store calls and are killed."""
        self.workers[0].stop()
        if last_signal:
            self.workers[1].process.send_signal(last_signal)
        else:
            self.workers[1].stop()
        stored = self.new_keys(f"{step}, stored")
        for future in [one.begin("submit", SKILL, key, key=key) for key in stored for one in self.callers]:
            future.result(120)
        for one in self.callers:
            one.kill()
        queue = self.deployment.ask("queue", "show", f"acme/{SKILL}")
        counts = f"{queue['waiting']} waiting, {queue['running']} leased"
        is_stored = queue["waiting"] + queue["running"] == len(stored)
        self.report.check(f"{step}: the relay has one open call for each key", is_stored, counts)
        if last_signal == signal.SIGSTOP:
            self.report.check(f"{step}: the frozen replica has got calls", queue["running"] or queue["retries"])
        self.deploy(step, worker, caller)
        self.expect_results(f"{step}: the stored calls are answered", stored, only_fetches=True)
        self.expect_results(f"{step}: every earlier key has its first result", list(self.results))
        self.expect_results(f"{step}: both callers get one result for a new key", self.new_keys(step))

    def expect_each_ran_once(self) -> None:
        for one in self.everyone:
            one.kill()
        runs = [run for one in self.everyone for run in one.runs]
        counts = collections.Counter(run["input"] for run in runs)
        self.report.check("each key has run once", counts == dict.fromkeys(self.results, 1), counts.most_common(1))
        callers = {tuple(run["caller"]) for run in runs}
        self.report.check("every caller was verified", callers == {("shop", "acme", True)}, callers)
        self.report.check("the skill has kept its fingerprint", len(self.fingerprints) == 1)
        warnings = [line for one in self.everyone for line in one.log().splitlines() if "generated" in line]
        self.report.check("no process has warned of a generated secret", not warnings, warnings[:1] or "")
        self.report.number(f"{len(runs)} keys, {len(self.everyone)} processes")


def run(service: Service, root: Root) -> None:
    worker = root.create("billing", "--serve", SKILL, "--ca", service.deployment.authority)
    caller = root.create("shop", "--ca", service.deployment.authority)
    service.deploy("first", worker, caller)
    service.expect_results("first: both callers get one result for a key", service.new_keys("first"))
    service.replace("same", worker, caller, None)
    worker, caller = map(root.renew, (worker, caller))
    service.replace("renewed", worker, caller, signal.SIGKILL)
    frozen = service.workers[1]
    service.replace("rotated", root.rotate(worker), root.rotate(caller), signal.SIGSTOP)
    runs = len(frozen.runs)
    frozen.process.send_signal(signal.SIGCONT)
    is_refused = poll(60, lambda: frozen.do("state", SKILL) == "refused", 0.2)
    service.report.check("thawed: the replica finds its generation outdated", is_refused)
    service.expect_results("thawed: new calls are answered", service.new_keys("thawed"))
    service.report.check("thawed: the replica runs nothing", len(frozen.runs) == runs)
    service.expect_each_ran_once()


def main() -> int:
    a = arguments(__doc__)
    report = Report("credential-containers")
    if os.geteuid() or subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode:
        return report.skip("a mount namespace requires root")
    with deployed(a) as deployment, Service(report, deployment, 100 if a.counts == "proof" else 10) as service:
        run(service, Root(a.bin, deployment.folder, deployment.cluster["n1"].admin, ",".join(deployment.urls)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
