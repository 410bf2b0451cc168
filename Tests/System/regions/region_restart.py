#!/usr/bin/env python3
"""Each node in turn gets SIGTERM and starts again, under plain and keyed calls, streams and long handlers. No call
fails, and no handler starts again. `--layout 3` is the same in one region. Needs root.
--nodes us1,...  --down SECONDS  --rate CALLS (per second and region)  --secure 0 (without TLS and credentials)"""

# /// rows
# [defaults]
# needs = ["root"]
# cores = 1
# [region-restart]
# shows = "a rolling restart of 1+1+1 interrupts no call"
# seconds = 900
# [region-restart-221]
# shows = "a rolling restart of 2+2+1 interrupts no call"
# args = "--layout 2+2+1"
# tier = "proof"
# seconds = 1200
# [region-restart-31]
# shows = "a rolling restart of 3+1 interrupts no call"
# args = "--layout 3+1"
# tier = "proof"
# seconds = 1200
# ///

import asyncio
import functools
import itertools
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_jobs import Agents, Jobs, Order
from harness.region_timing import now


def orders(lab, region, durations):
    """Only the workers of one region serve `once-REGION`, so the next region's calls cross a link."""
    other = lab.regions[lab.regions.index(region) - 1]
    skills = ("work", "stream", f"once-{region}", f"once-{other}")
    kinds = itertools.product(skills, (False, True), durations)
    return [Order(skill, seconds, is_keyed, timeout=3600) for skill, is_keyed, seconds in kinds]


async def begin_load(lab, jobs, region, rate):
    await jobs.run(region, Agents.serve, ["work", "stream"])
    await jobs.run(region, Agents.serve, [f"once-{region}"], attempts=1)
    await jobs.run(region, Agents.call, Order("work"))
    await jobs.run(region, Agents.repeat, orders(lab, region, (0, 3)), rate)


async def check_all(r, a, lab):
    jobs = Jobs(lab, await lab.tenant("acme"))
    await asyncio.gather(*(begin_load(lab, jobs, region, a.rate) for region in lab.regions))
    for name in a.nodes.split(",") if a.nodes else lab.node:
        node = lab.node[name]
        # Some of these handlers end while the node is down, and the others outlast all restarts.
        for order in orders(lab, node.region, (a.down, None)):
            await jobs.run(node.region, Agents.start, order)
        await jobs.until_started()
        began = now()
        await node.stop()
        r.check(f"{name} stops in good order", node.process.returncode == 0, f"{now() - began:.1f} s")
        await asyncio.sleep(a.down)
        await node.start()
        await lab.settle(node=node)
    history = await jobs.finish()
    history.check(r, f"a rolling restart of {a.layout}")
    slowest = max(outcome.seconds for outcome in history.outcomes if outcome.order.seconds == 0)
    r.number(f"the slowest short call took {slowest:.1f} s")


def main():
    # A node is down for longer than a lease, as in a reboot.
    a = arguments(__doc__, layout="1+1+1", nodes="", down=22.0, rate=4.0, secure=1)
    r = Report("region-restart")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    options = {"delays_from_start": True, "is_secure": bool(a.secure)}
    region_lab.run(functools.partial(check_all, r, a), a.bin, region_lab.layout(a.layout), **options)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
