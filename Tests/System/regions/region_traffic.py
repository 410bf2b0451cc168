#!/usr/bin/env python3
"""Three nodes in three regions, with the profile wan. They come to rest, as their metrics show. What only polls carry
still reaches every region: a registration, and a tenant's limit and stored bytes."""

# /// rows
# [region-traffic]
# shows = "idle regions send little, and still hear of changes"
# seconds = 300
# ///

import sys
import time

from harness.cluster import NODES, Cluster
from harness.cluster_views import sent
from harness.node import Publisher, Report, arguments, poll
from harness.steady_use import skills

# For each of the six directed pairs, with etcd's heartbeats. Nodes that skip no poll send over 3,000.
RESTING_BYTES_PER_SECOND = 1_500
WINDOW_SECONDS = 5


def rests(report: Report, c: Cluster, what: str) -> None:
    rates = []

    def is_low() -> bool:
        began, before = time.monotonic(), sum(sent(c).values())
        time.sleep(WINDOW_SECONDS)
        rates.append(round((sum(sent(c).values()) - before) / (time.monotonic() - began) / 6))
        return 0 < rates[-1] < RESTING_BYTES_PER_SECOND

    report.check(what, poll(60, is_low), rates)
    report.number(f"{rates[-1]} B/s for each pair")


def is_stored(c: Cluster, jwt: str, channel: str, size: int) -> bool:
    publisher = Publisher(c["n1"].grpc, jwt)
    publisher.publish(channel, bytes(size))
    publisher.finish()
    return not publisher.refused and not publisher.error


def changes(report: Report, c: Cluster, jwt: str) -> None:
    skills(c["n2"], "register", "agent-7", "translate")
    found = poll(20, lambda: all("agent-7" in skills(c[node], "discover", "translate") for node in NODES))
    report.check("a registration reaches every region", found)
    channels = {node: c.name_of(node) for node in NODES}
    # A slot of a region's pool has no replica elsewhere.
    while not c.json("n1", "ring", "owner", channels["n2"])["followers"]:
        channels["n2"] = c.name_of("n2")
    before = sent(c)
    report.check("a large message is stored", is_stored(c, jwt, channels["n2"], 500_000))
    route = [("eu", "us"), ("us", "eu"), ("us", "ap")]
    counted = poll(20, lambda: all(sent(c)[pair] - before[pair] > 500_000 for pair in route))
    report.check("its way to the owner and the replicas is counted", counted)
    report.check("and no other way", sent(c)["ap", "eu"] - before["ap", "eu"] < 250_000)
    rests(report, c, "the regions come to rest again")
    c.run("n1", "tenant", "quota", "acme", "--stored", "400KiB")
    full = poll(20, lambda: not any(is_stored(c, jwt, channel, 1) for channel in channels.values()), 0.5)
    report.check("a new limit and the stored bytes reach every region", full)


def main() -> int:
    a = arguments(__doc__)
    report = Report("region-traffic")
    with Cluster(a, report, "cluster.profile=wan", regions=("eu", "us", "ap")) as c:
        jwt = c["n1"].token(poll(30, lambda: c.json("n1", "tenant", "create", "acme"))["api_key"])
        report.check("each pair of regions has a series", len(sent(c)) == 6, sent(c))
        rests(report, c, "the regions come to rest")
        changes(report, c, jwt)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
