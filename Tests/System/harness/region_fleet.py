"""Channels on a `Cluster` in regions, whose nodes change their version."""

from harness.cluster import Cluster
from harness.node import Node, Publisher, poll, read_channel

CHANNELS = [f"acme/rooms/r{number}" for number in range(20)]
# These names hash into slots 4084 to 4095, which version 0.3.0 takes for pools.
HIGHEST = ["acme/rooms/p79", "acme/rooms/p501", "acme/rooms/p117"]


def add_in_region(f: Cluster, name: str, *settings: str, programs: str = "") -> Node:
    """Starts a node in the region that its name begins with, and in a zone of its own."""
    place = (f"cluster.region={name[:2]}", f"cluster.zone={name}", "cluster.profile=wan")
    return f.add(name, *place, *settings, programs=programs)


def settle(f: Cluster) -> None:
    def is_settled() -> bool:
        rows = f.json("eu1", "check")
        return all(row["result"] == "ok" for row in rows if row["check"] in ("members", "slots", "copies"))

    f.expect("all replicas are in sync", lambda: poll(180, is_settled, 1), 0)


def publish(f: Cluster, key: str, channels: list[str]) -> None:
    publisher = Publisher(f.nodes["eu1"].grpc, f.nodes["eu1"].token(key))
    for channel in channels:
        publisher.publish(channel, b"stored")
    publisher.finish()
    f.report.check("messages are acknowledged", not publisher.refused and not publisher.error, publisher.error)


def check_messages(f: Cluster, key: str, channels: list[str], at: str = "eu1") -> None:
    node = f.nodes[at]
    token = node.token(key)
    lost = [name for name in channels if [one.payload for one in read_channel(node.grpc, token, name)] != [b"stored"]]
    f.report.check("no message is lost", not lost, lost)


def switch(f: Cluster, name: str, programs: str) -> None:
    f[name].restart(programs=programs)
    settle(f)
