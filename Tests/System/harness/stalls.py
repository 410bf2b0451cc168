"""Timed publishes to a fleet, for tests that measure how long a stop delays them."""

import time

from harness.cluster import Cluster
from harness.failover_traffic import NAMES, Producer, wrongs
from harness.node import Report, poll

PRODUCERS = 12
# Seconds between a producer's messages.
PERIOD = PRODUCERS / 100


class Timed(Producer):
    """Also notes when each message was first sent, so that a stall includes no idle time."""

    def __init__(self, addresses: list[str], channel: str, identity: int) -> None:
        self.began: dict[int, float] = {}
        super().__init__(addresses, channel, identity, PERIOD)

    def payload(self, number: int) -> bytes:
        self.began.setdefault(number, time.monotonic())
        return super().payload(number)

    def longest_stall(self, since: float) -> float:
        """The longest time to an answer: from the message's sending, or from when it was due without a stream."""
        times = list(self.acked.times)
        gaps = [b - a - PERIOD for a, b in zip(times, times[1:], strict=False) if b > since]
        waits = [at - self.began[n] for n, at in zip(list(self.acked), times, strict=False) if at > since]
        return max([*gaps, *waits], default=float("inf"))


def await_rest(nodes: Cluster) -> None:
    """Looks start processes beside the nodes that are being timed, so the cheap one comes first."""
    poll(300, lambda: not nodes.json(NAMES[0], "ring", "show", "--here")["moving"], 1)
    nodes.expect("the cluster is at rest", lambda: not nodes.troubles(), 120)


def start_producers(nodes: Cluster) -> list[Timed]:
    """Producers at each node, for channels of each node. One whose stream ends goes on at the next node."""
    addresses = [nodes.nodes[name].grpc for name in NAMES] * 2
    channels = [nodes.name_of(NAMES[i % 3], "acme/stop/") for i in range(PRODUCERS)]
    return [Timed(addresses[i // 4 : i // 4 + 3], channel, i + 1) for i, channel in enumerate(channels)]


def finish(r: Report, nodes: Cluster, producers: list[Timed]) -> None:
    for p in producers:
        p.over.set()
    for p in producers:
        p.join(60)
    found = [wrong for p in producers for wrong in wrongs(nodes.nodes[NAMES[0]].grpc, p.channel, [p], [])]
    r.check("nothing is lost, doubled or out of order", not found, found[:5])
