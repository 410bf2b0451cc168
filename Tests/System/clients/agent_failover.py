#!/usr/bin/env python3
"""Agents with the addresses of three real nodes: while messages flow, the node that one is connected to is killed, one
that does not own the channel stays dead, and another one stops without a word. Each message arrives once, in order."""

# /// rows
# [agent-failover]
# shows = "agents with three nodes' addresses: one killed, one stopped"
# cores = 1
# seconds = 180
# http3 = true
# ///

import os
import pathlib
import signal
import sys
import time

from harness.cluster import Cluster
from harness.cluster_views import agree
from harness.node import ROOT, Report, arguments, poll
from harness.package import Reader

# It has the tenant and the channel: without a tenant's node its API calls are refused until the node is back.
OWNER = "n3"


def addresses(c: Cluster, names: list[str], what: str) -> str:
    return ",".join(f"http://{getattr(c[name], what)}" for name in names)


def owned(c: Cluster, pattern: str) -> str:
    """A name that belongs to the owner."""
    names = (pattern.format(number) for number in range(500))
    return next(name for name in names if c.json("n1", "ring", "owner", name)["owner"] == OWNER)


def flow(report: Report, c: Cluster, org: str, key: str, home: str) -> None:
    from posthouse import SkytaleClient

    def client(name: str, nodes: list[str]) -> SkytaleClient:
        relay, api, registry = (addresses(c, nodes, what) for what in ("grpc", "http", "registry"))
        return SkytaleClient(relay, os.path.join(home, name), name, key, api, registry=registry, nearest=False)

    name = owned(c, org + "/team/room{}")
    alice, bob = client("alice", ["n1", "n2", "n3"]), client("bob", ["n2", "n3", "n1"])
    alice.register(["count"])
    mine = alice.create_channel(name)
    reader = Reader(bob.join_with_token(name, mine.invite(max_uses=5)))
    reader.start()
    longest, count = 0.0, 0

    def send(seconds: float) -> None:
        nonlocal longest, count
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            began = time.monotonic()
            mine.send(f"{count}".encode(), timeout=60)
            longest = max(longest, time.monotonic() - began)
            count += 1
            time.sleep(0.01)

    send(1)
    c["n1"].kill9()
    send(3)
    report.check("the writer's node is killed: it goes on by the next one", longest < 10, f"{longest:.1f} s")
    report.number(f"longest wait of a publish at a kill {longest:.1f} s")
    late = client("late", ["n1", "n2", "n3"])
    joined = late.join_with_token(name, mine.invite())
    report.check("an agent whose first node is dead joins", "late" in joined.members())
    found = poll(40, lambda: [agent.name for agent in late.discover("count")] == ["alice"], 0.5)
    report.check("the writer's skill is still found", found)
    c["n1"].start()
    poll(60, lambda: agree(c, ["n1", "n2", "n3"]), 0.5)
    stopped = c["n2"].pid
    longest = 0.0
    os.kill(stopped, signal.SIGSTOP)
    try:
        send(4)
        report.check("a node that stops without a word is left", longest < 40, f"{longest:.1f} s")
        report.number(f"longest wait of a publish at a stopped node {longest:.1f} s")
        mine.send(b"last")
        reader.join(60)
    finally:
        os.kill(stopped, signal.SIGCONT)
    wanted = [str(number) for number in range(count)]
    report.check(f"{count} messages came once and in order", reader.texts == wanted, len(reader.texts))
    report.number(f"longest pause of the reader {reader.longest:.1f} s")
    for agent in (alice, bob, late):
        agent.close()


def main() -> int:
    a = arguments(__doc__ or "")
    library = pathlib.Path(a.bin).resolve() / "libposthouse_agent.so"
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(library))
    sys.path.insert(0, str(ROOT / "python"))
    report = Report("agents at several nodes")
    with Cluster(a, report) as cluster:
        org = owned(cluster, "acme{}")
        made = cluster.json("n1", "tenant", "create", org)
        flow(report, cluster, org, made["api_key"], str(cluster.home))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
