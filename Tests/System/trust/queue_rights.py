#!/usr/bin/env python3
"""The queues of three nodes enforce a policy: callers, a partner's rate, and revoked workers and callers."""

# /// rows
# [queue-rights]
# shows = "queues enforce a policy: callers, rates, revoked workers and callers"
# seconds = 420
# ///

import asyncio
import contextlib
import os
import sys
from collections.abc import Awaitable, Callable

from harness.cluster import Cluster
from harness.cluster_node import ClusterNode
from harness.credentials import Root
from harness.node import Report, arguments, poll
from harness.source_sdk import Agent, Call, SkytaleError

# With several skills, some queues are at another node than the agents' streams.
SKILLS = [f"quote-{number}" for number in range(4)]


async def outcome(call: Awaitable[object]) -> object:
    """The result, or the error's code."""
    try:
        return await call
    except SkytaleError as error:
        return error.code


class Stage:
    def __init__(self, report: Report, cluster: Cluster) -> None:
        self.report = report
        self.cluster = cluster
        self.agents = contextlib.AsyncExitStack()
        self.roots = {tenant: self.new_root(tenant) for tenant in ("acme", "globex")}
        self.started: list[tuple[str, object]] = []

    def new_root(self, tenant: str) -> Root:
        self.cluster.json("n1", "tenant", "create", tenant)
        node = self.cluster.nodes["n1"]
        return Root(self.cluster.a.bin, self.cluster.home, node.admin, f"http://{node.http}", tenant)

    async def policy(self, tenant: str, *words: str) -> None:
        line = ["policy", *words, "--root", str(self.roots[tenant].file)]
        done = await asyncio.to_thread(self.cluster.run, "n1", *line)
        if done.returncode:
            raise RuntimeError(done.stderr)

    async def agent(self, tenant: str, name: str, *options: str) -> Agent:
        credential = await asyncio.to_thread(self.roots[tenant].create, name, *options)
        name = name.replace("*", "1")
        agent = Agent(name, credential=credential, data_dir=f"{self.cluster.home}/agents/{name}")
        return await self.agents.enter_async_context(agent)

    async def worker(self, name: str) -> None:
        async def handler(call: Call) -> str:
            self.started.append((name, call.input))
            if call.input == f"stall {name}":
                await asyncio.Event().wait()
            return name

        worker = await self.agent("acme", name, "--serve", "quote-*")
        for skill in SKILLS:
            worker.skill(skill, lease=120)(handler)
        await worker.start()

    async def expect(self, what: str, condition: Callable[[], object]) -> None:
        self.report.check(what, await asyncio.to_thread(poll, 30, condition, 0.3))

    async def answers(self, what: str, caller: Agent, wanted: str) -> None:
        found = [await outcome(caller.call(f"acme/{skill}", "", timeout=20)) for skill in SKILLS]
        self.report.check(what, set(found) == {wanted}, found)

    def waiting(self) -> int:
        """Asks in a way that loads no queue."""
        return sum(row["waiting"] for row in self.cluster.json("n1", "queue", "ls"))

    def is_unloaded(self, node: ClusterNode) -> bool:
        return "\nposthouse_queues_loaded 0\n" in node.metrics()

    async def partner(self) -> None:
        bob = await self.agent("globex", "bob")
        await self.policy("globex", "trust", "acme", self.roots["acme"].fingerprint)
        rule = ["--rate", "0.001", "--fingerprint", self.roots["globex"].fingerprint]
        for skill in SKILLS:
            await self.policy("acme", "admit", "globex/bob", "--skill", skill, *rule)
        await self.answers("a running worker serves a new partner", bob, "old")
        await self.answers("the partner is held to its rate", bob, "overloaded")
        await self.answers("another agent of the partner is refused", await self.agent("globex", "eve"), "forbidden")

    async def revoked_worker(self, caller: Agent) -> None:
        calls = asyncio.gather(*(outcome(caller.call(skill, "stall old", timeout=60)) for skill in SKILLS))
        await self.expect("the calls run", lambda: self.started.count(("old", "stall old")) == len(SKILLS))
        await self.policy("acme", "revoke", "old")
        await self.expect(
            "queue show names the revoked credential",
            lambda: self.cluster.json("n1", "queue", "show", f"acme/{SKILLS[0]}")["cause"] == "credential",
        )
        await self.worker("new")
        found = await calls
        self.report.check("a revoked worker's calls move before their leases end", set(found) == {"new"}, found)

    async def revoked_caller(self, caller: Agent) -> None:
        thief = await self.agent("acme", "job-*")
        for agent in (thief, caller):
            for skill in SKILLS:
                await agent.submit(skill, "later", delay=3000)
        await self.agents.aclose()
        await self.expect("the jobs are stored", lambda: self.waiting() == 2 * len(SKILLS))
        await self.expect("the queues leave memory", lambda: all(map(self.is_unloaded, self.cluster.nodes.values())))
        await self.policy("acme", "revoke", "job-1")
        await self.expect("unloaded queues cancel a revoked agent's jobs", lambda: self.waiting() == len(SKILLS))

    async def run(self) -> None:
        async with self.agents:
            await self.worker("old")
            caller = await self.agent("acme", "billing")
            await self.answers("calls work without a policy", caller, "old")
            await self.partner()
            await self.revoked_worker(caller)
            await self.revoked_caller(caller)


def main() -> int:
    a = arguments(__doc__ or "")
    report = Report("queue-rights")
    with Cluster(a, report) as cluster:
        os.environ["XDG_CONFIG_HOME"] = str(cluster.home)
        asyncio.run(Stage(report, cluster).run())
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
