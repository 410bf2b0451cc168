#!/usr/bin/env python3
"""Three nodes of the released version are upgraded one by one while agents publish. Afterwards every slot has its
copies, and the loss of a disk loses no message of either version."""

# /// rows
# [upgrade]
# shows = "a cluster of the released version is upgraded under load, and has copies"
# tier = "proof"
# needs = ["release 0.1.0"]
# seconds = 1800
# ///

import sys

from harness.cluster import NODES, Cluster
from harness.cluster_views import agree, checks, whole
from harness.history import released
from harness.node import Publisher, Report, arguments, poll
from harness.traffic import Producer, faults, go_on


def upgrade(r: Report, c: Cluster, new: str) -> None:
    address = c["n1"].grpc
    channels = [c.name_of(node) for node in NODES]
    # Several pages in each slot, so that followers are learners for a while.
    bulk = Publisher(address, None)
    for channel in channels * 40:
        bulk.publish(channel, bytes(100_000))
    bulk.finish()
    r.check("the released nodes keep 12 MB", not bulk.refused and not bulk.error)
    producers = [Producer(address, channel, number) for number, channel in enumerate(channels * 2, 1)]
    r.check("and take more", go_on(producers))
    # A release that knows etcd has moved its metadata there by itself.
    is_embedded = c.run("n1", "metadata", "move", "--help").returncode != 0
    knows_peers = c.run("n1", "federation", "card", "--help").returncode == 0
    for node in ("n2", "n1", "n3"):
        c[node].restart(programs=new)
        r.check(f"all channels go on after the upgrade of {node}", go_on(producers))
        if node == "n1":
            card = c.run("n1", "federation", "card", "relay.example.org", "--url", "https://relay.example.org")
            is_right = card.returncode == 0 if knows_peers else "n3 runs an older version" in card.stderr
            r.check("peering works only if the old node knows peers", is_right, card.stderr)
        if node == "n1" and is_embedded:
            refused = c.run("n1", "metadata", "move")
            r.check("the metadata stays while a node is old", refused.returncode == 5 and "n3" in refused.stderr)
    r.check("one command moves the metadata to etcd", c.json("n2", "metadata", "move") and go_on(producers))
    r.check("which gets three members", poll(60, lambda: checks(c, "n1")["metadata"]["result"] == "ok", 0.5))
    r.check("every slot has its copies, without a command", poll(120, lambda: whole(c), 0.5))
    c["n3"].kill9()
    forgotten = c.json("n1", "node", "forget", "n3", "--allow-loss", "--yes")
    r.check("all channels go on without n3", forgotten and go_on(producers))
    for p in producers:
        p.over.set()
        p.join(30)
    found = [fault for channel in channels for fault in faults(address, channel, producers, [])]
    r.check("nothing is lost, doubled or out of order", not found, found[:5])
    verified = c.json("n1", "channel", "verify")
    r.check("the archive is whole", verified and verified["ok"], verified)


def main() -> int:
    a = arguments(__doc__ or "")
    r = Report("upgrade")
    programs = str(released("0.1.0").programs)
    with Cluster(a, r, "auth=open", nodes=0, own_ca=True, programs=programs) as c:
        for name in NODES:
            c.add(name)
        c.expect("three released nodes agree", lambda: agree(c, NODES), 120)
        upgrade(r, c, a.bin)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
