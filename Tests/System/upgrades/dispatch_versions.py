#!/usr/bin/env python3
"""Callers and workers of version 0.3.0 and of this one call each other in three regions, while the nodes are upgraded,
rolled back and upgraded again. Old workers gain the rule for starting a call, and failed jobs survive the rollback."""

# /// rows
# [dispatch-versions]
# shows = "agents of 0.3.0 and failed jobs: upgrade and rollback"
# needs = ["release 0.3.0"]
# cores = 1
# seconds = 3600
# ///

import asyncio
import json
import subprocess
import sys

from harness.cluster import NODES
from harness.deployment import deployed
from harness.history import released
from harness.node import Report, arguments
from harness.rollouts import PROGRAMS, REGIONS, SKILLS, calls_go_on, outcome, stop, upgrade


def change_queue(deployment, *words):
    """Runs the present `posthouse`, whatever version n1 has."""
    target = ["--admin-socket", deployment.cluster["n1"].admin, "-o", "json"]
    return json.loads(subprocess.check_output([deployment.version.programs / "posthouse", "queue", *words, *target]))


async def check_differing_workers(report, deployment, agent, version, skill):
    strict = await deployment.serve(version, skills=[skill], attempts=1, concurrency=4)
    lenient = await deployment.serve(version, skills=[skill], attempts=5, concurrency=4)
    calls = [agent.call(skill, {"id": n, "retries": True, "seconds": 1}, key=str(n)) for n in range(8)]
    outcomes = {said.split(":")[0] for said in await asyncio.gather(*map(outcome, calls))}
    attempts = {line["attempt"] for line in strict.events("start")}
    holds = attempts == {1} and "done" in outcomes and outcomes <= {"done", "dead_letter"}
    report.check(f"{skill}: a worker with attempts=1 repeats no call", holds, (attempts, outcomes))
    await stop(strict, lenient)


async def run(report, deployment, old):
    stop_file = deployment.folder / "stop"
    workers = [await deployment.serve(old, skills=["old", "both"]), await deployment.serve(skills=["new", "both"])]
    callers = [deployment.start("caller", version, skills=SKILLS, stop_file=str(stop_file)) for version in (old, None)]

    async def roll(version, what, *settings):
        for node in NODES:
            is_up = await upgrade(deployment, node, str(version.programs), *settings)
            # A lane prefers the worker of its own region, so not every worker answers every caller.
            report.check(f"all calls go on after the {what} of {node}", is_up and await calls_go_on(callers, [], 3))

    async with deployment.agent("owner") as agent:
        await check_differing_workers(report, deployment, agent, None, "new-at-old")
        said = await outcome(agent.call("new", {"id": "limited"}, attempts=1))
        report.check("an old node refuses a call's own limit clearly", "upgrade" in said, said)
        await roll(deployment.version, "upgrade", "cluster.private_slots=false")
        await check_differing_workers(report, deployment, agent, old, "old-at-new")

        broken = await deployment.serve(old, program=PROGRAMS["python"], skill="jobs", flaw="fails")
        retried = await agent.submit("jobs", {"id": "x" * 2_000_000})
        await outcome(retried.result(wait=60))
        change_queue(deployment, "pause", "acme/jobs")
        count = change_queue(deployment, "retry", "acme/jobs", "--failed")["calls"]
        report.check("a job that an old worker has failed can be retried", count == 1)
        await stop(broken)
        change_queue(deployment, "resume", "acme/jobs")
        failed = await agent.submit("old", {"id": "failed", "fails": True})
        error = await outcome(failed.result(wait=60))

        await roll(old, "rollback")
        await deployment.serve(old, program=PROGRAMS["python"], skill="jobs")
        report.check("the retried job runs at old nodes", await retried.result(wait=60) == 2)
        report.check("a failed job has its error there", await outcome(failed.result(wait=60)) == error)
        await roll(deployment.version, "second upgrade")
        report.check("and at new nodes again", await outcome(failed.result(wait=60)) == error, error)
    stop_file.touch()
    statuses = [await asyncio.to_thread(caller.process.wait, 150) for caller in callers]
    report.check("no agent has failed", statuses == [0, 0] and not any(worker.has_ended() for worker in workers))
    wrong = deployment.events("wrong")
    report.check("every call has the right result or error", not wrong, wrong[:3] or "")
    report.number(f"{len(deployment.events('result'))} calls")


def main():
    a = arguments(__doc__)
    report = Report("dispatch-versions")
    old = released("0.3.0")
    with deployed(a, nodes=old, regions=list(REGIONS)) as deployment:
        asyncio.run(run(report, deployment, old))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
