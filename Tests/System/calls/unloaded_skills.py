#!/usr/bin/env python3
"""Unused skills leave memory, and behave as if they had not. Each part is a word of --parts:

node      --skills abandoned skills on one node: lists, jobs, timers, idle life, the quota, suspension, a restart
failover  the same skills on three nodes, of which one is killed"""

# /// rows
# [unloaded-skills]
# shows = "unused skills leave memory, expire, and count against a quota"
# seconds = 600
# ///

from __future__ import annotations

import asyncio
import json
import os
import pathlib
import re
import secrets
import sys
import time
from collections.abc import Iterable
from typing import Any

from harness.deployment import Deployment, deployed, until
from harness.history import Version
from harness.lazy_package import posthouse
from harness.node import ROOT, Node, Report, arguments

PARTS = ["node", "failover"]
# Both end after their queues are unloaded.
JOB_SECONDS = 25
IDLE_SECONDS = 12


async def serve(agent: posthouse.Agent, skills: Iterable[str], **options: Any) -> None:
    async def echo(call: posthouse.Call) -> object:
        return call.input

    for skill in skills:
        agent.skill(skill, description=f"Knows {skill}.", **options)(echo)
    await agent.start()


def gauge(metrics: str, name: str) -> int | None:
    found = re.search(rf"(?m)^posthouse_{name} (\S+)$", metrics)
    return int(float(found[1])) if found else None


class OneNode:
    def __init__(self, report: Report, node: Node, count: int) -> None:
        self.check = report.check
        self.node = node
        self.count = count
        self.key = node.create_tenant("acme")

    def agent(self, name: str) -> posthouse.Agent:
        return posthouse.Agent(name, f"http://{self.node.http}", self.key, data_dir=f"{self.node.home}/{name}")

    def ask(self, *words: str) -> Any:
        return json.loads(self.node.posthouse(*words, "-o", "json").stdout)

    def queues(self) -> dict[str, Any]:
        return {queue["queue"].removeprefix("acme/"): queue for queue in self.ask("queue", "ls")}

    async def is_unloaded(self) -> bool:
        return await until(lambda: gauge(self.node.metrics(), "queues_loaded") == 0, 60)

    async def finds(self, skill: str) -> bool:
        async with self.agent("caller") as caller:
            return f"acme/{skill}" in [found.name for found in await caller.search(skill)]

    async def comes_to_find(self, skill: str, expected: bool = True) -> bool:
        return await until(lambda: asyncio.run(self.finds(skill)) == expected, 30)

    async def abandon(self, *skills: str, **options: Any) -> str:
        """Serves the skills for a moment. Returns the code of a refusal."""
        try:
            async with self.agent("worker") as worker:
                await serve(worker, skills, **options)
        except posthouse.PosthouseError as error:
            return error.code
        return ""

    async def unload(self) -> None:
        async with self.agent("worker") as worker:
            await serve(worker, (f"topic{number}" for number in range(self.count)))
            await worker.call("topic0", "hello")
        async with self.agent("caller") as caller:
            await self.abandon("stocked", idle_life=5)
            await caller.submit("stocked", "later", key="job")
            await caller.submit("topic1", "never", timeout=JOB_SECONDS)
        self.check("all queues are unloaded, with jobs too", await self.is_unloaded())
        queues = self.queues()
        self.check("they are listed", len(queues) == self.count + 1, len(queues))
        self.check("with their figures", (queues["topic0"]["completed"], queues["stocked"]["waiting"]) == (1, 1))
        self.check("a search finds them", await self.finds("topic2"))
        self.check("the history of calls stays", "succeeded" in str(self.ask("queue", "calls", "acme/topic0")))
        self.check("a job's deadline loads its queue", await until(lambda: not self.queues()["topic1"]["waiting"], 60))

    async def expire(self) -> None:
        await self.abandon("brief", idle_life=IDLE_SECONDS)
        left = time.monotonic()
        self.check("a skill with an idle life is found", await self.comes_to_find("brief"))
        has_expired = False
        while not has_expired and time.monotonic() < left + 3 * IDLE_SECONDS:
            has_expired = await until(lambda: "brief" not in self.queues(), IDLE_SECONDS / 2)
            seconds = time.monotonic() - left
            self.node.kill9()
            self.node.start()
            await until(lambda: len(self.queues()) == gauge(self.node.metrics(), "queues") != 0, 30)
        self.check("it expires in spite of restarts", has_expired and seconds > IDLE_SECONDS - 1, seconds)
        self.check("the others are found after a start", await self.finds("topic2") and not await self.finds("brief"))

    async def operate(self) -> None:
        self.ask("tenant", "quota", "acme", "--skills", str(self.count + 1))
        self.check("a start leaves no queue in memory", await self.is_unloaded())
        self.check("unloaded skills count against the quota", await self.abandon("more") == "quota_exceeded")
        self.node.posthouse("queue", "delete", "acme/topic3", "--yes")
        self.check("a deleted one leaves the catalogue", await self.comes_to_find("topic3", False))
        self.check("and frees its place", await self.abandon("more") == "")
        self.node.posthouse("tenant", "suspend", "acme")
        self.check("a suspension hides unloaded queues", await until(lambda: not self.queues(), 30))
        self.node.posthouse("tenant", "resume", "acme")
        self.check("they come back", await until(lambda: len(self.queues()) == self.count + 1, 30))
        self.check("to the catalogue too", await self.comes_to_find("topic2"))
        async with self.agent("worker") as worker, self.agent("caller") as caller:
            await serve(worker, ["stocked"])
            self.check("a job outlasts the idle life", await caller.handle("stocked", "job").result() == "later")

    async def run(self) -> None:
        await self.unload()
        await self.expire()
        await self.operate()


