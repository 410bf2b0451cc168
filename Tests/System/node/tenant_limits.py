#!/usr/bin/env python3
"""A tenant over its byte quota is throttled or refused on a node that is not its own, and loses no message; one
address cannot fill the registry."""

# /// rows
# [tenant-limits]
# shows = "a tenant over its quota is throttled; the registry's bound in bytes"
# seconds = 240
# ///

import sys
import time

import grpc
from harness.cluster import Cluster
from harness.node import Node, Report, SkytaleStream, arguments, dial, poll
from harness.slim_raw import group
from harness.slim_wire import Name, SlimStream
from harness.traffic import publish_sizes


def stored(fleet: Cluster, prefix: str) -> int:
    return sum(row["last_sequence"] for row in fleet.json("n1", "channel", "ls") if row["channel"].startswith(prefix))


def quota(report: Report, fleet: Cluster) -> None:
    n1, org = fleet.nodes["n1"], fleet.name_of("n2", "t")
    token, neighbour = n1.token(n1.create_tenant(org)), n1.token(n1.create_tenant("neighbour"))
    n1.posthouse("tenant", "quota", org, "--bytes", "1MiB")
    report.check(
        "a large message is refused once the quota is used",
        poll(20, lambda: publish_sizes(n1, token, f"{org}/a/b", [600_000]) == ["quota_exceeded"], 0.3),
    )
    codes = publish_sizes(n1, token, f"{org}/a/b", [10, 600_000, 10])
    report.check("a short one passes, and none overtakes a refused one", codes == ["", "quota_exceeded"], codes)
    streams = [SkytaleStream(n1.grpc, token) for _ in range(6)]
    for number, stream in enumerate(streams):
        for _ in range(2):
            stream.publish(f"{org}/flood/{number}", bytes(1 << 20))
    poll(10, lambda: stored(fleet, f"{org}/flood/"))
    time.sleep(2)
    report.check("six streams together get one message through", (count := stored(fleet, f"{org}/flood/")) == 1, count)
    codes = publish_sizes(n1, token, f"{org}/a/b", [10], seconds=1)
    report.check("a new stream waits as well", codes == ["DEADLINE_EXCEEDED"], codes)
    report.check("another tenant does not", publish_sizes(n1, neighbour, "neighbour/a/b", [1 << 20]) == [""])
    n1.posthouse("tenant", "quota", org, "--bytes", "1GiB")
    report.check(
        "with a larger quota all held messages are stored", poll(30, lambda: stored(fleet, f"{org}/flood/") == 12, 0.3)
    )
    for stream in streams:
        stream.close()


def slim(report: Report, node: Node, family: str) -> None:
    org = "slim" + family.lower()
    token = node.token(node.create_tenant(org))
    node.posthouse("tenant", "quota", org, "--bytes", "1")
    poll(20, lambda: publish_sizes(node, token, f"{org}/a/b", [100_000]) == ["quota_exceeded"], 0.3)
    with SlimStream(node.grpc, family, token) as sender, SlimStream(node.grpc, family, token) as reader:
        sender.own, reader.own, name = Name.of(f"{org}/a/s", 1), Name.of(f"{org}/a/r", 2), group(f"{org}/a/g", family)
        reader.subscribed(name)
        for _ in range(3):
            sender.publish(name, bytes(1 << 20))
        poll(10, lambda: reader.publishes)
        time.sleep(1)
        report.check(f"SLIM {family} is throttled", len(reader.publishes) == 1, len(reader.publishes))
        report.check("it still subscribes", reader.subscribed(group(f"{org}/a/h", family)))
        node.posthouse("tenant", "quota", org, "--bytes", "1GiB")
        report.check("and loses nothing", poll(20, lambda: len(reader.publishes) == 3), len(reader.publishes))


def registry(report: Report, node: Node) -> None:
    def field(number: int, value: bytes) -> bytes:
        size = len(value)
        return bytes([number << 3 | 2, size & 127 | 128, size >> 7 & 127 | 128, size >> 14]) + value

    skills = b"".join(field(2, field(1, b"s%d" % number) + field(2, b"d" * 4000)) for number in range(15))
    taken, refusal = 0, ""
    with dial(node.registry) as link:
        register = link.unary_unary("/agentanycast.v1.RegistryService/RegisterSkills")
        try:
            while taken < 100:
                register(field(1, b"peer%d" % taken) + skills, timeout=30)
                taken += 1
        except grpc.RpcError as error:
            refusal = error.details()
    report.check(
        "one address gets 4 MiB of a small registry", 60 < taken < 70 and "this address" in refusal, (taken, refusal)
    )


def main() -> int:
    a = arguments(__doc__)
    report = Report("tenant-limits")
    with Cluster(a, report, "registry.capacity=1000") as fleet:
        fleet.expect("all slots are in place", lambda: not fleet.troubles(), 120)
        quota(report, fleet)
        for family in "AB":
            slim(report, fleet.nodes["n1"], family)
        registry(report, fleet.nodes["n1"])
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
