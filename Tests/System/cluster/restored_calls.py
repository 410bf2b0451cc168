#!/usr/bin/env python3
"""A restore treats calls as docs/operating/backup.md says. Callers and workers run through it.

--only PARTS  of keys, credentials and lanes"""

# /// rows
# [restored-calls]
# shows = "what a restore does to calls, jobs, dead letters and lanes"
# seconds = 600
# ///

import argparse
import asyncio
import collections
import json
import sys
from collections.abc import AsyncIterator, Awaitable
from typing import Any

from harness.cluster import NODES
from harness.credentials import Root
from harness.deployment import deployed, until
from harness.fixed_node import FixedNode, outcome, restore
from harness.node import Report, arguments
from harness.rollouts import lanes
from harness.source_sdk import Agent, Call, Retry


class Handlers:
    """A request is a name, with padding. A handler waits for the name's gate, if any, and returns the name."""

    def __init__(self) -> None:
        self.attempts: dict[str, list[int]] = collections.defaultdict(list)
        self.gates: dict[str, asyncio.Event] = {}

    async def work(self, call: Call) -> str:
        name = call.input.strip()
        self.attempts[name].append(call.attempt)
        if name.startswith("dead"):
            raise Retry(after=0)
        if name in self.gates:
            await self.gates[name].wait()
        return name

    async def parts(self, call: Call) -> AsyncIterator[str]:
        yield "first"
        yield await self.work(call)

    async def hold(self, name: str, call: Awaitable[object]) -> "asyncio.Task[object]":
        """Makes a call, and returns once its handler waits."""
        self.gates[name] = asyncio.Event()
        task = asyncio.create_task(outcome(call))
        if not await until(lambda: self.attempts[name], 60):
            raise RuntimeError(f"{name} does not start")
        return task

    def release(self) -> None:
        for gate in self.gates.values():
            gate.set()


async def one_node(a: argparse.Namespace, r: Report, node: FixedNode, part: str) -> None:
    def agent(name: str, *options: str) -> Agent:
        if part == "keys":
            return node.agent(name, key)
        return Agent(credential=root.create(name, *options), data_dir=f"{node.home}/agents/{name}")

    def queue(skill: str) -> dict[str, Any]:
        return json.loads(node.posthouse("queue", "show", f"acme/{skill}", "-o", "json", check=False).stdout or "{}")

    def expect(claim: str, found: object, wanted: object) -> None:
        r.check(f"{part}: {claim}", found == wanted, found)

    async def ending(name: str, result: Awaitable[object]) -> tuple[object, list[int]]:
        return await outcome(result), h.attempts[name]

    async def stream() -> list[object]:
        return [one async for one in caller.stream("parts", "stream", timeout=120)]

    key = node.create_tenant("acme")
    root = Root(a.bin, node.home, node.admin, f"http://{node.http}")
    h = Handlers()
    async with (
        agent("worker", "--serve", "*") as worker,
        agent("late", "--serve", "new") as late,
        agent("caller") as caller,
    ):
        worker.skill("work", concurrency=20, lease=30)(h.work)
        worker.skill("parts", lease=30)(h.parts)
        worker.skill("single", concurrency=1, lease=30)(h.work)
        worker.skill("once", attempts=1, concurrency=5, lease=30)(h.work)
        await worker.start()
        await caller.call("work", "finished", key="finished")
        await outcome(caller.call("once", "dead", key="dead"))
        running = await h.hold("running", caller.call("work", "running", timeout=120))
        ran = await h.hold("ran", caller.call("single", "ran", key="ran", timeout=120))
        ran_once = await h.hold("ran once", caller.call("once", "ran once", key="ran once", timeout=120))
        waiting = await caller.submit("single", "waiting")
        cancelled = await caller.submit("single", "cancelled")
        delayed = await caller.submit("work", "delayed", delay=3600)
        expired = await caller.submit("single", "expired", timeout=4)

        node.posthouse("backup", "create", f"{node.home}/backup")
        await cancelled.cancel()
        await outcome(expired.result())
        for name in ("ran", "ran once"):
            h.gates[name].set()
        await asyncio.gather(ran, ran_once, waiting.result())
        node.posthouse("queue", "purge", "acme/once", "--yes")
        await caller.call("work", "later", key="later")
        job = await caller.submit("work", "job", delay=3600)
        followed = asyncio.create_task(outcome(job.result()))
        late.skill("new", lease=30)(h.work)
        await late.start()
        opened = {
            "small": await h.hold("small", caller.call("work", "small", timeout=120)),
            "keyed": await h.hold("keyed", caller.call("work", "keyed", key="keyed", timeout=120)),
            "once": await h.hold("once", caller.call("once", "once", timeout=120)),
            "large": await h.hold("large", caller.call("work", "large" + " " * 1_500_000, timeout=120)),
            "new": await h.hold("new", caller.call("new", "new", timeout=120)),
            "stream": await h.hold("stream", stream()),
        }

        node.kill9()
        restore(a, f"{node.home}/backup", node.data)
        await asyncio.to_thread(node.start)
        await until(lambda: all(queue(skill).get("workers") for skill in ("work", "once", "parts", "new")), 60)
        h.release()

        expect(
            "a stored result stays",
            await ending("finished", caller.handle("work", "finished").result()),
            ("finished", [1]),
        )
        expect("a handler that still runs goes on", await ending("running", running), ("running", [1]))
        for name, result in (("waiting", waiting.result()), ("ran", caller.handle("single", "ran").result())):
            wanted = (name, [1, 1]) if part == "keys" else ("dead_letter", [1])
            expect(f"the call '{name}', which has ended since, is open again", await ending(name, result), wanted)
        expect(
            "a last attempt is not repeated",
            await ending("ran once", caller.handle("once", "ran once").result()),
            ("dead_letter", [1]),
        )
        expect("a cancellation is undone", await ending("cancelled", cancelled.result()), ("cancelled", [1]))
        expect("a call past its deadline does not run", await ending("expired", expired.result()), ("timeout", []))
        expect("a delay goes on", (await delayed.status()).state, "delayed")
        expect("a purged dead letter returns", (await caller.handle("once", "dead").status()).state, "dead_letter")
        expect(
            "a later job is unknown",
            ((await job.status()).state, await followed, await job.cancel()),
            ("unknown", "not_found", False),
        )
        expect(
            "a later key starts a new call",
            await ending("later", caller.call("work", "later", key="later")),
            ("later", [1, 1]),
        )
        for name in ("small", "keyed"):
            expect(f"the later call '{name}' is sent again", await ending(name, opened[name]), (name, [1, 2]))
        expect("unless it has one attempt", await ending("once", opened["once"]), ("call_lost", [1]))
        expect("a later stream continues", await opened["stream"], ["first", "stream"])
        expect("a later call of several pieces is lost", await ending("large", opened["large"]), ("call_lost", [1]))
        expect("so is one whose queue key is lost", await ending("new", opened["new"]), ("call_lost", [1]))
        expect("a later skill gets its queue again", await outcome(caller.call("new", "next")), "next")


