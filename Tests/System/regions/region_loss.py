#!/usr/bin/env python3
"""A cluster that grows region by region spreads etcd's votes, and survives its first region. Streams open while their
tenant's owner in another region is silent, unless their key or tenant has ended."""

# /// rows
# [region-loss]
# shows = "etcd's votes span regions; streams open without a far owner"
# seconds = 300
# ///

import os
import shutil
import signal
import sys
import time

from harness import etcd
from harness.cluster import Cluster
from harness.node import Node, Publisher, Report, arguments, poll
from harness.region_fleet import add_in_region

# A node waits this many seconds for a silent owner.
OWNER_TIMEOUT = 2


def add(f: Cluster, name: str, *settings: str) -> Node:
    """Starts a node in the region that its name begins with."""
    return add_in_region(f, name, f"cluster.zone={name[:2]}", *settings)


def votes(r: Report, f: Cluster) -> None:
    first = ("eu1", "eu2", "eu3")
    for name in first:
        add(f, name)
    f.expect("the first region has all votes", lambda: etcd.votes(f, *first))
    for name in ("us1", "ap1"):
        add(f, name)
    f.expect("each region gets one vote", lambda: any(etcd.votes(f, "us1", "ap1", name) for name in first))
    f.expect("the cluster comes to rest", lambda: not f.troubles(), 180)
    # A few slots are kept within the region.
    slots = f.json("us1", "ring", "show", "--slots")
    wide = {row["slot"] for row in slots if row["owner"] in first and "us1" in row["followers"]}
    tenant = next(f"t{n}" for n in range(200) if f.json("us1", "ring", "owner", f"t{n}")["slot"] in wide)
    key = f.json("us1", "tenant", "create", tenant)["api_key"]
    for name in first:
        f.nodes[name].kill9()
    signs_in = poll(30, lambda: f.nodes["us1"].call("POST", "/v1/tokens", key=key)[0] == 200, 0.3)
    r.check("a tenant of the lost region signs in", signs_in)


def publish(node: Node, token: str, channel: str) -> str:
    """Publishes on a new stream. Returns "at once", "late", or the stream's error."""
    began, publisher = time.monotonic(), Publisher(node.grpc, token)
    publisher.publish(channel, b"x")
    poll(15, lambda: publisher.acked or publisher.error is not None)
    took, error = time.monotonic() - began, str(publisher.error)
    publisher.close()
    if not publisher.acked:
        return error
    return "at once" if took < OWNER_TIMEOUT else "late"


def streams(r: Report, f: Cluster) -> None:
    near, far = add(f, "eu1", "token.ttl=2h"), add(f, "us1", "token.ttl=2h")
    f.expect("two regions come to rest", lambda: not f.troubles(), 180)
    tenants = {fate: f.name_of("us1", "t") for fate in ("active", "revoked", "suspended")}
    keys = {fate: f.json("eu1", "tenant", "create", name)["api_key"] for fate, name in tenants.items()}
    tokens = {fate: near.token(key) for fate, key in keys.items()}
    channels = {fate: f.name_of("eu1", f"{name}/rooms/") for fate, name in tenants.items()}
    for adjustable, life in ((False, 3600), (True, 7200)):
        body = {"ttl_seconds": 3600, "adjustable": adjustable}
        answer = near.call("POST", "/v1/tokens", body, key=keys["active"])[1]
        r.check(f"with adjustable={adjustable} a token lives for {life} s", life - 60 < answer["expires_in"] <= life)

    def in_a_cut(fate: str) -> str:
        os.kill(far.pid, signal.SIGSTOP)
        try:
            return publish(near, tokens[fate], channels[fate])
        finally:
            os.kill(far.pid, signal.SIGCONT)

    # The node reads the owner's log a few seconds after the last slot has moved.
    r.check("a stream does not wait for a far owner", poll(30, lambda: in_a_cut("active") == "at once", 1.5))
    key_id = near.call("GET", "/v1/keys", key=keys["revoked"])[1]["keys"][0]["id"]
    far.posthouse("key", "revoke", key_id, "--yes")
    far.posthouse("tenant", "suspend", tenants["suspended"])
    for fate, code in (("revoked", "key_revoked"), ("suspended", "tenant_suspended")):
        r.check(f"{code} holds without the owner", code in (found := in_a_cut(fate)), found)
    near.kill9()
    near.start()
    found = publish(near, tokens["revoked"], channels["revoked"])
    r.check("a node that has just started refuses the revoked key", "key_revoked" in found, found)


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("the loss of a region")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for step in (streams, votes):
        if a.only in ("", step.__name__):
            with Cluster(a, r, nodes=0) as f:
                step(r, f)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
