#!/usr/bin/env python3
"""Four nodes in three regions get pools and spread their replicas as they join. `check` names a region that falls
silent, and its nodes can be forgotten.

--only upgrade   instead, a cluster of version 0.2.0 is upgraded and planned"""

# /// rows
# [defaults]
# cores = 1
# [region-layout]
# shows = "three regions get pools; a lost one is named and forgotten"
# seconds = 400
# [region-versions]
# shows = "regions of 0.2.0: upgrade and plan"
# args = "--only upgrade"
# area = "upgrades"
# needs = ["release 0.2.0"]
# seconds = 3600
# ///

import os
import signal
import sys
import time

from harness.cluster import EMBEDDED, Cluster
from harness.cluster_views import line
from harness.history import released
from harness.node import Report, arguments
from harness.region_fleet import CHANNELS, HIGHEST, add_in_region, check_messages, publish, settle, switch

NODES = ("eu1", "us1", "ap1", "ap2")


def grow(f: Cluster, programs: str) -> str:
    """Starts the nodes, and returns the key of a tenant with messages."""
    for name in NODES:
        add_in_region(f, name, programs=programs)
        settle(f)
    key = f.json("eu1", "tenant", "create", "acme")["api_key"]
    publish(f, key, CHANNELS + HIGHEST)
    return key


def lanes(f: Cluster, name: str = "eu1") -> list[str]:
    return [region["name"] for region in f.json(name, "ring", "show")["regions"] if region["has_lanes"]]


def check_layout(f: Cluster) -> None:
    slots = f.json("eu1", "ring", "show", "--slots")
    wrong = [
        slot
        for slot in slots
        if {name[:2] for name in [slot["owner"], *slot["followers"]]}
        != ({slot["pool"]} if slot["slot"] >= 4096 else {"eu", "us", "ap"})
    ]
    f.report.check("pools stay in their regions, and other slots span three", not wrong, wrong[:3])
    f.report.check("every region has lanes", lanes(f) == ["ap", "eu", "us"])
    found = line(f, "eu1", "regions")
    f.report.check("check says what each loss would stop", "or us would stop its lanes" in found, found)


def owned(f: Cluster, *names: str) -> int:
    return sum(node["slots"] for node in f.json("eu1", "ring", "show")["nodes"] if node["name"] in names)


def lose_region(f: Cluster) -> None:
    key = grow(f, f.a.bin)
    check_layout(f)
    lost = [f.nodes["ap1"], f.nodes["ap2"]]
    for node in lost:
        os.kill(node.pid, signal.SIGSTOP)
    began = time.monotonic()
    rows = {row["check"]: row for row in f.json("eu1", "check")}
    f.report.check("check answers within its default timeout", (took := time.monotonic() - began) < 10, took)
    f.report.check("it names the region", "no node answers in ap" in rows["regions"]["found"], rows["regions"])
    f.report.check("its slots are not ok", rows["slots"]["result"] != "ok", rows["slots"])
    f.expect("all slots but the pool's fail over", lambda: owned(f, "ap1", "ap2") == 4)
    f.report.check("nothing advises to forget a node", "forget" not in f.run("eu1", "check").stdout)
    for node in lost:
        node.kill9()
    f.expect("membership misses both", lambda: all(name in line(f, "eu1", "members") for name in ("ap1", "ap2")))
    for name in ("ap1", "ap2"):
        refusal = f.run("eu1", "node", "forget", name, "--yes").stderr
        is_explained = "of a region's pool" in refusal or "without messages that only their owner had" in refusal
        f.report.check("the loss of a pool requires --allow-loss", is_explained, refusal)
        f.report.check(f"{name} is forgotten", f.succeeds("eu1", "node", "forget", name, "--yes", "--allow-loss"))
    settle(f)
    f.report.check("the other regions keep their lanes", lanes(f) == ["eu", "us"])
    check_messages(f, key, CHANNELS + HIGHEST)


def upgrade(f: Cluster, old: str) -> None:
    key = grow(f, old)
    before = f.json("eu1", "ring", "show")["revision"]
    for name in reversed(NODES):
        switch(f, name, f.a.bin)
    f.expect("the cluster version rises", lambda: f.json("eu1", "ring", "show")["cluster_version"])
    f.report.check("the upgrade moves nothing", f.json("eu1", "ring", "show")["revision"] == before + 1)
    f.expect("check asks for a plan", lambda: "posthouse ring apply" in line(f, "us1", "regions"))
    plan = f.run("us1", "ring", "plan").stdout
    f.report.check("the plan says what a loss stops", "Loss of ap" in plan and "ring apply" in plan, plan)
    applied = f.run("us1", "ring", "apply", "--version", str(f.json("us1", "ring", "plan")["version"]))
    f.report.check("it is applied with nothing staged", applied.returncode == 0, applied.stderr)
    settle(f)
    check_layout(f)
    check_messages(f, key, CHANNELS + HIGHEST)


def main() -> int:
    a = arguments(__doc__ or "", only="")
    report = Report("region-layout")
    upgrades = a.only == "upgrade"
    # Without failover, a restart changes nothing in the map.
    failover = "0s" if upgrades else "4s"
    settings = (EMBEDDED, f"cluster.failover_after={failover}", "loops=1")
    with Cluster(a, report, *settings, nodes=0, own_ca=upgrades) as f:
        if upgrades:
            upgrade(f, str(released("0.2.0").programs))
        else:
            lose_region(f)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
