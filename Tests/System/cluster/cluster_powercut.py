#!/usr/bin/env python3
"""Three real nodes on ext4 images lose power at once, in the middle of bursts (as in powercut.py); every second time
one node's disk is gone on top. They start again without a command, and serve all that they acknowledged by default,
gapless and byte for byte.  --cycles N: 2 (ci), 50 (proof). Needs root."""

# /// rows
# [cluster-power]
# shows = "all nodes lose power, and one its disk: nothing synced is lost"
# args = "--counts proof"
# tier = "proof"
# alone = true
# seconds = 3600
# http3 = true
# ///

import argparse
import random
import struct
import sys
import time

from harness.cluster import Cluster
from harness.disks import Burst, payload
from harness.node import Report, arguments, poll, read_channel
from harness.power_site import PowerSite

NAMES = ("n1", "n2", "n3")


def losses(address: str, channel: str, bursts: list[Burst]) -> list[str]:
    """Compares a channel with the synced answers to its publishers."""
    log = {one.sequence: one.payload for one in read_channel(address, None, channel)}
    found = [] if list(log) == list(range(1, len(log) + 1)) else [f"{channel} has a gap"]
    for sequence, body in log.items():
        if body != payload(*struct.unpack(">QQ", body[:16])):
            found.append(f"{channel}: {sequence} has changed")
    for burst in (burst for burst in bursts if burst.synced and burst.channel == channel):
        found += [f"{channel}: {s} is lost" for n, s in burst.end().items() if log.get(s) != burst.payload(n)]
    return found


def run(r: Report, a: argparse.Namespace, site: PowerSite) -> None:
    fleet, dice = site.fleet, random.Random(a.seed)
    for name in NAMES:
        site.add(name)
    fleet.expect("three nodes have their copies", lambda: not fleet.troubles(), 90)
    channels = [fleet.name_of(name, "acme/power/") for name in NAMES]
    bursts: list[Burst] = []
    cycles = a.cycles or (50 if a.counts == "proof" else 2)
    for cycle in range(cycles):
        addresses = [fleet.nodes[name].grpc for name in NAMES]
        levels = [None] * 5 + [False]
        new = [Burst(addresses[i // 2], "", channels[i % 3], 10 * cycle + i + 1, levels[i]) for i in range(6)]
        r.check(f"cycle {cycle}: all publish", poll(20, lambda new=new: all(b.publisher.acked for b in new)))
        time.sleep(dice.uniform(0.1, 0.6))
        lost = NAMES[cycle // 2 % 3] if cycle % 2 else ""
        site.cut(lost)
        # A founder that has lost its disk finds the others by its seeds.
        fleet["n1"].configure(f"cluster.seeds={fleet['n2'].cluster_address}")
        site.boot()
        bursts += new
        fleet.expect(f"cycle {cycle}: the cluster is whole again", lambda: not fleet.troubles(), 120)
        found = [loss for channel in channels for loss in losses(fleet.nodes["n2"].grpc, channel, bursts)]
        if not r.check(f"cycle {cycle}, disk gone: {lost or '-'}: nothing synced is lost", not found, found[:5]):
            return
    r.number(f"{cycles} cycles, {sum(len(b.end()) for b in bursts if b.synced)} acknowledged as synced")
    r.check("channel verify agrees", fleet.run("n1", "channel", "verify").returncode == 0)


def main() -> int:
    a = arguments(__doc__ or "", cycles=0, seed=1)
    r = Report("cluster power cut")
    if not PowerSite.is_possible():
        return r.skip("NOT RUN: needs root and loop devices")
    with Cluster(a, r, "auth=open", "disk.min_free=16MiB", nodes=0, own_ca=True) as fleet, PowerSite(fleet) as site:
        run(r, a, site)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
