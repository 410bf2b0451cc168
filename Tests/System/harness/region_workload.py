"""Steady work in each region of harness.region_lab, and the checks of its history."""

import asyncio
import collections
import dataclasses
import functools
import itertools

from harness.region_lab import REGIONS, region_of
from harness.region_timing import now, time_sign_in

# Seconds between the steps of one probe.
PAUSE = 1.0


@dataclasses.dataclass
class Step:
    """`kind`: call or long (of a local worker), far (of the next region's worker), keyed, send or sign-in."""

    kind: str
    probe: str
    text: str
    began: float
    ended: float | None = None
    error: str | None = None


@dataclasses.dataclass
class History:
    steps: list = dataclasses.field(default_factory=list)
    # The text, start and end of each run of a handler.
    runs: list = dataclasses.field(default_factory=list)
    received: list = dataclasses.field(default_factory=list)
    # The times at which an agent was at a node of another region.
    abroad: list = dataclasses.field(default_factory=list)


class Workload:
    """The agents of one region."""

    def __init__(self, site):
        self.site, self.history = site, History()
        self.is_stopping = False
        self.callers, self.probes, self.watchers = [], [], []

    async def add_tenant(self, tenant, key):
        region = self.site.region
        worker, caller = [await self.site.agent(f"{role}-{region}", key).open() for role in ("worker", "caller")]
        self.callers.append(caller)
        local = [f"{region}0", f"{region}1", "any"]
        for skill in (*local, "long", f"spare-{region}"):
            worker.skill(skill)(self.handle)
        await worker.start()
        own = await caller.create_channel(f"{tenant}/{region}/room")
        joined = await worker.join_channel(own.name, await own.invite_verified())
        self.watchers += map(asyncio.create_task, (self.read(joined), self.watch(worker), self.watch(caller)))

        async def call(skill, text, seconds=0, is_keyed=False):
            key = text if is_keyed else None
            result = await caller.call(skill, [text, seconds], key=key, timeout=150)
            assert result == text, f"the result {result} is another call's"

        steps = [("call", skill, functools.partial(call, skill)) for skill in local]
        steps += [
            ("long", "", functools.partial(call, "long", seconds=8)),
            ("far", "", functools.partial(call, f"{next_region(region)}0")),
            ("keyed", "", functools.partial(call, f"{region}1", is_keyed=True)),
            # All regions use this queue alike, so its owner stays where the ring has put it, and fails over.
            ("keyed", "any", functools.partial(call, "any", is_keyed=True)),
            ("send", "", lambda text: own.send(text.encode(), 150)),
            ("sign-in", "", lambda _: time_sign_in(self.site, key, 12)),
        ]
        for kind, name, step in steps:
            self.probes.append(asyncio.create_task(self.repeat(kind, f"{region} {tenant} {kind} {name}", step)))

    async def handle(self, call):
        (text, seconds), began = call.input, now()
        try:
            await asyncio.sleep(seconds)
        finally:
            self.history.runs.append((text, began, now()))
        return text

    async def read(self, channel):
        while True:
            self.history.received.append(bytes(await channel.receive()).decode())

    async def watch(self, agent):
        while True:
            if region_of(await agent._core.requests.current_relay().run_async()) != self.site.region:
                self.history.abroad.append(now())
            await asyncio.sleep(PAUSE)

    async def repeat(self, kind, probe, action):
        for number in itertools.takewhile(lambda _: not self.is_stopping, itertools.count()):
            step = Step(kind, probe, f"{probe} {number}", now())
            self.history.steps.append(step)
            try:
                await action(step.text)
            except Exception as failure:
                step.error = repr(failure)
            step.ended = now()
            await asyncio.sleep(PAUSE)


def next_region(region):
    return REGIONS[(REGIONS.index(region) + 1) % len(REGIONS)]


# In the regions' processes.


async def begin(site, keys):
    workload = site.kept["workload"] = Workload(site)
    await asyncio.gather(*itertools.starmap(workload.add_tenant, keys.items()))


async def history(site):
    workload = site.kept["workload"]
    for watcher in filter(asyncio.Task.done, workload.watchers):
        watcher.result()
    return workload.history


async def call_spare_skills(site):
    """Calls skills to which the callers have no stream. Returns the errors."""
    calls = [
        caller.call(f"spare-{site.region}", [f"spare {now()}", 0], timeout=5)
        for caller in site.kept["workload"].callers
    ]
    return [repr(end) for end in await asyncio.gather(*calls, return_exceptions=True) if isinstance(end, Exception)]


async def finish(site):
    workload = site.kept["workload"]
    workload.is_stopping = True
    await asyncio.wait(workload.probes, timeout=60)
    sent = {step.text for step in workload.history.steps if step.kind == "send" and not step.error}
    deadline = now() + 20
    while sent - set(workload.history.received) and now() < deadline:
        await asyncio.sleep(0.1)


# In the lab's process.


async def stuck_probes(lab, seconds):
    """Waits until every probe has succeeded with a new step. Returns those that have not."""
    since = now()
    while True:
        steps = [step for found in (await lab.everywhere(history)).values() for step in found.steps]
        good = {step.probe for step in steps if step.began > since and step.ended and not step.error}
        stuck = sorted({step.probe for step in steps} - good)
        if not stuck or now() > since + seconds:
            return stuck
        await asyncio.sleep(2)


async def finish_and_check(r, lab):
    await lab.everywhere(finish)
    histories = (await lab.everywhere(history)).values()
    steps = [step for found in histories for step in found.steps if step.kind != "sign-in"]
    failed = [step for step in steps if step.error or not step.ended]
    r.check(f"all {len(steps)} calls and messages have succeeded", not failed, f"{len(failed)} failed: {failed[:3]}")
    received = collections.Counter(text for found in histories for text in found.received)
    wrong = [step.text for step in steps if step.kind == "send" and not step.error and received[step.text] != 1]
    r.check("every acknowledged message has arrived once", received and not wrong, wrong[:5])
    runs = sorted(run for found in histories for run in found.runs)
    repeats = [(first, second) for first, second in itertools.pairwise(runs) if first[0] == second[0]]
    overlaps = [first[0] for first, second in repeats if second[1] < first[2]]
    r.check("no two workers have held one call", not overlaps, overlaps[:5] or f"{len(repeats)} calls ran again")
