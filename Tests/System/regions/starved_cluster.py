#!/usr/bin/env python3
"""A region joins a cluster whose nodes have little processor time. The cluster comes to rest without a storm of
connections or failovers, and answers every call. Needs root.
--layout 3+3 (before the region)  --joining NODES  --share 0.07 (of a core, for a node and its etcd)
--starved us1,... (default: all)  --seconds (until the cluster must be at rest)"""

# /// rows
# [starved-cluster]
# shows = "a region joins nodes with 7 % of a core each"
# needs = ["root"]
# alone = true
# seconds = 900
# ///

import asyncio
import functools
import pathlib
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_jobs import Agents, Jobs, Order
from harness.region_timing import now

SKILLS = [f"work-{number}" for number in range(6)]
CALLS_PER_SECOND = 0.5
# A node opens up to eight connections to another. More than half of the pairs are new.
MOST_CONNECTIONS_OF_PAIR = 10


def accepted_connections(lab):
    """The TCP connections that the regions' kernels have accepted. Nearly all begin with a TLS handshake."""
    total = 0
    for region in lab.regions:
        table = pathlib.Path(f"/proc/{lab.nodes_in(region)[0].process.pid}/net/snmp").read_text()
        names, values = (line.split() for line in table.splitlines() if line.startswith("Tcp:"))
        total += int(values[names.index("PassiveOpens")])
    return total


async def grow(r, lab, joining, seconds):
    began = now()
    problems = ["a node has not joined"]
    try:
        async with asyncio.timeout(seconds):
            for node in joining:
                await node.start()
            r.number(f"the nodes have joined after {now() - began:.0f} s")
            # A check costs every node some of its share.
            while problems := await lab.nodes[0].troubles():
                await asyncio.sleep(10)
    except TimeoutError:
        pass
    r.check("the starved cluster comes to rest", not problems, problems or f"{now() - began:.0f} s")


async def check_all(r, a, lab):
    jobs = Jobs(lab, await lab.tenant("acme"))
    await jobs.run("eu", Agents.serve, SKILLS)
    for skill in SKILLS:
        await jobs.run("eu", Agents.call, Order(skill))
    await jobs.run("eu", Agents.repeat, [Order(skill) for skill in SKILLS], CALLS_PER_SECOND)
    connections_before = accepted_connections(lab)
    failovers_before = len(lab.failovers())
    joining = [lab.add_node("ap") for _ in range(a.joining)]
    for name in a.starved.split(",") if a.starved else lab.node:
        lab.node[name].throttle(a.share)
    await grow(r, lab, joining, a.seconds)

    count = len(lab.nodes)
    connections = accepted_connections(lab) - connections_before
    most = MOST_CONNECTIONS_OF_PAIR * count * (count - 1)
    r.check(f"at most {most} connections are opened", connections <= most, connections)
    failovers = len(lab.failovers()) - failovers_before
    r.check(f"at most {count} failovers happen", failovers <= count, str(failovers))
    history = await jobs.finish()
    r.check("every call gets its result", not history.failures(), history.failures()[:6] or len(history.outcomes))
    times = sorted(outcome.seconds for outcome in history.outcomes)
    r.number(f"{len(times)} calls: median {times[len(times) // 2]:.1f} s, slowest {times[-1]:.1f} s")


def main():
    a = arguments(__doc__, layout="3+3", joining=3, share=0.07, starved="", seconds=360)
    r = Report("starved-cluster")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r, a), a.bin, region_lab.layout(a.layout))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
