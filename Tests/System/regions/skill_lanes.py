#!/usr/bin/env python3
"""Three nodes, one in each region. Calls use the lane and the workers of their region and spill over, keyed calls use
the main queue, the queue commands cover lanes, and a binding closes them without losing a call.  --parts NAME,..."""

# /// rows
# [defaults]
# cores = 1.5
# seconds = 400
# [skill-lanes]
# shows = "calls stay in their region; queue commands and bindings cover lanes"
# [skill-lanes-short]
# shows = "a short form of skill-lanes"
# args = "--parts streams,locality,commands"
# tier = "ci"
# ///

import asyncio
import contextlib
import functools
import json
import os
import queue
import signal
import sys
from collections.abc import Callable, Iterator
from typing import Any

import grpc
from harness.cluster import Cluster
from harness.node import Node, Report, Stubs, arguments, bearer, dial, poll
from harness.session_frames import kind_of
from harness.source_sdk import Agent, Call, CallError, Retry

# Each node has the name of its region.
REGIONS = ("eu", "us", "ap")


async def soon(condition: Callable[[], object]) -> bool:
    return bool(await asyncio.to_thread(poll, 60, condition, 0.2))


class Skill:
    """A skill of a new tenant, with its main queue in `us`. Its handlers return their region."""

    def __init__(self, nodes: Cluster, stack: contextlib.AsyncExitStack) -> None:
        self.nodes = nodes
        self.stack = stack
        self.tenant = nodes.name_of("eu", "t")
        self.key = nodes.json("eu", "tenant", "create", self.tenant)["api_key"]
        self.name = nodes.name_of("us", f"{self.tenant}//s").replace("//", "/")
        self.started: list[str] = []
        self.may_finish = asyncio.Event()
        self.is_broken = True

    async def agent(self, role: str, region: str) -> Agent:
        node = self.nodes.nodes[region]
        folder = self.nodes.home / self.tenant / f"{role}-{region}"
        # On loopback all nodes are equally near.
        agent = Agent(role, f"http://{node.http}", self.key, data_dir=folder, nearest=False)
        return await self.stack.enter_async_context(agent)

    async def worker(self, region: str) -> Agent:
        async def handle(call: Call) -> str:
            self.started.append(call.input)
            if call.input in ("long", "doomed"):
                await self.may_finish.wait()
            if call.input in ("fragile", "doomed") and self.is_broken:
                raise Retry()
            return region

        agent = await self.agent("worker", region)
        agent.skill(self.name, concurrency=1, attempts=1)(handle)
        await agent.start()
        return agent

    def show(self) -> dict[str, Any]:
        return self.nodes.json("eu", "queue", "show", self.name) or {}

    def lanes(self, figure: str) -> dict[str, int]:
        return {lane["region"]: lane[figure] for lane in self.show().get("lanes", [])}

    def lane_logs(self) -> list[str]:
        prefix = self.name.replace("/", "//") + "/"
        done = self.nodes.nodes["eu"].posthouse("channel", "ls", prefix, "-o", "name")
        return done.stdout.split()

    def open(self, key: str, name: str, **fields: object) -> list[str]:
        """Opens a stream at `eu`. Returns its responses up to CONFIG, or up to the status that ends it."""
        node = self.nodes.nodes["eu"]
        messages = Stubs.queue()
        requests: queue.SimpleQueue = queue.SimpleQueue()
        requests.put(messages.QueueRequest(kind="KIND_OPEN", queue=name, **fields).SerializeToString())
        seen = []
        with dial(node.grpc) as channel:
            attach = channel.stream_stream("/posthouse.v1.QueueService/Attach")
            try:
                for data in attach(iter(requests.get, None), metadata=bearer(node.token(key)), timeout=30):
                    response = messages.QueueResponse.FromString(data)
                    if response.kind:
                        seen.append(f"{kind_of(response)} {response.lane}".strip())
                    if "CONFIG" in seen:
                        break
            except grpc.RpcError as error:
                seen.append(error.code().name)
        requests.put(None)
        return seen


