#!/usr/bin/env python3
"""Nine nodes of 0.2.0 in three regions are upgraded one by one under load. `ring plan` and `ring apply` then spread
the replicas over the regions, and the calls of running agents become local. Needs root."""

# /// rows
# [region-upgrade]
# shows = "three regions are upgraded from 0.2.0 under load"
# needs = ["root", "release 0.2.0"]
# alone = true
# seconds = 3600
# ///

import asyncio
import collections
import functools
import pathlib
import sys

from harness import region_lab, wan
from harness import region_workload as workload
from harness.history import released
from harness.node import Report, arguments
from harness.region_timing import now


async def far_probes(lab):
    """Returns the probes of local skills that have not had a call without a round trip between regions."""
    trip = min(wan.ROUND_TRIP_MS.values()) / 1000
    histories = (await lab.everywhere(workload.history)).values()
    calls = [step for found in histories for step in found.steps if step.kind == "call"]
    near = {step.probe for step in calls if step.ended and not step.error and step.ended - step.began < trip}
    return {step.probe for step in calls} - near


async def upgrade(r, programs, lab):
    await lab.everywhere(workload.begin, {f"free{number}": await lab.tenant(f"free{number}") for number in range(2)})
    before = await lab.regions_of_slots()
    for node in sorted(lab.nodes, key=lambda node: node.name[-1]):
        await node.stop()
        node.programs = pathlib.Path(programs)
        await node.start()
        stuck, _ = await asyncio.gather(workload.stuck_probes(lab, 90), lab.settle(300))
        r.check(f"everything works after the upgrade of {node.name}", not stuck, stuck)
    r.check("the upgrade alone moves no replica", await lab.regions_of_slots() == before)
    r.check("and local calls still cross regions", await far_probes(lab))

    plan = await lab.nodes[0].ask("ring", "plan")
    code, said = await lab.nodes[0].command("ring", "apply", "--version", str(plan["version"]))
    r.check("the plan is applied", code == 0, said[-300:])
    await lab.settle(300)
    spread = collections.Counter(map(len, await lab.regions_of_slots()))
    r.check("all slots but the pools span three regions", spread[2] == 0 and 0 < spread[1] < 32, dict(spread))
    deadline = now() + 60
    while (far := await far_probes(lab)) and now() < deadline:
        await asyncio.sleep(1)
    r.check("the calls of running agents become local", not far, far)
    await workload.finish_and_check(r, lab)


def main():
    a, r = arguments(__doc__), Report("region-upgrade")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(upgrade, r, a.bin), str(released("0.2.0").programs))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
