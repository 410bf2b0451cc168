#!/usr/bin/env python3
"""Three nodes with TLS, one in each region. The node of a caller's lane stalls, freezes for long, or dies in mid-call.
No two handlers of a call overlap, and each call has one outcome.

--only PARTS  of stall, freeze, kill and versions. The last runs agents of 0.2.0, and is not run by default"""

# /// rows
# [defaults]
# cores = 1
# [lane-loss]
# shows = "a lane's node freezes or dies in mid-call: no overlap, one result"
# seconds = 600
# [lane-versions]
# shows = "agents of 0.2.0 in a cluster with lanes"
# args = "--only versions"
# area = "upgrades"
# needs = ["release 0.2.0"]
# seconds = 3600
# ///

from __future__ import annotations

import asyncio
import collections
import sys
from collections.abc import AsyncIterator

from harness.cluster import NODES, stopped
from harness.cluster_views import whole
from harness.deployment import Deployment, deployed, until
from harness.history import Version, released
from harness.lazy_package import posthouse
from harness.node import Report, arguments
from harness.rollouts import SKILLS, calls_go_on, lanes, outcome

NODE_OF = dict(zip(("eu", "us", "ap"), NODES, strict=True))
REPEATABLE = ("plain", "stream", "pieces")
PADDING = "x" * 1_500_000


class Scene:
    """Four calls in one lane, whose handlers yield one part and then wait for `gate`."""

    def __init__(self, report: Report, deployment: Deployment, skill: str, caller: posthouse.Agent) -> None:
        self.report = report
        self.deployment = deployment
        self.skill = skill
        self.caller = caller
        self.gate = asyncio.Event()
        self.steps: dict[str, list[str]] = collections.defaultdict(list)
        self.ids: dict[str, set[str]] = collections.defaultdict(set)
        self.parts: list[object] = []

    def check(self, what: str, is_true: object, detail: object = "") -> None:
        self.report.check(f"{self.skill}: {what}", is_true, "" if is_true else detail)

    async def handle(self, call: posthouse.Call) -> AsyncIterator[object]:
        name = call.input["name"]
        self.ids[name].add(call.id)
        self.steps[name].append(f"start {call.attempt}")
        try:
            yield len(call.input.get("padding", ""))
            if name != "quick":
                await self.gate.wait()
        finally:
            self.steps[name].append(f"end {call.attempt}")
        yield call.attempt

    async def call(self, name: str, suffix: str = "", **fields: str) -> object:
        return await self.caller.call(self.skill + suffix, {"name": name, **fields}, timeout=240)

    async def stream(self) -> list[object]:
        async for part in self.caller.stream(self.skill, {"name": "stream"}, timeout=240):
            self.parts.append(part)
        return self.parts

    async def use_lane(self, suffix: str = "") -> str:
        """Calls until a lane has completed one more call, and returns its region."""
        for _ in range(60):
            before = await asyncio.to_thread(lanes, self.deployment, self.skill + suffix, "completed")
            await self.call("quick", suffix)
            after = await asyncio.to_thread(lanes, self.deployment, self.skill + suffix, "completed")
            for region, _count in after.items() - before.items():
                return region
        raise RuntimeError("no call uses a lane")

    async def have_started(self, attempt: int, *names: str) -> bool:
        return await until(lambda: all(f"start {attempt}" in self.steps[name] for name in names), 200)

    async def run(self) -> None:
        await self.use_lane("-once")
        region = await self.use_lane()
        results = asyncio.gather(self.call("plain"), self.stream(), self.call("pieces", padding=PADDING))
        once = asyncio.create_task(outcome(self.call("once", "-once")))
        self.check("the calls run", await self.have_started(1, *REPEATABLE, "once") and await until(lambda: self.parts))
        await self.disturb(NODE_OF[region], once)
        self.gate.set()
        last = 1 if self.skill == "stall" else 2
        found = await results
        self.check(f"each result is of attempt {last}", found == [[0, last], [0, last], [len(PADDING), last]], found)
        said = await once
        if last == 1:
            self.check("the only attempt has its result", said == "done", said)
        else:
            is_clear = said.startswith("call_lost") and "outcome is unknown" in said and f"region {region}" in said
            self.check("the outcome of the only attempt is unknown", is_clear, said)
        self.check("the lane that has returned drops its calls", await until(self.are_lanes_empty))
        steps = [f"{step} {attempt + 1}" for attempt in range(last) for step in ("start", "end")]
        is_serial = all(self.steps[name] == steps for name in REPEATABLE) and self.steps["once"] == steps[:2]
        self.check("no handlers overlap, and none starts late", is_serial, dict(self.steps))
        self.check("a call keeps its id", all(len(self.ids[name]) == 1 for name in REPEATABLE))
        await self.use_lane()

    async def disturb(self, node: str, once: asyncio.Task[str]) -> None:
        cluster = self.deployment.cluster
        if self.skill == "kill":
            await asyncio.to_thread(cluster[node].kill9)
            await self.await_move(once)
            await asyncio.to_thread(cluster[node].start)
            return
        with stopped(cluster[node].pid):
            # The stall is long enough for the lane to count as silent, and shorter than any lease.
            await (asyncio.sleep(4.5) if self.skill == "stall" else self.await_move(once))

    async def await_move(self, once: asyncio.Task[str]) -> None:
        began = asyncio.get_running_loop().time()
        self.check("the calls start again elsewhere", await self.have_started(2, *REPEATABLE), dict(self.steps))
        self.report.number(f"{self.skill}: moved after {asyncio.get_running_loop().time() - began:.0f} s")
        await once

    def are_lanes_empty(self) -> bool:
        skills = (self.skill, f"{self.skill}-once")
        return not any(lanes(self.deployment, skill, figure) for skill in skills for figure in ("waiting", "running"))


