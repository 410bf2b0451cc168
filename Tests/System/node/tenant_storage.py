#!/usr/bin/env python3
"""A tenant's limits of stored bytes and of calls, and its retention, hold at all nodes, over a restart and a failover;
`check` and the metrics show them."""

# /// rows
# [tenant-storage]
# shows = "limits of stored bytes and calls, and retention, at three nodes"
# seconds = 400
# ///

import json
import shutil
import sys
import time

from harness.cluster import Cluster
from harness.node import Node, Report, SkytaleStream, arguments, poll
from harness.slim_raw import group
from harness.slim_wire import Name, SlimStream
from harness.traffic import publish_sizes

REFUSED = ["quota_exceeded"]


def shown(node: Node, *words: str) -> dict | list:
    return json.loads(node.posthouse(*words, "-o", "json", check=False).stdout or "{}")


def stored(node: Node, org: str) -> int:
    return shown(node, "tenant", "show", org).get("stored_bytes", -1)


def listed(node: Node, org: str) -> int:
    return sum(row["bytes"] for row in shown(node, "channel", "ls") if row["channel"].startswith(org + "/"))


def finding(node: Node, check: str = "limits") -> str:
    return "".join(row["found"] for row in shown(node, "check") if row["check"] == check)


def kept(node: Node, channel: str) -> int:
    row = shown(node, "channel", "show", channel)
    return row["last_sequence"] + 1 - row["first_sequence"]


def alone(report: Report, node: Node) -> None:
    token = node.token(node.create_tenant("acme"))
    report.check(
        "a new tenant has the default", shown(node, "tenant", "show", "acme")["limits"]["stored_bytes"] == 1 << 20
    )
    for family in "AB":
        with SlimStream(node.grpc, family, token) as app:
            app.own = Name.of("acme/a/app", 1)
            before = stored(node, "acme")
            app.publish(group("acme/a/group", family), bytes(100_000))
            report.check(f"SLIM {family} counts", poll(10, lambda least=before + 100_000: stored(node, "acme") > least))
    for channel in ("acme/a/short", "acme/a/long"):
        for _ in range(8):
            assert publish_sizes(node, token, channel, [60_000]) in ([""], REFUSED)
    total = poll(10, lambda: (count := stored(node, "acme")) >= 1 << 20 and count)
    node.kill9()
    node.start()
    report.check("after a crash the bytes are measured again", poll(10, lambda: stored(node, "acme") >= total))
    report.check("and the limit holds", publish_sizes(node, token, "acme/a/new", [10]) == REFUSED)
    with SlimStream(node.grpc, "B", token) as app:
        app.own = Name.of("acme/a/app", 1)
        app.publish(group("acme/a/group", "B"), bytes(10))
        report.check("a SLIM stream is closed", poll(10, lambda: "quota_exceeded" in str(app.error)), app.error)
    node.posthouse("tenant", "retention", "acme", "--channel", "acme/a/long", "--messages", "4")
    node.posthouse("tenant", "retention", "acme", "--messages", "2")
    report.check(
        "retention shortens channels that nobody has loaded",
        poll(30, lambda: (kept(node, "acme/a/short"), kept(node, "acme/a/long")) == (2, 4), 0.3),
    )
    report.check("publishing resumes", poll(10, lambda: publish_sizes(node, token, "acme/a/new", [10]) == [""], 0.3))
    node.posthouse("tenant", "retention", "acme", "--channel", "slim-b:acme/a/group", "--age", "1s")
    before = stored(node, "acme")
    report.check("a SLIM group has a rule of its own", poll(30, lambda: stored(node, "acme") < before - 99_000, 0.3))
    report.check("all rules are listed", len(shown(node, "tenant", "retention", "acme")) == 3)
    for words, text in (
        ("retention acme --channel globex/a/b --age 1d", "not a channel of tenant acme"),
        ("retention acme --channel acme/a/b", "requires --age"),
        ("retention acme --age 99999d", "at most 36500d"),
        ("retention acme --age 5ms", "a duration"),
        ("retention nobody --age 1d", "no tenant"),
        ("quota acme --calls 9999999", "at most 1000000"),
        ("quota acme --stored much", "a size"),
    ):
        done = node.posthouse("tenant", *words.split(), check=False)
        report.check(f"tenant {words} is refused", done.returncode != 0 and text in done.stderr, done.stderr)


def restored(report: Report, node: Node) -> None:
    node.posthouse("backup", "create", f"{node.home}/backup")
    node.kill9()
    shutil.rmtree(node.data)
    node.posthouse("backup", "restore", "--from", f"{node.home}/backup", offline=True)
    node.start()
    report.check("a restore pauses retention", poll(10, lambda: "is paused" in finding(node, "retention")))
    node.posthouse("tenant", "retention", "acme", "--resume")
    report.check("until it is resumed", poll(10, lambda: not finding(node, "retention")))


