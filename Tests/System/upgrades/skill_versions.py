#!/usr/bin/env python3
"""Callers and workers of version 0.2.0 and of this one call each other, while three nodes are upgraded one by one.
Each feature that an old node lacks gives a clear error, and works after the upgrade."""

# /// rows
# [skill-versions]
# shows = "agents of 0.2.0 with new ones, through a rolling upgrade"
# needs = ["release 0.2.0"]
# cores = 1
# seconds = 3600
# full = 3600
# ///

from __future__ import annotations

import asyncio
import subprocess
import sys
import uuid

from harness.cluster import NODES
from harness.deployment import Deployment, deployed, until
from harness.history import Version, released
from harness.lazy_package import posthouse
from harness.node import Report, arguments
from harness.rollouts import SKILLS, calls_go_on, outcome, upgrade

FEATURES = {"delay": 0.1, "affinity": "a", "group": "g", "strict_key": True}


class Features:
    """Tries what version 0.2.0 lacks."""

    def __init__(self, report: Report, deployment: Deployment, agent: posthouse.Agent) -> None:
        self.report = report
        self.deployment = deployment
        self.agent = agent
        self.refused_ids: set[str] = set()

    async def submit(self, skill: str, name: str) -> None:
        key = uuid.uuid4().hex
        self.refused_ids.add(key)
        handle = await self.agent.submit(skill, {"id": key}, key=key, **{name: FEATURES[name]})
        self.refused_ids.remove(key)
        await handle.result(wait=60)

    async def outcomes(self, skill: str) -> dict[str, str]:
        found = {name: await outcome(self.submit(skill, name)) for name in FEATURES}
        return found | {"status": await outcome(self.agent.handle(skill, "any").status())}

    async def check_refused(self) -> None:
        for name, said in (await self.outcomes("new")).items():
            is_clear = said.startswith("unimplemented") and name.split("_")[0] in said and "upgrade" in said.lower()
            self.report.check(f"an old node refuses {name} clearly", is_clear, said)

    async def check_all(self, what: str, *allowed: str) -> None:
        found = [said for skill in SKILLS for said in (await self.outcomes(skill)).values()]
        wrong = [said for said in found if not said.startswith(allowed)]
        self.report.check(what, not wrong, wrong[:2] or f"{found.count('done')} of {len(found)} work")

    def check_inspection(self) -> None:
        program = self.deployment.version.programs / "posthouse"
        for node in NODES:
            line = [
                program,
                "queue",
                "calls",
                "acme/new",
                "--admin-socket",
                self.deployment.cluster[node].admin,
            ]
            done = subprocess.run(line, capture_output=True, text=True, timeout=60)
            is_clear = "upgrade" in done.stderr if done.returncode else len(done.stdout.splitlines()) > 1
            self.report.check(f"{node} lists calls, or asks for an upgrade", is_clear, done.stderr)

    async def check_handles(self, where: str) -> None:
        handle = await self.agent.submit("old", {"id": "handled"})
        result = await handle.result(wait=60)
        parts = [part async for part in handle.stream(wait=60)]
        self.report.check(f"{where}, a handle has result and stream", result[0] == "handled" and parts == result)
        unknown = self.agent.handle("old", "unknown")
        said = await outcome(unknown.result(wait=60))
        self.report.check("an unknown key is not found", said.startswith("not_found"), said)
        endless = await self.agent.submit("old", {"id": "endless", "seconds": 3600})
        found = [await endless.cancel(), await unknown.cancel()]
        self.report.check("cancel says whether it found the call", found == [True, False], found)

    async def check_warnings(self) -> None:
        """What a handler asks of an old node cannot be refused to the caller, so the worker logs it."""

        @self.agent.skill("local")
        async def handler(call: posthouse.Call) -> int:
            call.report_progress("half")
            if call.attempt == 1:
                raise posthouse.Retry(after=0.1, counts=False)
            return call.attempt

        await self.agent.start()
        self.report.check("progress and a pause do not fail a call", await self.agent.call("local", None) == 2)
        log = self.deployment.folder / "log"
        has_warned = await until(lambda: all(word in log.read_text() for word in ("progress", "attempt")), 10)
        self.report.check("the worker logs that the node lacks them", has_warned, log.read_text()[-600:])


async def run(report: Report, deployment: Deployment, old: Version, programs: str, count: int) -> None:
    gate = deployment.folder / "gate"
    stop_file = deployment.folder / "stop"
    workers = [await deployment.serve(old, skills=["old", "both"]), await deployment.serve(skills=["new", "both"])]
    versions = [line["version"] for line in deployment.events("serving")]
    report.check("workers of both versions serve", versions == ["0.2.0", posthouse.__version__], versions)
    callers = [deployment.start("caller", version, skills=SKILLS, stop_file=str(stop_file)) for version in (old, None)]
    report.check("at old nodes, both versions call each other", await calls_go_on(callers, workers, count))
    async with deployment.agent("explorer") as agent:
        features = Features(report, deployment, agent)
        await features.check_refused()
        await features.check_handles("at old nodes")
        await features.check_warnings()
        jobs = [await agent.submit(skill, {"id": skill, "gate": str(gate)}) for skill in SKILLS]
        # With its owner first, a new node has this queue while its replicas are old.
        owner = deployment.owner("both")
        for node in sorted(NODES, key=lambda name: name != owner):
            goes_on = await upgrade(deployment, node, programs) and await calls_go_on(callers, workers, count)
            report.check(f"all calls go on after the upgrade of {node}", goes_on)
            await features.check_all("each feature works or is refused", "done", "unimplemented")
            await asyncio.to_thread(features.check_inspection)
        await features.check_all("at new nodes every feature works, also with old workers", "done")
        await features.check_handles("at new nodes")
        gate.touch()
        results = [(await job.result(wait=60))[0] for job in jobs]
        report.check("jobs that ran through the whole upgrade have their results", results == SKILLS)
    stop_file.touch()
    await until(lambda: all(caller.has_ended() for caller in callers), 150)
    is_well = [peer.process.poll() for peer in workers + callers] == [None, None, 0, 0]
    report.check("no agent has failed", is_well, "" if is_well else deployment.peers)
    wrong = deployment.events("wrong")
    report.check("every call has the right result or error", not wrong, wrong[:3] or "")
    started = {line["id"] for line in deployment.events("start")}
    report.check("no refused call has run", features.refused_ids.isdisjoint(started))
    report.number(f"{len(deployment.events('result'))} calls")


def main() -> int:
    a = arguments(__doc__)
    report = Report("skill-versions")
    old = released("0.2.0")
    with deployed(a, nodes=old) as deployment:
        asyncio.run(run(report, deployment, old, a.bin, 100 if a.counts == "proof" else 3))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
