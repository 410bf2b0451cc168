#!/usr/bin/env python3
"""Agents in eu use jobs, channels and sign-ins steadily, over TLS. The owners of these slots move to eu, and no call or
message fails. A tenant that is bound to us stays there. The cluster then survives the loss of eu. Needs root."""

# /// rows
# [region-owners]
# shows = "owners follow their users, and nothing fails"
# needs = ["root"]
# seconds = 900
# ///

import asyncio
import sys

from harness import region_lab
from harness import region_timing as timing
from harness.node import Report, arguments
from harness.region_timing import names, now

FREE = ("free0", "free1")
BOUND = "bound"
DEADLINE_SECONDS = 300


async def owners_of(lab, tenant):
    """Returns the region that owns each of the tenant's slots in use."""
    used = [tenant, *names(f"{tenant}//eu", f"{tenant}/lab/room")]
    places = {name: await lab.nodes[0].ask("ring", "owner", name) for name in used}
    return {name: lab.node[place["owner"]].region for name, place in places.items()}


async def far_names(lab):
    return [name for tenant in FREE for name, region in (await owners_of(lab, tenant)).items() if region != "eu"]


async def layout(lab):
    """Returns the holders of each slot, and all owners."""
    slots = await lab.nodes[0].ask("ring", "show", "--slots")
    return [{slot["owner"], *slot["followers"]} for slot in slots], sorted(slot["owner"] for slot in slots)


async def check_all(r, lab):
    tenants = {await lab.tenant(name): name for name in FREE} | {await lab.tenant(BOUND, "us"): BOUND}
    await lab.settle()
    keys, eu = list(tenants), lab.site["eu"]
    await asyncio.gather(*(eu.run(timing.serve, key, names("eu")) for key in keys))
    before, far = await layout(lab), await far_names(lab)
    r.check("some names have far owners at first", far, far)

    steps = [(timing.time_call, "eu", True), (timing.time_start, "eu"), (timing.time_delivery, "room", tenants)]
    began, count = now(), 0
    while far and now() < began + DEADLINE_SECONDS:
        count += await eu.run(timing.use_steadily, keys, steps, 15)
        far = await far_names(lab)
    r.check("all their owners move to eu, and no step fails", not far, far or f"{count} steps in {now() - began:.0f} s")
    regions = set((await owners_of(lab, BOUND)).values())
    r.check("the bound tenant stays in its region", regions == {"us"}, regions)

    await lab.settle()
    r.check("each node has the same replicas, and as many slots", await layout(lab) == before)
    plan = await lab.nodes[0].ask("ring", "plan")
    r.check("the planner would move nothing", plan["moves"] == 0, plan["moves"])

    lab.node["eu1"].kill()
    await asyncio.gather(*(lab.site["us"].run(timing.serve, key, names("eu")) for key in keys[:-1]))
    jobs = await lab.site["us"].run(timing.milliseconds_by_name, timing.time_call, keys[:-1], names("eu"), True)
    r.check("the moved slots fail over without eu", len(jobs) == len(FREE) * len(names("eu")), f"{max(jobs):.0f} ms")


def main():
    a, r = arguments(__doc__), Report("region-owners")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(lambda lab: check_all(r, lab), a.bin, sizes=(1, 1, 1), is_secure=True)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
