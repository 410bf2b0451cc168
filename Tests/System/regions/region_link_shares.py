#!/usr/bin/env python3
"""One tenant fills a slow, lossy link between two nodes: with a large message of a channel, and with the calls of many
agents. Another tenant's messages and calls pass, the link stays up, and `posthouse check` names it. Needs root."""

# /// rows
# [region-link-shares]
# shows = "tenants share a slow link between nodes"
# needs = ["root"]
# alone = true
# seconds = 400
# ///

import asyncio
import functools
import os
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_timing import opened, time_beside

TENANTS = ("acme", "globex")
LONGEST_WAIT_SECONDS = 4


async def serve(site, key, skill):
    async def measure(call):
        return len(call.input)

    site.kept[key] = worker = site.agent("worker", key)
    worker.skill(skill, concurrency=64)(measure)
    await worker.open()
    await worker.start()


async def messages(site, keys, names):
    async def pair(key, name):
        alice, bob = await opened(site, "alice", key), await opened(site, "bob", key)
        room = await alice.create_channel(name)
        return room, await bob.join_channel(name, await room.invite_verified())

    async def echo(room, joined, size):
        payload = os.urandom(size // 2).hex()
        await room.send(payload.encode(), timeout=100)
        message = await joined.receive(timeout=100)
        assert message and message.decode() == payload, f"the message of {size} bytes has not arrived"

    large, small = await asyncio.gather(*map(pair, keys, names))
    return await time_beside(echo(*large, 3 << 20), lambda: echo(*small, 100))


async def calls(site, keys, skills):
    async def call(agent, skill, size):
        assert await agent.call(skill, os.urandom(size), timeout=100) == size

    crowd = await asyncio.gather(*(opened(site, f"caller-{n}", keys[0]) for n in range(40)))
    other = await opened(site, "caller", keys[1])
    await asyncio.gather(call(other, skills[1], 1), *(call(agent, skills[0], 1) for agent in crowd))
    load = asyncio.gather(*(call(agent, skills[0], 100_000) for agent in crowd))
    return await time_beside(load, lambda: call(other, skills[1], 30_000))


async def channel_owned_in_us(lab, tenant):
    for name in (f"{tenant}/team/room-{number}" for number in range(200)):
        if (await lab.nodes[0].ask("ring", "owner", name))["owner"] == "us1":
            return name
    raise RuntimeError(f"us1 owns no channel of {tenant}")


async def check_all(r, a, lab):
    keys = [await lab.tenant(tenant) for tenant in TENANTS]
    channels = [await channel_owned_in_us(lab, tenant) for tenant in TENANTS]
    skills = [await lab.skill_owned_in("us", tenant, "measure") for tenant in TENANTS]
    for key, skill in zip(keys, skills, strict=True):
        await lab.site["us"].run(serve, key, skill)
    # The owner keeps a fast way to a quorum, so replication delays nothing.
    lab.wan.limit(a.mbits * 1e6, "eu", "us")
    lab.wan.lose(0.005, "eu", "us")
    entry = lab.node["eu1"]
    losses = entry.log().count("link down")
    for load, names in ((calls, skills), (messages, channels)):
        times = await lab.site["eu"].run(load, keys, names)
        figures = f"{len(times)} in {sum(times):.0f} s, median {times[len(times) // 2]:.1f} s, worst {times[-1]:.1f} s"
        r.check(f"the other tenant's {load.__name__} pass", times[-1] < LONGEST_WAIT_SECONDS, figures)
    r.check("the link stays up", entry.log().count("link down") == losses)
    line = str([line for line in await entry.ask("check") if line["check"] == "links"])
    r.check("check names the slow link", "eu1: slow link to us1" in line, line)
    r.check("check advises BBR if the node cannot use it", ("tcp_bbr" in line) == (a.congestion != "bbr"))


def main():
    a = arguments(__doc__, mbits=2.0, congestion="cubic")
    r = Report("region-link-shares")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    options = {"delays_from_start": True, "congestion": a.congestion}
    region_lab.run(functools.partial(check_all, r, a), a.bin, region_lab.layout("1+1+1"), **options)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