@contextlib.contextmanager
def paused(node: Node) -> Iterator[None]:
    os.kill(node.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(node.pid, signal.SIGCONT)


async def streams(r: Report, skill: Skill) -> None:
    await skill.worker("eu")
    name = skill.name

    def key_for(pattern: str) -> str:
        words = ("key", "create", skill.tenant, "--agent", "a", "--publish", pattern)
        return skill.nodes.json("eu", *words)["api_key"]

    allowed = key_for(name.replace("/", "/skills/"))
    other = key_for(f"{skill.tenant}/skills/other")
    stranger = skill.nodes.json("eu", "tenant", "create", "stranger")["api_key"]
    new = {"revision": 2, "caller": 1, "stamp": 1}
    for claim, key, target, fields, wanted in [
        ("the node names its lane before CONFIG", skill.key, name, new, ["NEAREST eu", "CONFIG"]),
        ("an older client hears of no lane", skill.key, name, {}, ["CONFIG"]),
        ("the skill's pattern opens a far lane", allowed, f"{name}/ap", new, ["NEAREST eu", "CONFIG"]),
        ("another pattern does not", other, f"{name}/eu", new, ["PERMISSION_DENIED"]),
        ("nor does another tenant", stranger, f"{name}/eu", new, ["NEAREST eu", "PERMISSION_DENIED"]),
        ("an unknown region has no lane", skill.key, f"{name}/mars", new, ["NOT_FOUND"]),
        ("an agent cannot follow a queue", skill.key, name, new | {"follower": "eu"}, ["INVALID_ARGUMENT"]),
    ]:
        seen = await asyncio.to_thread(functools.partial(skill.open, key, target, **fields))
        r.check(claim, seen == wanted, seen)


async def locality(r: Report, skill: Skill) -> None:
    for region in ("eu", "us"):
        await skill.worker(region)
    callers = {region: await skill.agent("caller", region) for region in REGIONS}
    for caller in callers.values():
        await caller.call(skill.name, "warm")
    attached = await soon(lambda: skill.lanes("workers") == dict.fromkeys(REGIONS, 2))
    r.check("workers attach to every lane that has callers", attached, skill.lanes("workers"))
    before = skill.lanes("completed")
    for region, caller in callers.items():
        answers = [await caller.call(skill.name, "short") for _ in range(10)]
        if region != "ap":
            r.check(f"calls in {region} reach its worker", set(answers) == {region}, answers)
    after = skill.lanes("completed")
    r.check("each region's lane has its calls", all(after[at] == before[at] + 10 for at in REGIONS), after)

    await callers["eu"].call(skill.name, "keyed", key="once")
    await callers["ap"].call(skill.name, "keyed", key="once")
    r.check("a key names one call in all regions", skill.started.count("keyed") == 1)
    r.check("keyed calls use no lane", skill.lanes("completed") == after)

    long = asyncio.create_task(callers["eu"].call(skill.name, "long"))
    await soon(lambda: "long" in skill.started)
    spilled = await callers["eu"].call(skill.name, "short")
    skill.may_finish.set()
    r.check("a call spills over from a full worker", {spilled, await long} == {"eu", "us"})
    rows = skill.nodes.json("ap", "queue", "ls", skill.tenant)
    totals = [(row["queue"], row["node"], row["workers"], row["completed"]) for row in rows]
    r.check("queue ls has one row of totals", totals == [(skill.name, "us", 2, len(skill.started))], totals)
    calls = skill.nodes.json("ap", "queue", "calls", skill.name, "--limit", "100")
    lanes = {call["lane"] for call in calls}
    r.check("queue calls merges the lanes", len(calls) == len(skill.started) and lanes == {"", *REGIONS}, lanes)
    r.check("an id is found in a far lane", skill.nodes.json("ap", "queue", "call", calls[0]["id"])["lane"] == "eu")
    regions = sorted(worker["region"] for worker in skill.nodes.json("ap", "queue", "workers", skill.name))
    r.check("queue workers lists each worker once", regions == ["eu", "us"], regions)
    found = await callers["ap"].search(tenant=skill.tenant)
    listed = [(one.name, one.workers) for one in found]
    r.check("the catalogue counts each worker once", listed == [(skill.name, 2)], listed)


async def commands(r: Report, skill: Skill) -> None:
    worker = await skill.worker("eu")
    callers = [await skill.agent("caller", region) for region in ("eu", "ap")]

    def change(verb: str, *words: str) -> int:
        return skill.nodes.json("us", "queue", verb, skill.name, *words)["calls"]

    for caller in callers:
        await caller.call(skill.name, "warm")
    for caller in callers * 2:
        with contextlib.suppress(CallError):
            await caller.call(skill.name, "fragile")
    letters = skill.show()["dead_letters"]
    r.check("show has the lanes' dead letters", len(letters) == 4 and skill.lanes("dead") == {"eu": 2, "ap": 2})
    r.check("purge finds a call in its lane", change("purge", letters[1]["id"], "--yes") == 1)
    for call_id, status in (("0" * 32, 3), ("zz", 2)):
        done = skill.nodes.run("us", "queue", "retry", skill.name, call_id)
        r.check(f"retry of {call_id} exits with {status}", done.returncode == status, done.stderr)
    done = skill.nodes.run("us", "tenant", "region", skill.tenant, "eu")
    r.check("dead letters in lanes prevent a binding", done.returncode == 6 and skill.name in done.stderr, done.stderr)
    skill.is_broken = False
    r.check("retry covers all lanes", change("retry") == 3)
    r.check("the retried calls run", await soon(lambda: skill.started.count("fragile") == 7), skill.started)

    skill.is_broken = True
    with contextlib.suppress(CallError):
        await callers[1].call(skill.name, "fragile")
    erased = skill.nodes.json("us", "queue", "erase", skill.name, skill.show()["dead_letters"][0]["id"], "--yes")
    lookup = skill.nodes.run("eu", "queue", "call", erased["id"])
    r.check("erase finds a call in its lane", erased["erased"] and lookup.returncode == 3, lookup.stdout)

    await worker.close()
    waiting = asyncio.gather(*(caller.call(skill.name, "late") for caller in callers), return_exceptions=True)
    await soon(lambda: skill.show()["waiting"] == 2)
    r.check("purge --waiting covers all lanes", change("purge", "--waiting", "--yes") == 2, await waiting)
    r.check("channel ls has the lanes' logs", len(skill.lane_logs()) == 2, skill.lane_logs())
    done = skill.nodes.run("ap", "queue", "delete", skill.name, "--yes")
    r.check("delete erases the lanes", done.returncode == 0 and not skill.lane_logs(), done.stderr)
    await skill.worker("ap")
    r.check("the next worker makes the queue anew", await callers[0].call(skill.name, "again") == "ap")
    skill.nodes.run("eu", "tenant", "delete", skill.tenant, "--yes")
    r.check("a tenant's erasure covers its lanes", await soon(lambda: not skill.lane_logs()), skill.lane_logs())


async def pause(r: Report, skill: Skill) -> None:
    await skill.worker("eu")
    callers = [await skill.agent("caller", region) for region in ("eu", "ap")]

    def change(verb: str, *words: str) -> int:
        return skill.nodes.json("ap", "queue", verb, skill.name, *words)["calls"]

    for caller in callers:
        await caller.call(skill.name, "warm")
    change("pause")
    held = asyncio.gather(*(caller.call(skill.name, "held", timeout=90) for caller in callers))
    r.check("lanes copy a pause", await soon(lambda: skill.lanes("waiting") == {"eu": 1, "ap": 1}), skill.started)
    r.check("a pause counts the lanes' calls", change("pause") == 2)
    counts = [change("purge", "--waiting", "--caller", tenant, "--dry-run") for tenant in (skill.tenant, "other")]
    r.check("a selection and a dry run reach the lanes", counts == [2, 0], counts)
    change("resume")
    r.check("the lanes resume", await held == ["eu", "eu"])


async def late_dead_letter(r: Report, skill: Skill) -> None:
    await skill.worker("ap")
    caller = await skill.agent("caller", "ap")
    await caller.call(skill.name, "warm")
    doomed = asyncio.gather(caller.call(skill.name, "doomed", timeout=120), return_exceptions=True)
    await soon(lambda: "doomed" in skill.started)
    done = await asyncio.to_thread(skill.nodes.run, "eu", "tenant", "region", skill.tenant, "eu")
    r.check("a running call does not prevent a binding", done.returncode == 0, done.stderr)
    skill.may_finish.set()
    await doomed
    is_kept = await soon(lambda: skill.lanes("dead") == {"ap": 1} and skill.lanes("workers") == {"ap": 0})
    r.check("a bound tenant's lane dismisses its workers, and keeps its dead letter", is_kept, skill.show())
    skill.is_broken = False
    await asyncio.to_thread(skill.nodes.run, "eu", "queue", "retry", skill.name)
    r.check("the dead letter runs again", await soon(lambda: skill.started.count("doomed") == 2), skill.started)
    r.check("the emptied lane is erased", await soon(lambda: not skill.lane_logs()), skill.lane_logs())


async def binding(r: Report, skill: Skill) -> None:
    await skill.worker("ap")
    caller = await skill.agent("caller", "ap")
    await caller.call(skill.name, "warm")
    long = asyncio.create_task(caller.call(skill.name, "long", timeout=120))
    await soon(lambda: "long" in skill.started)
    waiting = asyncio.create_task(caller.call(skill.name, "waiting", timeout=120))
    r.check("a call waits in the lane", await soon(lambda: skill.lanes("waiting") == {"ap": 1}))
    done = await asyncio.to_thread(skill.nodes.run, "eu", "tenant", "region", skill.tenant, "eu")
    r.check("a tenant with lanes can be bound", done.returncode == 0, done.stderr)
    r.check("the call moves to the main queue", await soon(lambda: skill.show().get("waiting") == 1), skill.show())
    skill.may_finish.set()
    await asyncio.gather(long, waiting)
    r.check("each call has run once", skill.started == ["warm", "long", "waiting"], skill.started)
    r.check("the lane is erased", await soon(lambda: not skill.lane_logs()), skill.lane_logs())
    await caller.call(skill.name, "bound")
    seen = skill.open(skill.key, f"{skill.name}/ap", revision=2, caller=1, stamp=1)
    r.check("a bound tenant gets no lane", seen == ["NEAREST", "NOT_FOUND"] and not skill.lane_logs(), seen)


async def outage(r: Report, skill: Skill) -> None:
    nodes = skill.nodes
    await skill.worker("eu")
    caller = await skill.agent("caller", "eu")
    far = await skill.agent("caller", "ap")
    for agent in (caller, far):
        await agent.call(skill.name, "warm")
    with paused(nodes.nodes["us"]), paused(nodes.nodes["ap"]):
        for words in (("show", skill.name), ("retry", skill.name), ("ls", skill.tenant)):
            command = asyncio.create_task(asyncio.to_thread(nodes.run, "eu", "queue", *words, "-o", "json"))
            while not command.done():
                await caller.call(skill.name, "alone", timeout=10)
                await asyncio.wait([command], timeout=0.2)
            done = command.result()
            is_named = done.returncode == 5 and "region ap" in done.stderr and json.loads(done.stdout)
            r.check(f"a lone region answers calls, and queue {words[0]} names the others", is_named, done.stderr)
    r.check("a far caller is answered after the outage", await far.call(skill.name, "back") == "eu")
    # A new worker learns of the lane only if the lane follows the main queue's new process.
    await asyncio.to_thread(nodes["us"].restart)
    await skill.worker("us")
    await caller.call(skill.name, "busy")
    r.check("a lane follows its restarted main queue", await soon(lambda: skill.lanes("workers").get("eu") == 2))


PARTS = {part.__name__: part for part in (streams, locality, commands, pause, binding, late_dead_letter, outage)}


async def run(r: Report, nodes: Cluster, part: str) -> None:
    async with contextlib.AsyncExitStack() as stack:
        await PARTS[part](r, Skill(nodes, stack))


def main() -> int:
    a = arguments(__doc__ or "", parts=",".join(PARTS))
    r = Report("skill-lanes")
    os.environ["POSTHOUSE_SKILL_SECRET"] = os.urandom(32).hex()
    with Cluster(a, r, nodes=0) as nodes:
        for region in REGIONS:
            nodes.add(region, f"cluster.region={region}")
        nodes.expect("three nodes have their replicas", lambda: not nodes.troubles(), 240)
        for part in a.parts.split(","):
            asyncio.run(run(r, nodes, part))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
