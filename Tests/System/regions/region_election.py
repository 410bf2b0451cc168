#!/usr/bin/env python3
"""The region with etcd's leader is cut off, and the two others elect a leader in time for the default lease.
Needs root.  --faults: `busy` stalls their loop 0 meanwhile; `healed` first cuts one of them off for 30 s

The election may take 13 s."""

# /// rows
# [region-election]
# shows = "etcd elects a leader on busy nodes, and after a heal"
# needs = ["root"]
# alone = true
# seconds = 600
# ///

import asyncio
import contextlib
import functools
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_timing import now
from harness.stalled_threads import stalled_thread

# An election runs beside the owner's silence, so it may use most of a failover's 15 s.
ELECTION_SECONDS = 13
# After a partition of this length, TCP's next retransmission on an old connection is about 20 s away.
PARTITION_SECONDS = 30


async def check_election(r, lab, fault):
    leader = await lab.etcd_leader()
    others = [node for node in lab.nodes if node is not leader]
    if fault == "healed":
        lab.wan.cut(others[0].region)
        await asyncio.sleep(PARTITION_SECONDS)
        lab.wan.heal(others[0].region)
    earlier = len(lab.etcd_log.elections())

    def has_leader():
        return any("became leader" in line for line in lab.etcd_log.elections()[earlier:])

    with contextlib.ExitStack() as stalls:
        if fault == "busy":
            for node in others:
                stalls.enter_context(stalled_thread(node.process.pid, "loop-0"))
        lab.wan.cut(leader.region)
        began = now()
        while not has_leader() and now() < began + ELECTION_SECONDS:
            await asyncio.sleep(0.2)
        history = "" if has_leader() else (leader.name, lab.etcd_log.elections())
        r.check(f"{fault}: etcd has a leader within {ELECTION_SECONDS} s", has_leader(), history)
        r.number(f"{fault}: waited {now() - began:.1f} s")
    lab.wan.heal(leader.region)


async def check_all(r, faults, lab):
    for fault in faults.split(","):
        for node in lab.nodes:
            await lab.settle(240, node)
        await check_election(r, lab, fault)


def main():
    a, r = arguments(__doc__, faults="busy,healed"), Report("region-election")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r, a.faults), a.bin, region_lab.layout("1+1+1"))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
