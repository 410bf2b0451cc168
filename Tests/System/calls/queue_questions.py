#!/usr/bin/env python3
"""Parked calls on three nodes with TLS.

parked    10,000 calls ask, and their worker's only slot stays free. All processes are killed before the answers
versions  nodes, a worker and a caller of version 0.3.0 meet calls with a state

On two shared cores, with states of 2 KB, the parked calls grew the owner's anonymous memory by 60 MiB, which includes
the store's buffers. The worker's memory did not grow."""

# /// rows
# [queue-questions]
# shows = "10,000 parked calls leave one slot free, and survive kill -9"
# seconds = 900
# [question-versions]
# shows = "saved states meet version 0.3.0"
# args = "--parts versions"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 3600
# ///

import asyncio
import json
import pathlib
import re
import secrets
import statistics
import sys
import time

from harness.cluster import NODES
from harness.cluster_node import ClusterNode
from harness.cluster_views import whole
from harness.deployment import deployed, until
from harness.history import released
from harness.node import ROOT, Report, arguments
from harness.rollouts import outcome, stop, upgrade

PROGRAM = [sys.executable, ROOT / "Tests/System/harness/asking_peer.py"]
SKILL = "approve"
QUEUE = f"acme/{SKILL}"
PLAIN = {"id": "plain", "plain": True}


def resident_mib(pid):
    return int(re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) / 1024


async def for_each(items, work):
    """Returns the results in no order, and works on 50 items at a time."""
    rest = iter(items)

    async def run():
        return [await work(item) for item in rest]

    return [result for results in await asyncio.gather(*(run() for _ in range(50))) for result in results]


async def park(agent, name, **request):
    handle = await agent.submit(SKILL, {"id": name, **request}, key=str(name), timeout=3_600)
    return await handle.question(wait=120)


async def finish(agent, name):
    """Returns whether the job has its own question, and goes on from its state in its first attempt."""
    handle = agent.handle(SKILL, str(name))
    question = (await handle.status()).question
    await handle.answer(question, name)
    return question.value == f"may {name} go on?" and await handle.result(wait=120) == ["before", [name, 1, True]]


async def median_call_ms(agent):
    times = []
    for _ in range(50):
        began = time.monotonic()
        await agent.call(SKILL, PLAIN, timeout=30)
        times.append(1_000 * (time.monotonic() - began))
    return statistics.median(times)


async def parked(report, deployment, count):
    cluster = deployment.cluster
    worker = await deployment.serve(program=PROGRAM, max_waiting=100)
    async with deployment.agent("caller") as agent:
        idle_ms = await median_call_ms(agent)
        pids = [cluster[deployment.owner(SKILL)].pid, worker.process.pid]
        before = [resident_mib(pid) for pid in pids]
        began = time.monotonic()
        await for_each(range(count), lambda name: park(agent, name))
        report.number(f"{count} calls are parked in {time.monotonic() - began:.1f} s")
        shown = deployment.ask("queue", "show", QUEUE)
        counts = [shown[name] for name in ("asking", "waiting", "running", "retries", "oldest_waiting_ms")]
        report.check("the calls are asking, and no backlog", counts == [count, 0, 0, 0, 0], counts)
        listed = deployment.ask("queue", "calls", QUEUE, "--outcome", "asking")
        report.check("an operator can list them", "waits for an answer" in json.dumps(listed))
        busy_ms = await median_call_ms(agent)
        report.check("the only slot answers", busy_ms < 5 * idle_ms + 50, f"{busy_ms:.1f} ms, before {idle_ms:.1f} ms")
        node_mib, worker_mib = (resident_mib(pid) - old for pid, old in zip(pids, before, strict=True))
        report.check("the worker holds none of them", worker_mib < 10, f"{worker_mib:+.1f} MiB")
        report.check("the owner's memory is bounded", node_mib < 200, f"{node_mib:+.1f} MiB, with the store's buffers")
        await park(agent, "large", bytes=15 << 20)

    worker.process.kill()
    for action in (ClusterNode.kill9, ClusterNode.start):
        for node in cluster.nodes.values():
            await asyncio.to_thread(action, node)
    report.check("all nodes start after kill -9", await until(lambda: whole(cluster)))
    await deployment.serve(program=PROGRAM)
    report.check("the calls are still asking", deployment.ask("queue", "show", QUEUE)["asking"] == count + 1)
    async with deployment.agent("caller") as agent:
        report.check("a state of 15 MiB is whole", await finish(agent, "large"))
        began = time.monotonic()
        answering = asyncio.create_task(for_each(range(count), lambda name: finish(agent, name)))
        await until(lambda: answering.done() or deployment.ask("queue", "show", QUEUE)["asking"] < count / 2, 600)
        await asyncio.to_thread(cluster[deployment.owner(SKILL)].kill9)
        right = sum(await answering)
        report.check("each call goes on with its answer, through a failover", right == count, right)
        report.number(f"the answers take {time.monotonic() - began:.1f} s")


