#!/usr/bin/env python3
"""Two replicas with one credential and empty homes serve the callers of three regions. Each part is a word of --parts:

slots      a backlog in all queues never exceeds a replica's concurrency, and keyed calls overtake a lane's backlog
rotation   calls go on while replicas with a rotated credential replace the others, which drain
expiry     a replica whose credential expires finishes its calls, and gets no more in any queue
frozen     the other replica takes over a frozen replica's calls in all queues
nested     a deadlock of a skill with itself is found across queues"""

# /// rows
# [skill-lane-workers]
# shows = "replicas share their slots among three regions"
# cores = 1
# seconds = 480
# ///

from __future__ import annotations

import asyncio
import contextlib
import itertools
import signal
import sys
import time
from typing import Any

from harness.credentials import Root
from harness.deployment import Deployment, Peer, deployed, until
from harness.lazy_package import posthouse
from harness.node import Report, arguments

REGIONS = ["eu", "us", "asia"]
SLOTS = 3


class Skill:
    """A new skill, with a caller in each region."""

    def __init__(self, deployment: Deployment, root: Root, skill: str, stack: contextlib.AsyncExitStack) -> None:
        self.deployment = deployment
        self.root = root
        self.skill = skill
        self.name = f"acme/{skill}"
        self.credential = root.create("worker", "--serve", skill)
        self.gate = deployment.folder / f"{skill}.gate"
        self.callers: dict[str, posthouse.Agent] = {}
        self._stack = stack
        self._urls = dict(zip(REGIONS, deployment.urls, strict=True))
        self._numbers = itertools.count()

    async def agent(self, name: str, region: str, credential: str) -> posthouse.Agent:
        # On loopback all nodes are equally near.
        agent = posthouse.Agent(
            name, self._urls[region], credential=credential, authority=self.deployment.authority, nearest=False
        )
        return await self._stack.enter_async_context(agent)

    async def replica(self, region: str, **options: Any) -> Peer:
        variables = self.deployment.version.variables | {
            "POSTHOUSE_URL": self._urls[region],
            "POSTHOUSE_CREDENTIAL": self.credential,
            "POSTHOUSE_AUTHORITY": self.deployment.authority,
            "POSTHOUSE_NEAREST": "false",
        }
        folder = self.deployment.folder / f"worker{len(self.deployment.peers)}"
        peer = Peer(folder, "worker", {"skills": [self.skill], "concurrency": SLOTS, **options}, variables)
        self.deployment.peers.append(peer)
        if not await until(lambda: peer.events("serving") or peer.has_ended()) or peer.has_ended():
            raise RuntimeError(f"a worker does not start: {peer}")
        return peer

    def call(self, region: str, is_keyed: bool = False, **request: object) -> asyncio.Task[Any]:
        number = next(self._numbers)
        key = str(number) if is_keyed else None
        return asyncio.create_task(
            self.callers[region].call(self.name, {"id": number, **request}, key=key, timeout=120)
        )

    def call_all_queues(self, **request: Any) -> list[asyncio.Task[Any]]:
        return [self.call("eu", is_keyed=True, **request), *(self.call(region, **request) for region in REGIONS)]

    async def warm(self, workers: int) -> None:
        """Waits until each region's lane has so many workers."""

        def lanes() -> dict[str, int]:
            shown = self.deployment.ask("queue", "show", self.name)
            return {lane["region"]: lane["workers"] for lane in shown.get("lanes", [])}

        await asyncio.gather(*self.call_all_queues())
        if not await until(lambda: lanes() == dict.fromkeys(REGIONS, workers), 60):
            raise RuntimeError(f"the lanes do not get {workers} workers: {lanes()}")


def handlers(replica: Peer) -> list[int]:
    """The number of running handlers after each change."""
    steps = (1 if line["event"] == "start" else -1 for line in replica.events("start", "end"))
    return [0, *itertools.accumulate(steps)]


async def slots(report: Report, skill: Skill) -> None:
    replicas = [await skill.replica("eu"), await skill.replica("us")]
    await skill.warm(2)
    for seconds, rounds in ((0.01, 40), (0.5, 8)):
        await asyncio.gather(*(call for _ in range(rounds) for call in skill.call_all_queues(seconds=seconds)))
    backlog = [skill.call(region, seconds=0.5) for region in ("eu", "us") for _ in range(60)]
    await asyncio.wait(backlog, return_when=asyncio.FIRST_COMPLETED)
    await asyncio.gather(*(skill.call("eu", is_keyed=True) for _ in range(4)))
    left = sum(not call.done() for call in backlog)
    report.check("keyed calls overtake the lanes' backlog", left > 30, f"{left} of {len(backlog)} calls left")
    await asyncio.gather(*backlog)
    peaks = [max(handlers(replica)) for replica in replicas]
    report.check("each replica uses all its slots, and no more", peaks == [SLOTS, SLOTS], str(peaks))
    attempts = {line["attempt"] for replica in replicas for line in replica.events("start")}
    report.check("a call that finds no slot loses no attempt", attempts == {1}, str(attempts))


