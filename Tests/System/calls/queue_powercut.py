#!/usr/bin/env python3
"""A managed cluster with the default durability loses power on all machines, as in powercut.py. The cuts come while
jobs are submitted, answered and cancelled, and while their results are read. Needs root.

--nodes N, --durability LEVEL: with `written`, the checks fail."""

# /// rows
# [queue-power]
# shows = "a power cut of one node takes no acknowledged job, answer, cancellation or result"
# tier = "ci"
# seconds = 300
# [queue-power-cluster]
# shows = "the same on three nodes"
# args = "--nodes 3"
# seconds = 900
# ///

import asyncio
import contextlib
import pathlib
import sys

from harness.cluster import Cluster
from harness.node import Report, arguments
from harness.power_site import PowerSite
from harness.source_sdk import Agent, Ask

SKILL = "approve"
IN_FLIGHT = 16


async def approve(call):
    if call.answer is None:
        raise Ask(f"{call.input}?", str, state=call.input)
    return [call.state, call.answer]


class Jobs:
    def __init__(self, site, report):
        self.site = site
        self.report = report
        self.credential = pathlib.Path(site.fleet.credential("shop", "--serve", SKILL)).read_text().strip()

    @contextlib.asynccontextmanager
    async def agent(self, serves=False):
        async with Agent(credential=self.credential) as agent:
            if serves:
                agent.skill(SKILL, concurrency=IN_FLIGHT)(approve)
                await agent.start()
            yield agent

    async def cut_during(self, step, keys, serves=False):
        """Cuts the power once `step` has returned for half of the keys. Returns all keys for which it has."""
        done, rest, is_due = [], iter(keys), asyncio.Event()

        async def work(agent):
            for key in rest:
                await step(agent, key)
                done.append(key)
                if len(done) >= len(keys) // 2:
                    is_due.set()

        async with self.agent(serves) as agent:
            tasks = [asyncio.create_task(work(agent)) for _ in range(IN_FLIGHT)]
            await asyncio.wait_for(is_due.wait(), 60)
            await asyncio.to_thread(self.site.cut)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        # The agent has gone, so nothing is sent again.
        self.site.boot()
        self.site.fleet.settle()
        return done

    async def expect(self, claim, keys, *states):
        async with self.agent() as agent:
            found = {key: (await agent.handle(SKILL, key).status()).state for key in keys}
        wrong = [f"{key} is {state}" for key, state in found.items() if state not in states]
        return self.report.check(f"{len(keys)} {claim}", not wrong, wrong[:3])

    async def run(self):
        async with self.agent(serves=True):
            pass
        keys = [f"job-{number}" for number in range(1_600)]
        keys = await self.cut_during(lambda agent, key: agent.submit(SKILL, key, key=key, timeout=3_600), keys)
        if not await self.expect("accepted jobs wait", keys, "waiting"):
            return

        async with self.agent(serves=True) as agent:
            questions = {key: await agent.handle(SKILL, key).question(wait=60) for key in keys}
        keys = await self.cut_during(lambda agent, key: agent.handle(SKILL, key).answer(questions[key], key), keys)
        if not await self.expect("accepted answers stay", keys, "waiting"):
            return

        cancelled = await self.cut_during(lambda agent, key: agent.handle(SKILL, key).cancel(), keys[::2])
        await self.expect("cancellations stay", cancelled, "cancelled")

        results = {}

        async def read(agent, key):
            results[key] = await agent.handle(SKILL, key).result(wait=60)

        keys = await self.cut_during(read, keys[1::2], serves=True)
        self.report.check("handlers get their states and answers", all(results[key] == [key, key] for key in keys))
        await self.expect("results that were read stay", keys, "succeeded")


def main():
    a = arguments(__doc__, nodes=1, durability="")
    report = Report("power cut of jobs")
    if not PowerSite.is_possible():
        return report.skip("NOT RUN: needs root and loop devices")
    settings = ["disk.min_free=16MiB"] + ([f"archive.durability={a.durability}"] if a.durability else [])
    with Cluster(a, report, *settings, nodes=0) as fleet, PowerSite(fleet) as site:
        for number in range(1, a.nodes + 1):
            site.add(f"n{number}")
        fleet.settle()
        asyncio.run(Jobs(site, report).run())
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
