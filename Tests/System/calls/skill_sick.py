#!/usr/bin/env python3
"""Three nodes with TLS and four replicas under load. One replica freezes, one crashes on every hundredth input, and
one is redeployed every ten seconds. Every harmless call gets its result, and after one lease the frozen replica gets
nothing more."""

# /// rows
# [skill-sick]
# shows = "replicas freeze, crash and are redeployed: harmless calls get results"
# cores = 1.5
# seconds = 420
# full = 1500
# ///

from __future__ import annotations

import asyncio
import collections
import itertools
import os
import signal
import subprocess
import sys

from harness.cluster import stopped
from harness.deployment import Deployment, Peer, deployed, until
from harness.lazy_package import posthouse
from harness.node import Report, arguments

LEASE_SECONDS = 4
REDEPLOY_SECONDS = 10
CRASHES_EVERY = 100
TERMS = {"skills": ["work"], "lease": LEASE_SECONDS, "concurrency": 8}
IN_FLIGHT = 24
# A request is larger than all the pings that a frozen replica gets.
PADDING_BYTES = 2048


def unread_bytes(pid: int) -> list[int]:
    """What waits in each TCP socket of a process."""
    lines = subprocess.check_output(["ss", "-Htnp"], text=True).splitlines()
    return [int(line.split()[1]) for line in lines if f"pid={pid}," in line]


class Load:
    """Calls without a pause until `is_over`."""

    def __init__(self, agent: posthouse.Agent) -> None:
        self.agent = agent
        self.is_over = False
        self.numbers = itertools.count(1)
        self.answered = 0
        self.failures: dict[int, str] = {}

    async def lane(self) -> None:
        while not self.is_over:
            number = next(self.numbers)
            # The longer calls are in their handlers when a fault comes.
            seconds = 1 if number % 20 == 7 else 0.02
            request = {"id": number, "seconds": seconds, "padding": os.urandom(PADDING_BYTES // 2).hex()}
            try:
                echoed, _ = await self.agent.call("work", request, timeout=120)
                self.answered += 1
                if echoed != number:
                    self.failures[number] = f"the result of call {echoed}"
            except posthouse.PosthouseError as error:
                self.failures[number] = f"{error.code}: {error}"


class Supervisor:
    """Restarts the crashing replica, and redeploys another."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.crashed: list[Peer] = []
        self.replaced: list[Peer] = []

    async def restart(self, worker: Peer) -> None:
        while True:
            await asyncio.sleep(0.2)
            if worker.has_ended():
                self.crashed.append(worker)
                worker = self.deployment.start("worker", crashes_every=CRASHES_EVERY, **TERMS)

    async def redeploy(self, worker: Peer) -> None:
        while True:
            await asyncio.sleep(REDEPLOY_SECONDS)
            worker.process.terminate()
            self.replaced.append(worker)
            worker = await self.deployment.serve(**TERMS)


async def freeze(report: Report, worker: Peer, load: Load, supervisor: Supervisor, calls: int, faults: int) -> None:
    """Keeps the worker frozen for so many calls, and so many crashes and deployments."""
    pid = worker.process.pid
    with stopped(pid):
        await asyncio.sleep(LEASE_SECONDS)
        before = unread_bytes(pid)
        goal = load.answered + calls
        samples = []

        def is_enough() -> bool:
            # A socket that is reset loses its count.
            samples.append(sum(unread_bytes(pid)))
            return load.answered >= goal and min(len(supervisor.crashed), len(supervisor.replaced)) >= faults

        report.check("calls go on beside the faults", await until(is_enough, 120 + calls / 20), load.answered)
        growth = max(samples) - sum(before)
        is_spared = bool(before) and growth < PADDING_BYTES
        report.check("after one lease the frozen replica gets no call", is_spared, f"{growth} more bytes")
    first_new = next(load.numbers)
    is_back = await until(lambda: any(start["id"] > first_new for start in worker.events("start")))
    report.check("it gets calls again when it runs", is_back, "" if is_back else worker)


async def judge(report: Report, deployment: Deployment, load: Load, supervisor: Supervisor) -> None:
    harmed = [
        (number, text)
        for number, text in load.failures.items()
        if number % CRASHES_EVERY or not text.startswith("dead_letter")
    ]
    report.check("every harmless call gets its result", not harmed, harmed[:3] or "")
    await until(lambda: all(worker.has_ended() for worker in supervisor.replaced))
    cut_short = [
        worker
        for worker in supervisor.replaced
        if worker.process.returncode != 0 or len(worker.events("start")) != len(worker.events("end"))
    ]
    report.check("a redeployed replica finishes its calls and exits with 0", not cut_short, cut_short[:2] or "")
    expected = supervisor.replaced + [peer for peer in deployment.peers if peer.process.poll() == -signal.SIGKILL]
    ended = [peer for peer in deployment.peers if peer.process.returncode is not None and peer not in expected]
    report.check("no replica has failed otherwise", not ended, ended[:2] or "")
    attempts = collections.Counter((start["id"], start["attempt"]) for start in deployment.events("start"))
    repeated = [run for run, count in attempts.items() if count > 1]
    report.check("each start of a call has an attempt number of its own", not repeated, repeated[:5] or "")
    report.number(
        f"{load.answered} results, {len(load.failures)} failures, "
        f"{len(supervisor.crashed)} crashes, {len(supervisor.replaced)} deployments"
    )


async def run(report: Report, deployment: Deployment, calls: int, faults: int) -> None:
    await deployment.serve(**TERMS)
    frozen = await deployment.serve(**TERMS)
    crashing = await deployment.serve(crashes_every=CRASHES_EVERY, **TERMS)
    redeployed = await deployment.serve(**TERMS)
    supervisor = Supervisor(deployment)
    async with deployment.agent("caller") as agent, asyncio.TaskGroup() as tasks:
        load = Load(agent)
        lanes = [tasks.create_task(load.lane()) for _ in range(IN_FLIGHT)]
        duties = [tasks.create_task(supervisor.restart(crashing)), tasks.create_task(supervisor.redeploy(redeployed))]
        replicas = list(deployment.peers)
        report.check("four replicas share the calls", await until(lambda: all(one.events("start") for one in replicas)))
        await freeze(report, frozen, load, supervisor, calls, faults)
        load.is_over = True
        await asyncio.gather(*lanes)
        for duty in duties:
            duty.cancel()
    await judge(report, deployment, load, supervisor)


def main() -> int:
    a = arguments(__doc__)
    report = Report("skill-sick")
    is_proof = a.counts == "proof"
    with deployed(a) as deployment:
        asyncio.run(run(report, deployment, calls=20_000 if is_proof else 500, faults=12 if is_proof else 2))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