def calls(report: Report, fleet: Cluster) -> None:
    nodes, org = list(fleet.nodes.values()), fleet.name_of("n2", "t")
    token = nodes[0].token(nodes[0].create_tenant(org))
    keys = [fleet.json("n1", "key", "create", org)["api_key"] for _ in range(19)]
    began = time.monotonic()
    nodes[0].posthouse("tenant", "quota", org, "--calls", "1")
    codes = [nodes[number % 3].get("/v1/account", key)[0] for number, key in enumerate(keys * 3)]
    most = 5 + time.monotonic() - began
    report.check("19 keys at three nodes share one rate", 4 <= codes.count(200) <= most and 429 in codes, codes)
    opens = [publish_sizes(nodes[0], token, f"{org}/a/b", [1]) for _ in range(20)]
    report.check("so do stream opens", opens[0] == [""] and ["RESOURCE_EXHAUSTED"] in opens, opens)
    report.check("check says so", f"{org} is over its limit of 1 calls" in finding(nodes[2]), finding(nodes[2]))


def cluster(report: Report, fleet: Cluster) -> None:
    n1, n2, n3 = fleet.nodes.values()
    org = fleet.name_of("n2", "t")
    token, guest = n1.token(n1.create_tenant(org)), n1.token(n1.create_tenant("guest"))
    channels = [fleet.name_of(name, f"{org}/a/") for name in fleet.nodes]
    n1.posthouse("channel", "grant", channels[0], "guest")
    limits = fleet.json("n3", "tenant", "quota", org, "--stored", "1000000")["limits"]
    report.check("any node sets a limit", limits["stored_bytes"] == 1_000_000, limits)
    for channel in channels:
        for _ in range(3):
            assert publish_sizes(n1, token, channel, [100_000]) == [""]
    size = listed(n1, org)
    report.check(
        "each node sums all nodes", poll(30, lambda: [stored(n, org) for n in (n1, n2, n3)] == [size] * 3, 0.3)
    )
    report.check("check warns near the limit", f"{org} is near its limit of stored" in finding(n1), finding(n1))
    report.check("and so does a metric", 'posthouse_tenants_near_limit{limit="stored"} 1' in n2.metrics())
    assert publish_sizes(n1, token, channels[0], [100_000]) == [""]
    report.check(
        "all nodes refuse at the limit",
        poll(10, lambda: all(publish_sizes(n3, token, channel, [1]) == REFUSED for channel in channels), 0.3),
    )
    report.check("a guest too", publish_sizes(n3, guest, channels[0], [1]) == REFUSED)
    report.check("but not in its own channels", publish_sizes(n3, guest, "guest/a/b", [1]) == [""])
    stream = SkytaleStream(n1.grpc, token)
    stream.publish(channels[2], b"x")
    report.check("a Skytale stream is closed", poll(10, lambda: "quota_exceeded" in str(stream.error)), stream.error)
    stream.close()
    report.check("check warns over the limit", f"{org} is over its limit of stored" in finding(n3), finding(n3))
    report.check("and so does a metric", 'posthouse_tenants_over_limit{limit="stored"} 1' in n2.metrics())

    size = listed(n1, org)
    n2.kill9()
    fleet.expect("the tenant fails over", lambda: fleet.json("n1", "ring", "owner", org)["owner"] != "n2")
    is_exact = poll(30, lambda: stored(n1, org) == stored(n3, org) == size, 0.3)
    report.check("no byte counts twice", is_exact, (stored(n1, org), stored(n3, org), size))
    report.check("the limit stays", poll(10, lambda: publish_sizes(n1, token, channels[1], [1]) == REFUSED, 0.3))
    fleet.succeeds("n1", "tenant", "retention", org, "--messages", "1")
    report.check("retention reaches all owners", poll(40, lambda: [kept(n1, c) for c in channels] == [1] * 3, 0.3))
    report.check("and ends the refusals", poll(10, lambda: publish_sizes(n1, token, channels[1], [1]) == [""], 0.3))


def main() -> int:
    a = arguments(__doc__)
    report = Report("tenant-storage")
    with Node(a.bin, keep=a.keep, config='[quota]\nstored = "1MiB"\n') as node:
        alone(report, node)
        restored(report, node)
    with Cluster(a, report) as fleet:
        fleet.expect("all slots are in place", lambda: not fleet.troubles(), 120)
        calls(report, fleet)
        cluster(report, fleet)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
