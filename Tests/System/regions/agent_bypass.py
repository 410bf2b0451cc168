#!/usr/bin/env python3
"""The nodes of us lose their links to the other regions, while its agents still reach all nodes. Local calls stay
local, and all other work goes through a second node. Agents return to a node that has restarted, and a lane follows a
change of distance. Needs root."""

# /// rows
# [defaults]
# alone = true
# seconds = 600
# [agent-bypass]
# shows = "agents pass a region without a quorum, and return"
# needs = ["root"]
# [agent-bypass-pairs]
# shows = "agents pass a region of two nodes, over TLS"
# args = "--layout 2+2+1 --parts cut --tls yes"
# ///

import asyncio
import functools
import sys
import time

from harness import region_lab
from harness.node import Report, arguments
from harness.region_lab import PORTS, region_of


async def serve(site, name, key, *skills):
    """The request "hold" runs until `release`."""

    async def handle(call):
        if call.input == "hold":
            site.kept["starts"] += 1
            await site.kept["release"].wait()
        return site.region

    agent = site.kept[name] = await site.agent(name, key).open()
    for skill in skills:
        agent.skill(skill, concurrency=8)(handle)
    if skills:
        await agent.start()


async def call(site, name, skill, key=None, request=""):
    """Returns the region of the worker, or the error."""
    work = site.kept[name].call(skill, request, key=key, timeout=120 if request else 40)
    return str((await asyncio.gather(work, return_exceptions=True))[0])


async def hold(site, skill, key):
    """Starts one long call in the lane, and one in the main queue."""
    site.kept.update(starts=0, release=asyncio.Event())
    site.kept["held"] = asyncio.gather(*(call(site, "caller", skill, one, "hold") for one in (None, key)))
    async with asyncio.timeout(30):
        while site.kept["starts"] < 2:
            await asyncio.sleep(0.05)


async def release(site):
    site.kept["release"].set()
    return await site.kept["held"], site.kept["starts"]


async def open_room(site, owner, member, name):
    own = await site.kept[owner].create_channel(name, timeout=40)
    site.kept[name] = own, await site.kept[member].join_channel(name, await own.invite_verified())


async def talk(site, name):
    own, joined = site.kept[name]
    work = asyncio.gather(own.send(b"hello"), joined.receive())
    done, _ = await asyncio.wait([work], timeout=40)
    return bool(done) and bytes(work.result()[1]) == b"hello"


async def fastest_call(site, skill):
    times = []
    for _ in range(10):
        began = time.monotonic()
        if await call(site, "caller", skill) != site.region:
            return float("inf")
        times.append(time.monotonic() - began)
    return min(times)


async def are_home(site):
    relays = [await site.kept[name]._core.requests.current_relay().run_async() for name in ("caller", "worker")]
    return {region_of(relay) for relay in relays} == {site.region}


async def becomes(seconds, expected, ask):
    end = time.monotonic() + seconds
    while (found := await ask()) != expected and time.monotonic() < end:
        await asyncio.sleep(0.2)
    return found == expected


async def check_cut(r, lab, key, near):
    us = lab.site["us"].run
    bound = await lab.tenant("bound", "us")
    await lab.settle()
    await us(serve, "bound-worker", bound, "own")
    await us(serve, "bound-caller", bound)
    await us(open_room, "caller", "worker", "acme/team/room")
    await us(open_room, "bound-caller", "bound-worker", "bound/team/room")
    await us(call, "caller", "far")
    await us(hold, near, "cut")
    lab.wan.cut("us", port=PORTS["cluster"])
    began = time.monotonic()
    found = await asyncio.gather(
        us(call, "caller", "far", "key"),
        us(call, "caller", "far"),
        lab.site["eu"].run(call, "worker", near),
        us(talk, "acme/team/room"),
    )
    r.number(f"all have resumed after {time.monotonic() - began:.1f} s")
    r.check("a call with a key is answered", found[0] == "eu", found[0])
    r.check("a call leaves a lane that no worker reaches", found[1] == "eu", found[1])
    r.check("the region's worker serves another region's lane", found[2] == "us", found[2])
    r.check("a channel goes on", found[3])
    await us(open_room, "caller", "worker", "acme/team/new")
    r.check("the token API follows", await us(talk, "acme/team/new"))
    r.check("the agents keep their node", not await becomes(15, False, lambda: us(are_home)))
    seconds = await us(fastest_call, near)
    r.check("local calls stay local", seconds < 0.08, seconds)
    found = await us(call, "bound-caller", "own", "key"), await us(talk, "bound/team/room")
    r.check("a tenant that is bound to the region goes on", found == ("us", True), found)
    lab.wan.heal("us")
    await lab.settle()
    found = await us(release)
    r.check("the cut and its end restart no handler", found == (["us", "us"], 2), found)


async def check_restart(r, lab, key, near):
    us = lab.site["us"].run
    for node in lab.nodes_in("us"):
        await node.stop()
        await node.start()
    began = time.monotonic()
    await us(hold, near, "restart")
    r.check("agents return within seconds of a restart", await becomes(20, True, lambda: us(are_home)))
    r.number(f"back after {time.monotonic() - began:.1f} s")
    await lab.settle()
    found = await us(release)
    r.check("their return restarts no handler", found == (["us", "us"], 2), found)


async def check_distance(r, lab, key, near):
    ask = functools.partial(lab.site["us"].run, call, "caller", "far")
    await lab.site["ap"].run(serve, "worker", key, "far")
    r.check("a lane prefers the nearer region", not await becomes(5, "ap", ask))
    lab.wan.set_round_trip(300, "eu", "us")
    r.check("and follows a change of distance", await becomes(60, "ap", ask))


PARTS = {"cut": check_cut, "restart": check_restart, "distance": check_distance}


async def check_all(r, parts, lab):
    key = await lab.tenant("acme")
    near = await lab.skill_owned_in("us", "acme", "near")
    await lab.site["eu"].run(serve, "worker", key, "far")
    await lab.site["us"].run(serve, "worker", key, near)
    await lab.site["us"].run(serve, "caller", key)
    for part in parts:
        await PARTS[part](r, lab, key, near)


def main():
    a = arguments(__doc__, layout="1+1+1", parts=",".join(PARTS), tls="no")
    r = Report("agent-bypass")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    checks = functools.partial(check_all, r, a.parts.split(","))
    region_lab.run(checks, a.bin, region_lab.layout(a.layout), delays_from_start=True, is_secure=a.tls == "yes")
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
