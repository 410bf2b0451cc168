"""Measures for `bench regions`, and prints the rows as one line of JSON. A call's time covers 12 names of 4 tenants."""

import asyncio
import json
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "System"))

from harness import region_lab, region_transfer, wan
from harness import region_timing as timing
from harness.node import arguments
from harness.region_timing import names, now

STEADY_SECONDS = 120
# The operations whose time depends on the owner of a slot, with their floors: one quorum for each stored step.
QUORUM_MS = wan.round_trip_ms("eu", "us")
JOB, START, MESSAGE = "call with an idempotency key", "agent's start to first result", "message in a channel"
FLOORS = {JOB: 2 * QUORUM_MS, START: 0, MESSAGE: QUORUM_MS}


def row(name, figures, distance=None):
    print(f"  measured: {name}", file=sys.stderr, flush=True)
    return {"name": name, "median": statistics.median(figures), "worst": max(figures), "distance": distance}


async def idle_row(lab):
    rates = []
    for _ in range(4):
        before, began = lab.wan.bytes, now()
        await asyncio.sleep(10)
        rates.append((lab.wan.bytes - before) / (now() - began) / 1000)
    # The first period follows the cluster's start.
    return row("idle traffic between regions, kB/s", rates[1:])


async def tenant_rows(lab, region):
    kind = f"bound to {region}" if region else "unbound"
    tenants = {await lab.tenant(name, region): name for name in (f"{region or 'free'}{n}" for n in range(4))}
    keys = list(tenants)
    for place, skills in (("eu", names("eu", "stream")), ("ap", names("ap"))):
        await asyncio.gather(*(lab.site[place].run(timing.serve, key, skills) for key in keys))

    async def measured(title, source, distance, step, prefix, *more):
        figures = await lab.site[source].run(timing.milliseconds_by_name, step, keys, names(prefix), *more)
        return row(f"{title}, ms", figures, distance)

    owned = {
        JOB: (timing.time_call, "eu", True),
        START: (timing.time_start, "eu"),
        MESSAGE: (timing.time_delivery, "room", tenants),
    }
    rows = [await measured(f"{kind}: {what}, eu to eu", "eu", 0, *step) for what, step in owned.items()]
    if not region:
        await lab.site["eu"].run(timing.use_steadily, keys, list(owned.values()), STEADY_SECONDS)
        for what, step in owned.items():
            rows.append(await measured(f"{kind}, after two minutes: {what}, eu to eu", "eu", FLOORS[what], *step))
    for source, target in (("eu", "eu"), ("ap", "ap"), ("us", "eu"), ("ap", "eu")):
        distance = wan.round_trip_ms(source, target)
        rows.append(await measured(f"{kind}: call, {source} to {target}", source, distance, timing.time_call, target))
    rows.append(await measured(f"{kind}: first part of a stream, eu to eu", "eu", 0, timing.time_first_part, "stream"))
    return rows


async def slow_link_rows(lab, mib=region_transfer.MIB):
    """Leaves the links slow."""
    region_transfer.slow_down(lab)
    found = await region_transfer.transfer(lab, "near-request", mib)
    if failures := found.large.failures() + found.neighbour.failures():
        raise RuntimeError(f"jobs failed on slow links: {failures[:3]}")
    return [
        row(f"slow links: job of {mib:g} MiB, eu to eu, s", [found.seconds]),
        row("slow links: another tenant's small jobs meanwhile, p99 ms", [1000 * found.small_seconds(0.99)], 0),
        row("slow links: failovers meanwhile", [len(found.failovers)]),
    ]


async def measure(lab):
    rows = [await idle_row(lab), *await tenant_rows(lab, None), *await tenant_rows(lab, "eu")]
    return rows + await slow_link_rows(lab)


if __name__ == "__main__":
    programs = arguments(__doc__).bin
    if reason := region_lab.obstacle():
        sys.exit(f"bench regions: {reason}")
    print(json.dumps(region_lab.run(measure, programs)), flush=True)
