#!/usr/bin/env python3
"""Addressed calls and control calls in three regions: they reach their worker through lanes, also in a cut and after
a restart, and fail with worker_gone once that worker has stopped or is killed. Needs root."""

# /// rows
# [region-sessions]
# shows = "addressed and control calls through lanes"
# needs = ["root"]
# seconds = 600
# ///

import asyncio
import functools
import sys
import time

from harness import region_lab
from harness.node import Report, arguments
from posthouse import PosthouseError

CONTROL_SLOTS = 64


async def start(site, credential, skill):
    """Returns the address of the region's worker."""
    held, release = site.kept["held"], site.kept["release"] = [], asyncio.Event()

    async def handle(call):
        if call.input == "hold":
            held.append(call.is_control)
            await release.wait()
        return [site.region, call.worker]

    for name in ("worker", "ada", "bob"):
        site.kept[name] = await site.agent(name, credential).__aenter__()
    for name in (skill, "other"):
        site.kept["worker"].skill(name, description="Answers.", concurrency=1, control_slots=CONTROL_SLOTS)(handle)
    await site.kept["worker"].start()
    for _ in range(100):
        region, address = await site.kept["ada"].call(skill, "", timeout=30)
        if region == site.region:
            return address
    raise RuntimeError(f"no call reaches the worker in {site.region}")


async def ask(site, skill, options, name="ada", request="", count=1):
    """Returns the set of outcomes. An outcome is the worker's region, or an error's code and reason."""

    async def one():
        try:
            return (await site.kept[name].call(skill, request, **{"timeout": 90, **options}))[0]
        except PosthouseError as error:
            return f"{error.code} {error.reason or ''}".strip()

    return set(await asyncio.gather(*(one() for _ in range(count))))


async def await_held(site, count):
    """Returns the numbers of ordinary calls and of control calls that the worker holds."""
    held, end = site.kept["held"], time.monotonic() + 30
    while len(held) < count and time.monotonic() < end:
        await asyncio.sleep(0.05)
    return held.count(False), held.count(True)


async def release(site):
    site.kept["release"].set()


async def stop(site):
    await site.kept["worker"].__aexit__(None, None, None)


async def check_all(r, lab):
    credential = await lab.tenant("acme")
    skill = await lab.skill_owned_in("eu", "acme", "state")
    to = {region: {"worker": await site.run(start, credential, skill)} for region, site in lab.site.items()}
    eu, us, ap = (lab.site[region] for region in ("eu", "us", "ap"))

    async def expect(title, wanted, *calls):
        outcomes = set().union(*await asyncio.gather(*calls))
        r.check(title, outcomes == {wanted}, outcomes)

    def from_everywhere(*words):
        return [asyncio.ensure_future(site.run(ask, *words)) for site in lab.site.values()]

    for region in lab.regions:
        calls = from_everywhere(skill, to[region], "ada", "", 3) + from_everywhere("other", to[region])
        await expect(f"all regions reach both skills of the worker in {region}", region, *calls)

    control = to["us"] | {"control": True}
    flood = from_everywhere(skill, control, "ada", "hold", 40) + from_everywhere(skill, to["us"], "ada", "hold")
    share = CONTROL_SLOTS * 3 // 4
    await us.run(await_held, 1 + share)
    await expect("another caller's control calls pass a flood", "us", *from_everywhere(skill, control, "bob"))
    await expect("so do calls to another worker", "eu", *from_everywhere(skill, to["eu"]))
    held = await us.run(await_held, 0)
    r.check("one caller has three quarters of the control slots, over all lanes", held == (1, share), held)
    await us.run(release)
    await expect("the flood ends on its worker", "us", *flood)

    await us.run(stop)
    calls = from_everywhere(skill, to["us"] | {"timeout": 8})
    await expect("a stopped worker is gone at once", "worker_gone call_unstarted", *calls)

    lab.wan.cut("ap")
    await expect("a call stays in the lane of a cut region", "ap", ap.run(ask, skill, to["ap"] | {"timeout": 3}))
    lab.wan.heal("ap")

    lab.node["eu1"].kill()
    job = asyncio.ensure_future(us.run(ask, skill, to["ap"] | {"key": "job"}))
    await lab.node["eu1"].start()
    await expect("a job finds its worker after its queue's node was killed", "ap", job)

    running = asyncio.ensure_future(us.run(ask, skill, to["ap"], "ada", "hold"))
    stray = asyncio.ensure_future(eu.run(ask, skill, {"worker": "0123456789abcdef"}))
    await ap.run(await_held, 1)
    ap.kill()
    await expect("a killed worker's call may have started", "worker_gone", running)
    await expect("a call to an unknown address has not", "worker_gone call_unstarted", stray)


def main():
    a = arguments(__doc__)
    r = Report("region-sessions")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r), a.bin, (1, 1, 1), delays_from_start=True, is_secure=True)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
