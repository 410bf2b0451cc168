#!/usr/bin/env python3
"""Calls with attempts=1 run in the lanes of a small region while its nodes restart, fill their disks, change their
region or retire. No call fails, and no handler starts twice (root).  --layout 2+2+1  --parts NAME,..."""

# /// rows
# [defaults]
# alone = true
# seconds = 900
# [lane-drain]
# shows = "a lone node restarts, fills its disk or retires: no call fails"
# needs = ["root"]
# [lane-drain-pairs]
# shows = "a region of two nodes restarts or fills a disk: no call fails"
# args = "--layout 2+2+1 --parts restart,disk"
# ///

import asyncio
import collections
import contextlib
import itertools
import shutil
import sys
import time

from harness import region_lab
from harness.node import Report, arguments
from harness.source_sdk import CallError, Retry
from harness.wan import shell


async def soon(condition, seconds=60):
    end = time.monotonic() + seconds
    while not (result := await condition()) and time.monotonic() < end:
        await asyncio.sleep(0.3)
    return result


class Workload:
    """A worker and a caller in us: short calls in a loop, and a stream and calls that last until `finish`."""

    def __init__(self, skills):
        self.skills = skills
        self.starts = collections.Counter()
        self.may_finish = asyncio.Event()
        self.is_broken = True
        self.numbers = itertools.count()

    async def open(self, site, key, regions):
        self.worker = site.agent("worker", key, regions)
        for skill in self.skills:
            self.worker.skill(skill, attempts=1, concurrency=4)(self.work)
        self.worker.skill("count", attempts=1)(self.count)
        await self.worker.open()
        await self.worker.start()
        self.caller = await site.agent("caller", key, regions).open()

    async def work(self, call):
        self.starts[call.input] += 1
        if call.input.startswith("long"):
            await self.may_finish.wait()
        if call.input == "fragile" and self.is_broken:
            raise Retry()
        return call.input

    async def count(self, call):
        self.starts[call.input] += 1
        for number in itertools.takewhile(lambda _: not self.may_finish.is_set(), itertools.count()):
            yield number
            await asyncio.sleep(0.1)

    async def call(self, skill, kind):
        text = f"{kind} {next(self.numbers)}"
        assert await self.caller.call(skill, text, timeout=600) == text

    async def read(self):
        parts = [part async for part in self.caller.stream("count", "long stream", timeout=600)]
        assert parts and parts == list(range(len(parts))), parts

    async def repeat(self, skill):
        while not self.may_finish.is_set():
            await self.call(skill, "short")
            await asyncio.sleep(0.05)

    async def begin(self):
        self.starts.clear()
        self.may_finish.clear()
        calls = [self.read(), *map(self.repeat, self.skills), *(self.call(skill, "long") for skill in self.skills)]
        self.calls = asyncio.gather(*calls, return_exceptions=True)

    async def finish(self):
        self.may_finish.set()
        errors = [repr(error) for error in await self.calls if error]
        return errors + [f"{text} has started again" for text, count in self.starts.items() if count > 1]

    async def leave_dead_letter(self):
        with contextlib.suppress(CallError):
            await self.caller.call(self.skills[0], "fragile")
        self.is_broken = False

    async def count_starts(self, prefix):
        return sum(count for text, count in self.starts.items() if text.startswith(prefix))


async def open_workload(site, skills, key, regions):
    site.kept["workload"] = Workload(skills)
    await site.kept["workload"].open(site, key, regions)


async def on_workload(site, method, *words):
    return await method(site.kept["workload"], *words)


