#!/usr/bin/env python3
"""An owner replicates large payloads over links of 2 Mbit/s: just after the links were fast, beside small calls of the
same queue, and while its faster follower dies. The owner keeps its slots, and no stream closes. Needs root."""

# /// rows
# [slow-replicas]
# shows = "small writes pass large ones to slow followers"
# needs = ["root"]
# alone = true
# seconds = 400
# ///

import asyncio
import functools
import os
import sys
import time

from harness import region_lab
from harness.node import Report, arguments
from harness.region_timing import opened, time_beside

# These bytes take over 12 s, which is longer than a publish waits for a silent quorum.
LARGE_BYTES = 3 << 20
BITS_PER_SECOND = 2e6
LONGEST_WAIT_SECONDS = 4
# The failover of the dead node's slots uses the remaining link too.
LONGEST_FAILOVER_WAIT_SECONDS = 8


async def prepare(site, key, skill, channel):
    async def produce(call):
        return os.urandom(call.input)

    site.kept["agent"] = agent = site.agent("agent", key)
    agent.skill(skill, concurrency=4, attempts=1)(produce)
    await agent.open()
    await agent.start()
    site.kept["caller"] = await opened(site, "caller", key)
    site.kept["room"] = await agent.create_channel(channel)
    await call(site, skill, 1)


async def call(site, skill, size):
    """The key leads the call to the main queue, whose followers are in other regions."""
    assert len(await site.kept["caller"].call(skill, size, key=os.urandom(8).hex(), timeout=90)) == size


async def publish(site):
    began = time.monotonic()
    await asyncio.wait_for(site.kept["room"].send(os.urandom(LARGE_BYTES)), 60)
    return time.monotonic() - began


async def calls_beside(site, skill, load):
    large = publish(site) if load == "message" else call(site, skill, 2 * LARGE_BYTES)
    return await time_beside(large, lambda: call(site, skill, 100))


async def channel_of(owner):
    for name in (f"acme/team/room-{number}" for number in range(200)):
        if (await owner.ask("ring", "owner", name))["owner"] == owner.name:
            return name
    raise RuntimeError(f"{owner.name} owns no channel")


async def until_sent(lab, region, total):
    deadline = time.monotonic() + 60
    while lab.wan.bytes_between("eu", region) < total:
        if time.monotonic() > deadline:
            raise TimeoutError(f"{region} does not get the message")
        await asyncio.sleep(0.05)


async def check_all(r, lab):
    def check_waits(text, times, longest=LONGEST_WAIT_SECONDS):
        figures = f"{len(times)} in {sum(times):.0f} s, median {times[len(times) // 2]:.1f} s, worst {times[-1]:.1f} s"
        r.check(text, times[-1] < longest and sum(times) > 10, figures)

    site, owner = lab.site["eu"], lab.node["eu1"]
    key, skill = await lab.tenant("acme"), await lab.skill_owned_in("eu", "acme", "produce")
    await site.run(prepare, key, skill, await channel_of(owner))
    earlier = lab.failovers()
    for _ in range(2):
        start = lab.wan.bytes_between("eu", "ap")
        await site.run(publish)
        await until_sent(lab, "ap", start + LARGE_BYTES)
    lab.wan.limit(BITS_PER_SECOND)
    seconds = await site.run(publish)
    r.check("a message outlasts the hold time on a link that has just slowed down", seconds > 10, f"{seconds:.0f} s")
    check_waits("small calls pass a large result of their own queue", await site.run(calls_beside, skill, "result"))
    r.check("no node fails over", lab.failovers() == earlier, lab.failovers())
    report = str(await owner.ask("check"))
    r.check("check names a slow link", "slow link to us1" in report, "" if "slow link to us1" in report else report)

    start = lab.wan.bytes_between("eu", "us")
    load = asyncio.ensure_future(site.run(calls_beside, skill, "message"))
    await until_sent(lab, "us", start + LARGE_BYTES // 2)
    lab.node["us1"].kill()
    check_waits(
        "small calls pass a large message while the faster follower dies", await load, LONGEST_FAILOVER_WAIT_SECONDS
    )
    r.check("no stream has lacked a quorum", "no quorum" not in (lab.home / "agents-eu.log").read_text())


def main():
    a = arguments(__doc__, congestion="cubic")
    r = Report("slow-replicas")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r), a.bin, region_lab.layout("1+1+1"), congestion=a.congestion)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