async def in_lanes(a: argparse.Namespace, r: Report) -> None:
    h = Handlers()
    with deployed(a, regions=("eu", "us", "ap"), own_ca=True) as d:
        async with d.agent("worker") as worker, d.agent("caller") as caller:
            worker.skill("work")(h.work)
            worker.skill("once", attempts=1)(h.work)
            await worker.start()
            for skill in ("work", "once"):
                for _ in range(100):
                    await caller.call(skill, "quick")
                    if await asyncio.to_thread(lanes, d, skill, "completed"):
                        break
            for name in NODES:
                await asyncio.to_thread(d.cluster.run, name, "backup", "create", f"{d.folder}/{name}-backup")
            calls = {skill: await h.hold(skill, caller.call(skill, skill, timeout=200)) for skill in ("work", "once")}
            r.check("lanes: they have the calls", all(lanes(d, skill, "running") for skill in calls))
            await asyncio.gather(*(asyncio.to_thread(d.cluster[name].kill9) for name in NODES))
            for name in NODES:
                restore(a, f"{d.folder}/{name}-backup", d.cluster[name].data)
            await asyncio.gather(*(asyncio.to_thread(d.cluster[name].start) for name in NODES))
            await until(lambda: len(h.attempts["work"]) > 1, 80)
            h.release()
            found = (await calls["work"], h.attempts["work"])
            r.check("lanes: an open call goes on with its next attempt", found == ("work", [1, 2]), found)
            found = (await calls["once"], h.attempts["once"])
            r.check("lanes: one without another attempt is lost", found == ("call_lost", [1]), found)
            r.check("lanes: new calls work", await outcome(caller.call("work", "next")) == "next")


def main() -> int:
    a = arguments(__doc__, only="keys,credentials,lanes")
    r = Report("calls after a restore")
    for part in a.only.split(","):
        if part == "lanes":
            asyncio.run(in_lanes(a, r))
            continue
        with FixedNode(a.bin, keep=a.keep) as node:
            asyncio.run(one_node(a, r, node, part))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
