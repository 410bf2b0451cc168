#!/usr/bin/env python3
"""etcd keeps a short log. A member that has missed more catches up by a snapshot, over far and lossy links.
Needs root."""

# /// rows
# [region-snapshot]
# shows = "a member of etcd catches up over lossy links"
# needs = ["root"]
# seconds = 900
# ///

import asyncio
import functools
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_timing import now

# Each map takes two entries. Together they exceed the sum of Limits.etcdCatchUpEntries and etcdSnapshotEntries.
MISSED_MAPS = 90
CATCH_UP_SECONDS = 120
# A member may get a snapshot when it joins. For so long afterwards, the leader does not cut its log back.
RETAINED_SECONDS = 30


async def stage(node, zone):
    """Writes to etcd once, and moves no slot."""
    end = now() + CATCH_UP_SECONDS
    while now() < end:
        code, _ = await node.command("ring", "stage", node.name, "--zone", zone)
        if code == 0:
            return True
        await asyncio.sleep(1)
    return False


async def check_catch_up(r, lab):
    lab.wan.set_round_trip(0)
    first, second, absent = lab.nodes
    await absent.stop()
    await asyncio.sleep(RETAINED_SECONDS)
    for number in range(MISSED_MAPS):
        assert await stage(first, f"zone{number}"), "two of three nodes cannot write to etcd"
        plan = await first.ask("ring", "plan")
        code, text = await first.command("ring", "apply", "--version", str(plan["version"]))
        assert code == 0, text
    earlier = lab.etcd_log.restored_snapshots()
    lab.wan.delay()
    lab.wan.lose(0.01)
    began = now()
    await absent.start()
    r.check("a change commits on the lossy links", await stage(first, "during"))
    while lab.etcd_log.restored_snapshots() == earlier and now() < began + CATCH_UP_SECONDS:
        await asyncio.sleep(0.5)
    r.check("the member gets a snapshot", lab.etcd_log.restored_snapshots() > earlier)
    r.number(f"waited {now() - began:.0f} s")
    lab.wan.cut(second.region)
    r.check("and completes the quorum when another region is cut off", await stage(absent, "after"))


def main():
    a, r = arguments(__doc__), Report("region-snapshot")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_catch_up, r), a.bin, region_lab.layout("1+1+1"))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
