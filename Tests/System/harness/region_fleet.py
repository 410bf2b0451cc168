"""Channels on a `Fleet` in regions, whose nodes change their version."""

import pathlib
from typing import Any

from harness.fleet import Fleet
from harness.node import Node, Publisher, poll, read_channel

CHANNELS = [f"acme/rooms/r{number}" for number in range(20)]
# These names hash into slots 4084 to 4095, which version 0.3.0 takes for pools.
HIGHEST = ["acme/rooms/p79", "acme/rooms/p501", "acme/rooms/p117"]


def make_node(programs: str, name: str, _: str, extra: list[str], **options: Any) -> Node:  # noqa: ANN401
    extra = [word.replace("profile=local", "profile=wan") for word in extra]
    return Node(programs, extra=[*extra, "--region", name[:2], "--zone", name], **options)


def settle(f: Fleet) -> None:
    def is_settled() -> bool:
        rows = f.json("eu1", "check")
        return all(row["result"] == "ok" for row in rows if row["check"] in ("members", "slots", "copies"))

    f.expect("all replicas are in sync", lambda: poll(180, is_settled, 1), 0)


def publish(f: Fleet, key: str, channels: list[str]) -> None:
    publisher = Publisher(f.nodes["eu1"].grpc, f.nodes["eu1"].token(key))
    for channel in channels:
        publisher.publish(channel, b"stored")
    publisher.finish()
    f.report.check("messages are acknowledged", not publisher.refused and not publisher.error, publisher.error)


def check_messages(f: Fleet, key: str, channels: list[str], at: str = "eu1") -> None:
    node = f.nodes[at]
    token = node.token(key)
    lost = [name for name in channels if [one.payload for one in read_channel(node.grpc, token, name)] != [b"stored"]]
    f.report.check("no message is lost", not lost, lost)


def switch(f: Fleet, name: str, programs: str) -> None:
    f.nodes[name].programs = pathlib.Path(programs).resolve()
    f.restart(name, *f.settings)
    settle(f)
