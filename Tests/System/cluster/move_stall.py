#!/usr/bin/env python3
"""How long a planned move keeps a publisher waiting. Three real nodes under ten publishers: a node is drained, joins
again, and gets its slots back after a failover. No channel pauses longer than 200 ms, and nothing is lost.
--rounds N of the three: 1 (ci), 10 (proof).

A drain keeps within the limit. Some joins and returns take longer, which is a known failure."""

# /// rows
# [move-stall]
# shows = "a drain, a join and a return keep no publisher waiting 200 ms"
# args = "--counts proof"
# tier = "proof"
# alone = true
# seconds = 1500
# ///

import sys
import time
from collections.abc import Callable

from harness.cluster import Cluster
from harness.failover_traffic import NAMES, Producer, go_on, wrongs
from harness.node import Report, arguments, poll

STALL = 0.2
PRODUCERS = 10
# Seconds between a producer's messages. A pause between two answers includes up to one period.
PERIOD = 0.04


def owns(nodes: Cluster, asked: str, name: str) -> int | None:
    """The number of the node's slots; None while slots move."""
    ring = nodes.json(asked, "ring", "show", "--here")
    return None if ring["moving"] else next(node["slots"] for node in ring["nodes"] if node["name"] == name)


def one_round(r: Report, nodes: Cluster, turn: int, stalls: dict[str, list[float]]) -> None:
    moved, near, far = (NAMES[(turn + i) % 3] for i in range(3))
    channels = [nodes.name_of(moved, "acme/stall/") for _ in range(PRODUCERS)]
    at = [nodes.nodes[name].grpc for name in (near, far)]
    producers = [Producer([at[i % 2]], channel, i + 1, PERIOD) for i, channel in enumerate(channels)]
    r.check("ten producers publish", go_on(producers))

    def measure(what: str, begin: Callable[[], object], has_slots: bool) -> None:
        began = time.monotonic()
        begin()
        # Seldom, as each look starts a process beside the nodes that are being timed.
        ended = poll(120, lambda: (slots := owns(nodes, near, moved)) is not None and bool(slots) == has_slots, 2)
        r.check(f"{what} of {moved} ends", ended and go_on(producers))
        stalls.setdefault(what, []).extend(p.longest_wait(began) for p in producers)

    measure("drain", lambda: nodes.succeeds(near, "node", "drain", moved), has_slots=False)
    measure("join", lambda: nodes.succeeds(near, "node", "join", moved), has_slots=True)
    nodes.expect("three nodes have their copies", lambda: not nodes.troubles(), 90)
    nodes.nodes[moved].kill9()
    r.check(f"the slots of {moved} fail over", go_on(producers))
    measure("return", nodes.nodes[moved].start, has_slots=True)
    for p in producers:
        p.over.set()
    for p in producers:
        p.join(60)
    found = [wrong for channel in channels for wrong in wrongs(nodes.nodes[far].grpc, channel, producers, [])]
    r.check("nothing is lost, doubled or out of order", not found, found[:5])
    r.check("no stream has ended", all(p.streams == 1 for p in producers))


def main() -> int:
    a = arguments(__doc__ or "", rounds=0)
    r = Report("move-stall")
    stalls: dict[str, list[float]] = {}
    with Cluster(a, r, "auth=open") as nodes:
        for turn in range(a.rounds or (10 if a.counts == "proof" else 1)):
            nodes.expect("three nodes have their copies", lambda: not nodes.troubles(), 90)
            one_round(r, nodes, turn, stalls)
    for what, waits in stalls.items():
        waits.sort()
        r.number(f"{what}: median {waits[len(waits) // 2] * 1000:.0f} ms, longest {waits[-1] * 1000:.0f} ms")
        if a.counts == "proof":
            r.check(f"{what}: no channel pauses longer than {STALL * 1000:.0f} ms", waits[-1] <= STALL)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