async def versions(report, deployment, old):
    async def roll(version, nodes):
        for node in nodes:
            report.check(f"{node} changes its version", await upgrade(deployment, node, str(version.programs)))

    async def comes_to_save():
        deadline = time.monotonic() + 60
        while await agent.call(SKILL, PLAIN, timeout=60) != [True]:
            if time.monotonic() > deadline:
                return False
        return True

    secret = deployment.variables["POSTHOUSE_SKILL_SECRET"] = secrets.token_hex(32)
    worker = await deployment.serve(program=PROGRAM)
    async with deployment.agent("caller", skill_secret=secret) as agent:
        await roll(deployment.version, NODES[:2])
        # A restart takes the queue from the node that stays old.
        await roll(old, NODES[2:])
        can_save = await agent.call(SKILL, PLAIN, timeout=60)
        report.check("no state is stored beside an old node", can_save == [False], f"at {deployment.owner(SKILL)}")
        await roll(deployment.version, NODES[2:])
        report.check("states are stored after the last upgrade", await comes_to_save())
        questions = {name: await park(agent, name) for name in ("resumed", "answered", "parked")}

        caller = deployment.start("caller", old, program=PROGRAM, key="parked")
        await until(caller.has_ended)
        seen = (caller.events("seen") or [{"state": caller, "error": ""}])[0]
        report.check("an old caller sees a parked job as delayed", seen["state"] == "delayed", seen["state"])
        report.check("its own call fails at the question", "does not answer" in seen["error"], seen["error"])

        await stop(worker)
        older = await deployment.serve(old, skills=[SKILL])
        resumed = agent.handle(SKILL, "resumed")
        await resumed.answer(questions["resumed"], 1)
        await agent.call(SKILL, PLAIN, timeout=60)
        detail = (await resumed.status()).detail
        report.check("a state waits beside an old worker, which runs other calls", "0.4.0" in detail, detail)
        worker = await deployment.serve(program=PROGRAM)
        report.check("a new worker goes on", await resumed.result(wait=60) == ["before", [1, 1, True]])

        await stop(worker)
        answered = agent.handle(SKILL, "answered")
        await answered.answer(questions["answered"], 1)
        await roll(old, NODES)
        said = await outcome(answered.result(wait=60))
        report.check("old nodes fail a call that needs its state", said.startswith("damaged"), said)
        report.check("and start none from its beginning", [line["id"] for line in older.events("start")] == ["plain"])
        await roll(deployment.version, NODES)
        await deployment.serve(program=PROGRAM)
        report.check("a parked job outlasts a short rollback", await finish(agent, "parked"))


def main():
    a = arguments(__doc__, parts="parked", calls=10_000)
    report = Report("queue-questions")
    if "parked" in a.parts.split(","):
        with deployed(a) as deployment:
            asyncio.run(parked(report, deployment, a.calls))
    if "versions" in a.parts.split(","):
        old = released("0.3.0")
        with deployed(a, nodes=old) as deployment:
            asyncio.run(versions(report, deployment, old))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