async def lose_lane(report: Report, deployment: Deployment, part: str) -> None:
    async with deployment.agent(f"{part}-worker") as worker, deployment.agent(f"{part}-caller") as caller:
        scene = Scene(report, deployment, part, caller)
        worker.skill(part, concurrency=8)(scene.handle)
        worker.skill(f"{part}-once", attempts=1)(scene.handle)
        await worker.start()
        await scene.run()
    scene.check("the cluster recovers", await until(lambda: whole(deployment.cluster)))


async def mix_versions(report: Report, deployment: Deployment, old: Version) -> None:
    stop_file = deployment.folder / "stop"
    workers = [await deployment.serve(skills=["new", "both"])]
    callers = [deployment.start("caller", version, skills=SKILLS, stop_file=str(stop_file)) for version in (old, None)]
    report.check("new agents use a lane", await until(lambda: lanes(deployment, "both", "completed")))
    workers.append(await deployment.serve(old, skills=["old", "both"]))
    report.check("an old worker joins, and both versions call each other", await calls_go_on(callers, workers, 3))
    stop_file.touch()
    await until(lambda: all(caller.has_ended() for caller in callers), 150)
    is_well = [peer.process.poll() for peer in workers + callers] == [None, None, 0, 0]
    report.check("no agent has failed", is_well, "" if is_well else deployment.peers)
    wrong = deployment.events("wrong")
    report.check("every call has the right result or error", not wrong, wrong[:3] or "")
    starts = collections.Counter((line["id"], line["attempt"]) for line in deployment.events("start"))
    report.check("no attempt starts twice", set(starts.values()) == {1}, starts.most_common(1))


def main() -> int:
    a = arguments(__doc__, only="stall,freeze,kill")
    report = Report("lane-versions" if a.only == "versions" else "lane-loss")
    parts = a.only.split(",")
    if unknown := set(parts) - {"stall", "freeze", "kill", "versions"}:
        sys.exit(f"unknown parts: {sorted(unknown)}")
    with deployed(a, regions=list(NODE_OF)) as deployment:
        for part in parts:
            if part == "versions":
                asyncio.run(mix_versions(report, deployment, released("0.2.0")))
            else:
                asyncio.run(lose_lane(report, deployment, part))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
