#!/usr/bin/env python3
"""Callers and workers of version 0.4.0 and of this one park calls for each other, at old nodes and at upgraded ones.
Each call resumes with the other version. Children, users and last turns meet old nodes and old workers."""

# /// rows
# [parked-versions]
# shows = "agents of 0.4.0 with new ones; their parked calls resume"
# needs = ["release 0.4.0"]
# cores = 1
# seconds = 3600
# ///

from __future__ import annotations

import asyncio
import itertools
import secrets
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

from harness.cluster import NODES
from harness.deployment import Deployment, Peer, deployed, until
from harness.history import Version, released
from harness.lazy_package import posthouse
from harness.node import ROOT, Report, arguments
from harness.rollouts import outcome, stop, upgrade

PROGRAM = [sys.executable, ROOT / "Tests/System/harness/parking_peer.py"]
OTHER = {"old": "new", "new": "old"}


class Job(NamedTuple):
    """`skill` is the version of the worker that parks the job, and `caller` that of its caller."""

    skill: str
    caller: str
    purpose: str

    @property
    def key(self) -> str:
        return f"{self.purpose}, {self.caller} caller, {self.skill} worker"


def pairs(purpose: str) -> list[Job]:
    return [Job(skill, caller, purpose) for skill, caller in itertools.product(OTHER, OTHER)]


def result_of(call_id: str | None, answer: object, user: str | None = None) -> list[object]:
    return ["before", {"answer": answer, "ids": [call_id, call_id], "user": user}]


class Checks:
    def __init__(self, report: Report, deployment: Deployment, old: Version, agent: posthouse.Agent) -> None:
        self.report = report
        self.deployment = deployment
        self.versions = {"old": old, "new": deployment.version}
        self.agent = agent

    async def serve(self, version: str, skill: str, **options: Any) -> Peer:
        return await self.deployment.serve(self.versions[version], program=PROGRAM, skill=skill, **options)

    async def run_caller(self, version: str, parks: Sequence[Job] = (), answers: Sequence[Job] = ()) -> None:
        names = {"parks": parks, "answers": answers}
        options = {name: [[job.skill, job.key] for job in jobs] for name, jobs in names.items()}
        caller = self.deployment.start("caller", self.versions[version], program=PROGRAM, **options)
        if not await until(caller.has_ended, 300) or caller.process.returncode:
            raise RuntimeError(f"the {version} caller has failed: {caller}")

    def check_results(self, jobs: list[Job], claim: str) -> None:
        ids = {line["key"]: line["id"] for line in self.deployment.events("parked")}
        results = {line["key"]: line["result"] for line in self.deployment.events("result")}
        for job in jobs:
            is_right = results[job.key] == result_of(ids[job.key], job.key)
            self.report.check(f"{job.key}: {claim}", is_right, "" if is_right else results[job.key])

    async def park(self, nodes: str) -> list[Job]:
        """Each caller finishes a job with each worker, and leaves another one parked. Returns the parked jobs."""
        finished = pairs(f"finished at {nodes} nodes")
        parked = pairs(f"parked at {nodes} nodes")
        for version in OTHER:
            own = [job for job in finished if job.caller == version]
            await self.run_caller(version, own + [job for job in parked if job.caller == version], own)
        self.check_results(finished, "it has its state, its answer and one id")
        return parked

    async def resume(self, jobs: list[Job]) -> None:
        workers = [await self.serve(OTHER[skill], skill) for skill in OTHER]
        for version in OTHER:
            await self.run_caller(version, answers=[job for job in jobs if job.caller != version])
        self.check_results(jobs, "the other caller and the other worker resume it")
        await stop(*workers)

    async def check_old_child(self, nodes: str) -> None:
        job = await self.agent.submit("parent", nodes, user="ann")
        [result] = await job.result(60, on_question=lambda question: question.value)
        is_right = result == result_of(result[1]["ids"][0], nodes, "ann")
        self.report.check(f"at {nodes} nodes, an old child has the user, and its question climbs", is_right, result)

    async def check_stop_of_old_child(self) -> None:
        def asking() -> int:
            return self.deployment.ask("queue", "show", "acme/old")["asking"]

        before = asking()
        job = await self.agent.submit("parent", "stopped")
        await job.question(60)
        is_parked = asking() == before + 1
        await job.cancel()
        self.report.check("an old child ends with its parent", is_parked and await until(lambda: asking() == before))

    async def check_last_turn(self) -> None:
        worker = await self.serve("new", "hooked", has_hook=True)
        job = await self.agent.submit("hooked", "stopped")
        await job.question(60)
        await stop(worker)
        older = await self.serve("old", "hooked")
        await job.cancel()
        await self.agent.call("hooked", "other", on_question=lambda _: True)
        seen = ({line["request"] for line in older.events("start")}, (await job.status()).last_turn)
        self.report.check("an old worker runs other calls, and gets no last turn", seen == ({"other"}, "pending"), seen)
        worker = await self.serve("new", "hooked", has_hook=True)
        await until(lambda: worker.events("abort"))
        self.report.check("a new worker runs the hook", [line["id"] for line in worker.events("abort")] == [job.id])

    async def run(self) -> None:
        workers = [await self.serve(version, version) for version in OTHER]
        await self.serve("new", "parent", child="old")
        parked = await self.park("old")
        await self.check_old_child("old")
        said = await outcome(self.agent.jobs("new"))
        self.report.check("an old node refuses a list clearly", "unimplemented" in said and "upgrade" in said, said)
        across = await self.agent.submit("parent", "across")
        await across.question(60)

        for node in NODES:
            is_up = await upgrade(self.deployment, node, str(self.deployment.version.programs))
            self.report.check(f"{node} is upgraded", is_up)
        [result] = await across.result(60, on_question=lambda question: question.value)
        self.report.check("a question that has climbed at old nodes gets its answer", result[1]["answer"] == "across")
        parked += await self.park("new")
        await self.check_old_child("new")
        await self.check_stop_of_old_child()
        listed = [job.handle.key for job in await self.agent.jobs("old", state="asking")]
        self.report.check("a list has the new caller's job", Job("old", "new", "parked at new nodes").key in listed)
        await stop(*workers)
        await self.resume(parked)
        await self.check_last_turn()


async def run(report: Report, deployment: Deployment, old: Version) -> None:
    secret = deployment.variables["POSTHOUSE_SKILL_SECRET"] = secrets.token_hex(32)
    async with deployment.agent("caller", skill_secret=secret) as agent:
        await Checks(report, deployment, old, agent).run()


def main() -> int:
    a = arguments(__doc__)
    report = Report("parked-versions")
    old = released("0.4.0")
    with deployed(a, nodes=old) as deployment:
        asyncio.run(run(report, deployment, old))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
