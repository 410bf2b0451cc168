#!/usr/bin/env python3
"""The region that owns a queue is cut off while the queue's jobs run in the other regions, under the default lease.
The jobs finish in their first attempt. Needs root.
--cuts: regions, `leader` for that of etcd's leader, or `follower` for another  --failover-after DURATION
--nodes-only 1: agents still reach the region  --jobs N (per skill, kind and region)  --secure 0"""

# /// rows
# [defaults]
# needs = ["root"]
# alone = true
# seconds = 900
# [region-cut-jobs]
# shows = "jobs outlast the failover of their queue's region"
# [region-cut-late]
# shows = "jobs outlast a failover that comes after 10 s"
# args = "--failover-after 10s"
# ///

import asyncio
import functools
import itertools
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_jobs import Agents, Jobs, Order
from harness.region_timing import now
from harness.wan import ALL_PORTS

# The jobs go on for this long after the failover, so the new owner has to renew their leases.
SECONDS_AT_NEW_OWNER = 28


async def region_named(lab, word):
    leader = (await lab.etcd_leader()).region
    follower = next(region for region in lab.regions if region != leader)
    return {"leader": leader, "follower": follower}.get(word, word)


async def check_cut(r, a, lab, tenant, word):
    region = await region_named(lab, word)
    title = f"cut {region}" if word == region else f"cut {region} (etcd's {word})"
    others = [other for other in lab.regions if other != region]
    jobs = Jobs(lab, await lab.tenant(tenant))
    work, stream, once = [await lab.skill_owned_in(region, tenant, kind) for kind in ("work", "stream", "once")]
    for other in others:
        await jobs.run(other, Agents.serve, [work, stream])
        await jobs.run(other, Agents.serve, [once], attempts=1)
    # The short jobs end while their queue has no owner. The plain calls are in lanes, which lose their main queue.
    kinds = ({"seconds": None}, {"seconds": 5}, {"seconds": None, "is_keyed": False})
    for other, skill, kind, _ in itertools.product(others, (work, stream, once), kinds, range(a.jobs)):
        await jobs.run(other, Agents.start, Order(skill, **kind))
    await jobs.until_started()

    elections = len(lab.etcd_log.elections())
    lab.wan.cut(region, port=region_lab.PORTS["cluster"] if a.nodes_only else ALL_PORTS)
    began = now()
    await asyncio.gather(*(jobs.run(other, Agents.call, Order(work, timeout=90)) for other in others))
    r.number(f"{title}: new jobs waited for {now() - began:.1f} s")
    owner = (await lab.nodes_in(others[0])[0].ask("ring", "owner", f"{tenant}//{work}"))["owner"]
    r.check(f"{title}: the queue fails over", lab.node[owner].region != region, owner)
    for line in lab.etcd_log.elections()[elections:]:
        print(f"     {title}: etcd: {line}")
    await asyncio.sleep(SECONDS_AT_NEW_OWNER)
    (await jobs.finish()).check(r, title)
    lab.wan.heal(region)


async def check_all(r, a, lab):
    for number, word in enumerate(a.cuts.split(",")):
        for node in lab.nodes:
            await lab.settle(240, node)
        await check_cut(r, a, lab, f"acme{number}", word)


def main():
    a = arguments(__doc__, layout="1+1+1", cuts="leader,follower", failover_after="", nodes_only=0, jobs=2, secure=1)
    r = Report("region-cut-jobs")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    settings = [f"cluster.failover_after={a.failover_after}"] if a.failover_after else []
    options = {"delays_from_start": True, "is_secure": bool(a.secure), "settings": settings}
    region_lab.run(functools.partial(check_all, r, a), a.bin, region_lab.layout(a.layout), **options)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
