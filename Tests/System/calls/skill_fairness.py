#!/usr/bin/env python3
"""Fair queues on three nodes with TLS. Each part is a word of --parts:

tenants   behind the waiting calls of one tenant (2,000; as a proof 100,000), another's call gets the next free slot
groups    groups (100; as a proof 1,000) keep their order while the queue's owner is killed"""

# /// rows
# [skill-fairness]
# shows = "a flood starves no other tenant; groups keep order in a failover"
# cores = 1
# seconds = 480
# full = 1800
# ///

from __future__ import annotations

import asyncio
import collections
import sys
from typing import Any

from harness.deployment import Deployment, deployed, until
from harness.lazy_package import posthouse
from harness.node import Report, arguments

SUBMITS_IN_FLIGHT = 128
STEPS = 6
# So many groups have a running call, with others behind it, during the whole failover.
HELD_GROUPS = 8


async def test_tenants(report: Report, deployment: Deployment, is_proof: bool) -> None:
    count = 100_000 if is_proof else 2_000
    gate = deployment.folder / "gate"
    guest_key = deployment.create_tenant("globex")
    worker = await deployment.serve(skills=["scarce"], concurrency=1, callers=["globex"])
    async with deployment.agent("batch", guest_key) as guest, deployment.agent("owner") as owner:
        await guest.submit("acme/scarce", {"id": "first", "gate": str(gate)}, key="first")
        report.check("a guest's call has the only slot", await until(lambda: worker.events("start")))
        numbers = iter(range(count))

        async def flood() -> None:
            for number in numbers:
                await guest.submit("acme/scarce", {"id": number, "seconds": 0.05}, key=str(number))

        await asyncio.gather(*(flood() for _ in range(SUBMITS_IN_FLIGHT)))
        waiting = deployment.ask("queue", "show", "acme/scarce")["waiting"]
        report.check(f"{count} calls of the guest wait", waiting == count, waiting)
        await owner.submit("scarce", {"id": "urgent"}, key="urgent")
        gate.touch()
        await until(lambda: len(worker.events("start")) >= 3)
        order = [start["id"] for start in worker.events("start")[:3]]
        if report.check("another tenant's call gets the next free slot", order[:2] == ["first", "urgent"], order):
            result = await owner.handle("scarce", "urgent").result(wait=60)
            report.check("it gets its result, and the guest's calls go on", result[0] == "urgent" and len(order) == 3)


async def converse(agent: posthouse.Agent, group: int, gate: str) -> list[Any]:
    """Makes a group's calls and returns their ids. An odd group does not wait until the call before is stored."""
    submits = []
    for step in range(STEPS):
        request = {"id": [group, step], "seconds": 0.2, "retries": (group + step) % 17 == 0}
        if group < HELD_GROUPS and step == 0:
            request["gate"] = gate
        submits.append(asyncio.create_task(agent.submit("talk", request, group=f"talk-{group}", wait=120)))
        if group % 2 == 0:
            await submits[-1]
            await asyncio.sleep(1)
    return [(await handle.result(wait=300))[0] for handle in await asyncio.gather(*submits)]


def judge_groups(report: Report, deployment: Deployment, count: int) -> None:
    histories = collections.defaultdict(list)
    for line in deployment.events("start", "end"):
        group, step = line["id"]
        histories[group].append(line | {"step": step})
    disordered = []
    overlapping = []
    for group in range(count):
        steps = [line["step"] for line in histories[group] if line["event"] == "start"]
        if steps != sorted(steps) or set(steps) != set(range(STEPS)):
            disordered.append((group, steps))
        if [line["event"] for line in histories[group]] != ["start", "end"] * len(steps):
            overlapping.append(group)
    report.check(f"{count} groups keep their order", not disordered, disordered[:5] or "")
    report.check("the calls of a group run one at a time", not overlapping, overlapping[:5] or "")
    report.check("every replica has groups", all(worker.events("start") for worker in deployment.peers))
    moved = sum(len({line["pid"] for line in history}) > 1 for history in histories.values())
    report.number(f"{moved} of {count} groups changed their replica")


async def test_groups(report: Report, deployment: Deployment, is_proof: bool) -> None:
    count = 1_000 if is_proof else 100
    gate = deployment.folder / "gate"
    for _ in range(3):
        await deployment.serve(skills=["talk"], concurrency=32)
    owner = deployment.owner("talk")
    async with deployment.agent("caller") as agent:
        results = asyncio.gather(*(converse(agent, group, str(gate)) for group in range(count)))
        await until(lambda: len(deployment.events("end")) >= count or results.done())
        await asyncio.to_thread(deployment.cluster[owner].kill9)
        done = len(deployment.events("end"))
        has_moved = await until(lambda: deployment.owner("talk") != owner)
        report.check("the queue fails over amid the calls", has_moved and done >= count, f"{done} of {count * STEPS}")
        gate.touch()
        expected = [[[group, step] for step in range(STEPS)] for group in range(count)]
        report.check("every call gets its own result", await results == expected)
    judge_groups(report, deployment, count)


PARTS = {"tenants": test_tenants, "groups": test_groups}


def main() -> int:
    a = arguments(__doc__, parts=",".join(PARTS))
    chosen = a.parts.split(",")
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    report = Report("skill-fairness")
    for part in chosen:
        with deployed(a) as deployment:
            asyncio.run(PARTS[part](report, deployment, a.counts == "proof"))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