async def rotation(report: Report, skill: Skill) -> None:
    old = [await skill.replica("eu"), await skill.replica("us")]
    await skill.warm(2)
    running = skill.call_all_queues(gate=str(skill.gate))
    report.check("calls of all queues run", await until(lambda: sum(handlers(one)[-1] for one in old) == 4))
    skill.credential = skill.root.rotate(skill.credential)
    starting = asyncio.create_task(skill.replica("asia"))
    while not starting.done():
        await asyncio.gather(*skill.call_all_queues(seconds=0.05))
    new = await starting
    await skill.warm(1)
    answered = {pid for _, pid in await asyncio.gather(*skill.call_all_queues())}
    report.check("only the rotated replica gets new calls, in all queues", answered == {new.process.pid})
    for replica in old:
        replica.process.terminate()
    await asyncio.gather(*skill.call_all_queues())
    skill.gate.touch()
    answered = {pid for _, pid in await asyncio.gather(*running)}
    report.check("draining replicas finish their calls", new.process.pid not in answered)
    report.check("and exit", await until(lambda: all(one.process.poll() == 0 for one in old), 30))


async def expiry(report: Report, skill: Skill) -> None:
    lasting = skill.credential
    skill.credential = skill.root.renew(lasting, "--expires", "20s")
    expired_at = time.time() + 22
    brief = await skill.replica("eu", concurrency=8)
    await skill.warm(1)
    running = skill.call_all_queues(gate=str(skill.gate))
    report.check("calls of all queues run before the expiry", await until(lambda: handlers(brief)[-1] == 4))
    await asyncio.sleep(expired_at - time.time())
    late = skill.call_all_queues()
    skill.gate.touch()
    answered = {pid for _, pid in await asyncio.gather(*running)}
    report.check("the expired replica finishes them", answered == {brief.process.pid})
    skill.credential = lasting
    valid = await skill.replica("us")
    answered = {pid for _, pid in await asyncio.gather(*late)}
    report.check("later calls wait for a valid replica", answered == {valid.process.pid})
    attempts = {line["attempt"] for line in valid.events("start")}
    report.check("and lose no attempt", attempts == {1}, str(attempts))


async def frozen(report: Report, skill: Skill) -> None:
    first = await skill.replica("eu", concurrency=4, lease=4)
    await skill.warm(1)
    running = skill.call_all_queues(gate=str(skill.gate))
    report.check("one replica runs calls of all queues", await until(lambda: handlers(first)[-1] == 4))
    second = await skill.replica("us", lease=4)
    first.process.send_signal(signal.SIGSTOP)
    await until(lambda: second.events("start"))
    skill.gate.touch()
    answered = {pid for _, pid in await asyncio.gather(*running)}
    report.check("the other replica answers them", answered == {second.process.pid})
    first.process.send_signal(signal.SIGCONT)
    await skill.warm(2)
    _, pid = await skill.call("eu")
    report.check("the woken replica serves its region again", pid == first.process.pid)


async def nested(report: Report, skill: Skill) -> None:
    worker = await skill.agent("worker", "eu", skill.credential)
    both_run = asyncio.Barrier(2)

    @worker.skill(skill.skill, concurrency=2)
    async def handle(call: posthouse.Call) -> str:
        if "does" not in call.input:
            return "done"
        await both_run.wait()
        if call.input["does"] == "work":
            return await asyncio.sleep(3, "done")
        try:
            key = f"inner-{call.input['id']}" if call.input["does"] == "keyed" else None
            return await worker.call(skill.name, {}, key=key, timeout=30)
        except posthouse.SkytaleError as error:
            return error.code

    await worker.start()
    await skill.warm(1)
    for does in ("plain", "keyed"):
        ends = await asyncio.gather(skill.call("eu", does=does), skill.call("us", does=does))
        report.check(f"{does} nested calls from two lanes end in no_free_slot", "no_free_slot" in ends, str(ends))
    ends = await asyncio.gather(skill.call("eu", does="plain"), skill.call("us", does="work"))
    report.check("a slot that is merely busy in another lane is no deadlock", ends == ["done", "done"], str(ends))


PARTS = {part.__name__: part for part in (slots, rotation, expiry, frozen, nested)}


async def run(report: Report, deployment: Deployment, root: Root, part: str) -> None:
    async with contextlib.AsyncExitStack() as stack:
        skill = Skill(deployment, root, part, stack)
        credential = root.create("shop")
        for region in REGIONS:
            skill.callers[region] = await skill.agent("shop", region, credential)
        await PARTS[part](report, skill)


def main() -> int:
    a = arguments(__doc__, parts=",".join(PARTS))
    chosen = a.parts.split(",")
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    report = Report("skill-lane-workers")
    with deployed(a, regions=list(REGIONS)) as deployment:
        root = Root(a.bin, deployment.folder, deployment.cluster["n1"].admin, deployment.urls[0])
        for part in chosen:
            asyncio.run(run(report, deployment, root, part))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
