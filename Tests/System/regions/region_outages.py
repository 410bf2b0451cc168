#!/usr/bin/env python3
"""Nine nodes in three regions, of which one at a time is cut off or killed for 40 s. The other regions work again
within 15 s, calls inside a cut region go on, and nothing is lost. Needs root.  --faults cut:eu,kill:us,...

The recovery can take longer if etcd does not answer: up to 24 s was measured."""

# /// rows
# [region-outages]
# shows = "each region is cut off, and one is killed"
# needs = ["root"]
# alone = true
# seconds = 1500
# ///

import asyncio
import collections
import functools
import itertools
import sys

from harness import region_lab
from harness import region_workload as workload
from harness.node import Report, arguments
from harness.region_timing import now

OUTAGE, RECOVERY, LOCAL_PAUSE = 40, 15, 5


def longest_pause(steps, began, ended):
    """Returns the longest time within the period in which one probe had no success, and that probe."""
    successes = collections.defaultdict(list)
    for step in steps:
        is_success = step.ended and not step.error and began < step.ended < ended
        successes[step.probe] += [step.ended] if is_success else []
    return max(
        (round(second - first, 1), probe)
        for probe, times in successes.items()
        for first, second in itertools.pairwise([began, *times, ended])
    )


async def strike(r, lab, kind, region):
    """Returns the start and the end of the outage."""
    inside = lab.nodes_in(region)
    lost_earlier = len(lab.etcd_log.lost_streams())
    began = now()
    if kind == "cut":
        lab.wan.cut(region)
    else:
        for node in inside:
            node.kill()
    await asyncio.sleep(RECOVERY + 7)
    checking = asyncio.create_task(lab.nodes_in(workload.next_region(region))[0].ask("check"))
    if kind == "cut":
        # The region's member has a stream to and from each of the two others. A stream that stays open withholds votes
        # after the heal.
        lost = set(lab.etcd_log.lost_streams()[lost_earlier:])
        r.check(f"cut {region}: etcd's members give up all streams across the cut", len(lost) >= 4, lost)
        errors = await lab.site[region].run(workload.call_spare_skills)
        r.check(f"cut {region}: new streams open inside", not errors, errors[:2])
    lines = [line for line in await checking if line["result"] != "ok" and line["check"] == "regions"]
    r.check(f"{kind} {region}: check names the region", f"no node answers in {region}" in str(lines), lines)
    await asyncio.sleep(began + OUTAGE - now())
    ended = now()
    lab.wan.heal(region)
    await asyncio.gather(*(node.start() for node in inside if kind == "kill"))
    return began, ended


async def check_outage(r, lab, kind, region):
    fault = f"{kind} {region}"
    earlier = len(lab.etcd_log.elections())
    began, ended = await strike(r, lab, kind, region)
    # No slot fails over while etcd has no leader, so these lines may explain a long pause.
    for line in lab.etcd_log.elections()[earlier:]:
        print(f"     {fault}: etcd: {line}")
    stuck = await workload.stuck_probes(lab, 90)
    r.check(f"{fault}: everything works after the region's return", not stuck, stuck or f"{now() - ended:.0f} s")
    await lab.settle(240)
    histories = await lab.everywhere(workload.history)
    others = {name: found for name, found in histories.items() if name != region}
    for what in ("call", "far", "keyed", "send", "sign-in"):
        # Only the lost region has workers for the far calls that go there.
        able = [found for name, found in others.items() if what != "far" or workload.next_region(name) != region]
        pause = longest_pause([step for found in able for step in found.steps if step.kind == what], began, ended)
        r.check(f"{fault}: each probe `{what}` elsewhere works within {RECOVERY} s", pause[0] <= RECOVERY, pause)
    if kind == "cut":
        # The heal counts too. A call that fails is found at the end.
        calls = [step for step in histories[region].steps if step.kind == "call" and (step.ended or ended) > began]
        pause = max((round((step.ended or now()) - step.began, 1), step.probe) for step in calls)
        r.check(f"{fault}: calls inside never pause for {LOCAL_PAUSE} s", pause[0] <= LOCAL_PAUSE, pause)
    with_nodes = histories if kind == "cut" else others
    left = [name for name, found in with_nodes.items() if any(time > began for time in found.abroad)]
    r.check(f"{fault}: no agent has left a region whose nodes run", not left, left)


async def check_all(r, faults, lab):
    keys = {f"free{number}": await lab.tenant(f"free{number}") for number in range(4)}
    await lab.everywhere(workload.begin, keys)
    stuck = await workload.stuck_probes(lab, 60)
    r.check("everything works before the faults", not stuck, stuck)
    for fault in faults.split(","):
        await check_outage(r, lab, *fault.split(":"))
    await workload.finish_and_check(r, lab)


def main():
    a, r = arguments(__doc__, faults="cut:eu,cut:us,cut:ap,kill:eu"), Report("region-outages")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r, a.faults), a.bin)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