async def failover(report: Report, deployment: Deployment, count: int) -> None:
    cluster = deployment.cluster

    def metrics(node: str) -> str:
        return cluster[node].metrics()

    def are_unloaded(*nodes: str) -> bool:
        texts = [metrics(node) for node in nodes]
        owned = sum(gauge(text, "queues") or 0 for text in texts)
        return owned == count and all(gauge(text, "queues_loaded") == 0 for text in texts)

    skills = [f"topic{number}" for number in range(count)]
    async with deployment.agent("worker") as worker:
        await serve(worker, skills)
    report.check("three nodes unload their queues", await until(lambda: are_unloaded("n1", "n2", "n3"), 60))
    moved = next(skill for skill in skills if deployment.owner(skill) == "n3")
    cluster["n3"].kill9()
    report.check("two take over the third's, and unload them", await until(lambda: are_unloaded("n1", "n2"), 90))
    async with deployment.agent("worker") as worker:
        report.check("a moved skill is found", (await worker.search(moved))[0].name == f"acme/{moved}")
        await serve(worker, [moved])
        report.check("and called", await worker.call(moved, "hello", timeout=60) == "hello")
    cluster["n3"].start()
    is_back = await until(lambda: deployment.owner(moved) == "n3" and are_unloaded("n1", "n2", "n3"), 120)
    report.check("after the node's return, each queue counts once", is_back)


def main() -> int:
    a = arguments(__doc__, parts=",".join(PARTS), skills=300)
    chosen = a.parts.split(",")
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    report = Report("unloaded-skills")
    os.environ["POSTHOUSE_AGENT_LIBRARY"] = Version(pathlib.Path(a.bin).resolve(), ROOT / "python").library
    os.environ["POSTHOUSE_SKILL_SECRET"] = secrets.token_hex(32)
    if "node" in chosen:
        with Node(a.bin, keep=a.keep) as node:
            asyncio.run(OneNode(report, node, a.skills).run())
    if "failover" in chosen:
        with deployed(a) as deployment:
            asyncio.run(failover(report, deployment, a.skills))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