class Trial:
    def __init__(self, r, lab, skills):
        self.skills = skills
        self.r = r
        self.lab = lab
        self.admin = lab.nodes[0]
        self.nodes = lab.nodes_in("us")

    async def ask(self, method, *words):
        return await self.lab.site["us"].run(on_workload, method, *words)

    async def lanes(self):
        rows = await self.admin.ask("queue", "ls", "acme")
        return [lane for row in rows for lane in row.get("lanes", []) if lane["region"] == "us"]

    async def is_pool_home(self):
        return {lane["node"][:2] for lane in await self.lanes()} == {"us"}

    async def has_pool_left(self):
        lanes = await self.lanes()
        return lanes and not any(lane["node"].startswith("us") for lane in lanes)

    async def are_calls_local(self):
        before = sum(lane["completed"] for lane in await self.lanes())
        await self.ask(Workload.call, self.skills[0], "short")
        return await self.is_pool_home() and sum(lane["completed"] for lane in await self.lanes()) > before

    async def are_calls_running(self):
        is_in_lanes = sum(lane["running"] > 0 for lane in await self.lanes()) == len(self.skills) + 1
        return is_in_lanes and await self.ask(Workload.count_starts, "long") == len(self.skills) + 1

    @contextlib.asynccontextmanager
    async def load(self, event):
        self.r.check(f"before {event}, calls use their region's lanes", await soon(self.are_calls_local, 120))
        await self.ask(Workload.begin)
        self.r.check("and long calls run there", await soon(self.are_calls_running), await self.lanes())
        yield
        problems = await self.ask(Workload.finish)
        self.r.check(f"{event} fails no call and restarts no handler", not problems, problems)

    async def restart(self):
        async with self.load("a rolling restart"):
            for node in self.lab.nodes:
                began = time.monotonic()
                await node.stop()
                self.r.number(f"{node.name} stopped in {time.monotonic() - began:.1f} s")
                other = next(one for one in self.lab.nodes if one is not node)
                owned = {row["name"]: row["slots"] for row in (await other.ask("ring", "show"))["nodes"]}
                self.r.check(f"{node.name} has stopped without slots", owned[node.name] == 0, owned)
                await node.start()
                await self.lab.settle()
            self.r.check("the lanes return to their region", await soon(self.is_pool_home))

    async def hot(self):
        async with self.load("a hot restart"):
            former = self.nodes[0].process
            await self.nodes[0].start("--takeover")
            self.r.check("the former process exits", await asyncio.to_thread(former.wait, 60) == 0)
            await self.lab.settle()

    async def disk(self):
        volumes = [node.home / "data" for node in self.nodes]
        for node, volume in zip(self.nodes, volumes, strict=True):
            await node.stop()
            stored = volume.rename(node.home / "stored")
            volume.mkdir()
            shell("mount", "-t", "tmpfs", "-o", "size=32g,mode=0700", "tmpfs", volume)
            shell("cp", "-aT", stored, volume)
            node.settings.append("disk.min_free=1GiB")
            await node.start()
            await soon(self.is_pool_home)
        async with self.load("a full disk"):
            # Below three quarters of the minimum, any queue would refuse the stream's parts.
            for volume in volumes:
                shell("mount", "-o", f"remount,size={shutil.disk_usage(volume).used + (900 << 20)}", volume)
            self.r.check("the lanes leave the full disks", await soon(self.has_pool_left, 30))
            for volume in volumes:
                shell("mount", "-o", "remount,size=32g", volume)
            self.r.check("and return with free space", await soon(self.is_pool_home))

    async def relabel(self):
        async with self.load("a change of a node's region"):
            for region in ("eu", "us"):
                await self.nodes[0].stop()
                await self.nodes[0].start(label=region)
                await self.lab.settle()

    async def retire(self):
        skill = f"acme/{self.skills[0]}"
        async with self.load("a region's retirement"):
            await self.ask(Workload.leave_dead_letter)
            for node in self.nodes:
                await self.admin.ask("node", "drain", node.name)
            self.r.check("the lanes leave the region", await soon(self.has_pool_left))
        letters = (await self.admin.ask("queue", "show", skill))["dead_letters"]
        self.r.check("its dead letter is listed", len(letters) == 1, letters)

        async def has_one_lane_without_workers():
            return [lane["workers"] for lane in await self.lanes()] == [0]

        async def has_run_again():
            return await self.ask(Workload.count_starts, "fragile") == 2

        self.r.check("and keeps its lane", await soon(has_one_lane_without_workers), await self.lanes())
        code, text = await self.admin.command("queue", "retry", skill)
        self.r.check("a retry runs it", code == 0 and await soon(has_run_again), text)


def main():
    a = arguments(__doc__, layout="1+1+1", parts="restart,hot,disk,relabel,retire")
    r = Report("lane-drain")
    if why := region_lab.obstacle():
        return r.absent(why)

    async def run(lab):
        # Their lanes lie in several slots. A main queue on the full disk would refuse calls until its switchover.
        skills = [await lab.skill_owned_in("eu", "acme", prefix) for prefix in "abcd"]
        await lab.site["us"].run(open_workload, skills, await lab.tenant("acme"), lab.regions)
        for part in a.parts.split(","):
            await lab.settle()
            await getattr(Trial(r, lab, skills), part)()

    region_lab.run(run, a.bin, region_lab.layout(a.layout))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
