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


async def time_start(site, key, skill):
    began = now()
    async with site.agent("newcomer", key) as agent:
        await agent.call(skill, 0)
        return now() - began


async def time_delivery(site, key, room, tenants):
    name = f"{tenants[key]}/lab/{room}"
    if name not in site.kept:
        sender, reader = [await timing.agent_of(site, role, key) for role in ("caller", "member")]
        own = await sender.create_channel(name)
        site.kept[name] = own, await reader.join_channel(name, await own.invite_verified())
    (own, joined), began = site.kept[name], now()
    await asyncio.gather(own.send(b"hello"), joined.receive(20))
    return now() - began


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
    rows = []
    for what, source, target, step, prefix, *more in (
        ("call", "eu", "eu", timing.time_call, "eu"),
        ("call", "ap", "ap", timing.time_call, "ap"),
        ("call", "us", "eu", timing.time_call, "eu"),
        ("call", "ap", "eu", timing.time_call, "eu"),
        ("first part of a stream", "eu", "eu", timing.time_first_part, "stream"),
        ("call with an idempotency key", "eu", "eu", timing.time_call, "eu", True),
        ("agent's start to first result", "eu", "eu", time_start, "eu"),
        ("message in a channel", "eu", "eu", time_delivery, "room", tenants),
    ):
        figures = await lab.site[source].run(timing.milliseconds_by_name, step, keys, names(prefix), *more)
        rows.append(row(f"{kind}: {what}, {source} to {target}, ms", figures, wan.round_trip_ms(source, target)))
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
