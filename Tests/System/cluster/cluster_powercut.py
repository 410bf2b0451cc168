#!/usr/bin/env python3
"""Three real nodes on ext4 images lose power at once, in the middle of bursts (as in powercut.py); every second time
one node's disk is gone on top. They start again without a command, and serve all that they acknowledged as `synced`,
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
import os
import random
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import time

from harness.cluster import Cluster
from harness.disks import Burst, Volume, payload
from harness.node import Report, arguments, poll, read_channel

NAMES = ("n1", "n2", "n3")


class Site:
    """Three nodes, each with its data directory on a volume of its own."""

    def __init__(self, fleet: Cluster, base: str) -> None:
        self.fleet, self.base = fleet, base
        self.volumes: dict[str, Volume] = {}
        self.images = 0

    def image(self) -> str:
        self.images += 1
        return f"{self.base}/{self.images}.img"

    def mount(self, name: str, image: str) -> str:
        """Returns the node's data directory on the image."""
        self.volumes[name] = Volume(image, image.removesuffix(".img"))
        return f"{self.volumes[name].mount}/data"

    def add(self, name: str) -> None:
        Volume.make(image := self.image())
        self.fleet.add(name, data=self.mount(name, image))

    def cut(self, lost: str) -> None:
        """Starts all nodes on what their disks had at one moment; the node `lost` on an empty disk."""
        nodes = self.fleet.nodes
        for node in nodes.values():
            os.kill(node.pid, signal.SIGSTOP)
        for node in nodes.values():
            node.kill9()
        for name, node in nodes.items():
            old, image = self.volumes[name], self.image()
            if name == lost:
                Volume.make(image)
            else:
                old.cut(image)
            node.data = self.mount(name, image)
            old.drop()
        # A founder that has lost its disk finds the others by its seeds.
        nodes["n1"].configure(f"cluster.seeds={nodes['n2'].cluster_address}")
        for node in nodes.values():
            node.begin()
        for node in nodes.values():
            node.finish_start()

    def close(self) -> None:
        for node in self.fleet.nodes.values():
            node.kill9()
        for volume in self.volumes.values():
            subprocess.run(["umount", "--lazy", volume.mount], capture_output=True)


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


def run(r: Report, a: argparse.Namespace, site: Site) -> None:
    fleet, dice = site.fleet, random.Random(a.seed)
    for name in NAMES:
        site.add(name)
    fleet.expect("three nodes have their copies", lambda: not fleet.troubles(), 90)
    channels = [fleet.name_of(name, "acme/power/") for name in NAMES]
    bursts: list[Burst] = []
    cycles = a.cycles or (50 if a.counts == "proof" else 2)
    for cycle in range(cycles):
        addresses = [fleet.nodes[name].grpc for name in NAMES]
        new = [Burst(addresses[i // 2], "", channels[i % 3], 10 * cycle + i + 1, synced=i != 5) for i in range(6)]
        r.check(f"cycle {cycle}: all publish", poll(20, lambda new=new: all(b.publisher.acked for b in new)))
        time.sleep(dice.uniform(0.1, 0.6))
        lost = NAMES[cycle // 2 % 3] if cycle % 2 else ""
        site.cut(lost)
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
    if os.geteuid() != 0 or not os.path.exists("/dev/loop-control"):
        return r.skip("NOT RUN: needs root and loop devices")
    base = tempfile.mkdtemp(prefix="ph-power-")
    with Cluster(a, r, "auth=open", "disk.min_free=16MiB", nodes=0, own_ca=True) as fleet:
        site = Site(fleet, base)
        try:
            run(r, a, site)
        finally:
            site.close()
            shutil.rmtree(base, ignore_errors=True)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
