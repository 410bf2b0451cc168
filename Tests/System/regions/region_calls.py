#!/usr/bin/env python3
"""Nine nodes in three distant regions. A call within a region waits for no round trip between regions, and a call to
another region for one. Calls spill over when the local workers are full or killed. Needs root."""

# /// rows
# [region-calls]
# shows = "nine nodes in three regions: round trips and spill-over"
# needs = ["root"]
# alone = true
# seconds = 900
# ///

import asyncio
import collections
import functools
import itertools
import sys

from harness import region_lab
from harness import region_timing as timing
from harness.node import Report, arguments
from harness.region_lab import SiteProcess
from harness.region_timing import names, now
from harness.wan import REGIONS, ROUND_TRIP_MS, round_trip_ms

# A further round trip between any two regions would add at least this.
SHORTEST_TRIP_MS = min(ROUND_TRIP_MS.values())
LEASE = 10


async def check_round_trips(r, lab, keys):
    for caller, worker in itertools.product(REGIONS, repeat=2):
        steps = [("a call", timing.time_call, worker)]
        if caller == worker:
            steps.append(("the first part of a stream", timing.time_first_part, f"stream-{worker}"))
        for what, step, kind in steps:
            times = await lab.site[caller].run(timing.milliseconds_by_name, step, keys, names(kind))
            least = round_trip_ms(caller, worker)
            r.check(
                f"{what} from {caller} to {worker} waits for {'one' if least else 'no'} round trip, for every name",
                least <= min(times) and max(times) < least + SHORTEST_TRIP_MS,
                f"{min(times):.0f} to {max(times):.0f} ms",
            )


async def check_locality(r, lab, keys):
    for region, site in lab.site.items():
        chosen = collections.Counter()
        for _, key, skill in itertools.product(range(5), keys, names("any")):
            chosen.update(await site.run(timing.regions_of_workers, key, skill, 4))
        r.check(f"95 % of the calls from {region} stay there", chosen[region] >= 0.95 * chosen.total(), dict(chosen))


async def knows_distance(node, region):
    """Whether the node has pinged the region, and no ping was faster than the network allows."""
    peers = [peer for peer in await node.ask("node", "ls") if peer["region"] == region and peer["rtt_least_ns"]]
    return min((peer["rtt_least_ns"] for peer in peers), default=0) >= round_trip_ms(node.region, region) * 1e6


async def check_distances(r, lab):
    deadline = now() + 180
    unknown = list(itertools.product(lab.nodes_in("eu"), ("us", "ap")))
    while (unknown := [pair for pair in unknown if not await knows_distance(*pair)]) and now() < deadline:
        await asyncio.sleep(1)
    r.check("the nodes of eu know how far each region is", not unknown, [(node.name, to) for node, to in unknown])


async def check_spill_over(r, lab):
    key = await lab.tenant("spill")
    (lab.home / "victim").mkdir()
    victim = SiteProcess("eu", lab.home / "victim")
    call = functools.partial(lab.site["eu"].run, timing.regions_of_workers, key, "slow")
    try:
        for site in (victim, lab.site["us"], lab.site["ap"]):
            await site.run(timing.serve, key, ["slow"], {"concurrency": 2, "lease": LEASE})
        chosen = await call(6, 4)
        r.check("a burst uses the slots of all regions", sorted(chosen) == sorted(2 * REGIONS), chosen)
        chosen = await call(3, 1)
        r.check("one call too many goes to the nearest region", sorted(chosen) == ["eu", "eu", "us"], chosen)
        running = asyncio.create_task(call(2, 1))
        await asyncio.sleep(0.5)
    finally:
        victim.kill()
    killed = now()
    chosen = await call() + await running
    r.check(
        "a killed worker's calls are answered elsewhere within a lease and 3 s",
        "eu" not in chosen and now() - killed < LEASE + 3,
        f"{chosen} after {now() - killed:.1f} s",
    )


async def check_all(r, lab):
    keys = [await lab.tenant(f"free{number}") for number in range(4)]
    for region, site in lab.site.items():
        await asyncio.gather(*(site.run(timing.serve, key, names(region, f"stream-{region}", "any")) for key in keys))
    await check_round_trips(r, lab, keys)
    await check_locality(r, lab, keys)
    await check_distances(r, lab)
    await check_spill_over(r, lab)


def main():
    a, r = arguments(__doc__), Report("region-calls")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r), a.bin, delays_from_start=True)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
