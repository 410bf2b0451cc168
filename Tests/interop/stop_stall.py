#!/usr/bin/env python3
"""How long a rolling restart keeps a publisher waiting. Three real nodes under twelve publishers with 100 publishes a
second in all are restarted in turn by kill -9, and then by SIGTERM. SIGTERM stalls no publisher for more than a fifth
of what kill -9 does (checked with --counts proof), and nothing is lost.
--rounds N of both: 1 (ci), 5 (proof).  --used N further channels have a message, so that more slots are in use.
--down N: seconds for which each node stays down (3)."""

import functools
import sys
import time

from failover import NAMES, Producer, go_on, wrongs
from kit.fleet import Fleet, free_port
from kit.node import Node, Publisher, Report, arguments, poll

RATIO = 5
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


class SamePort(Node):
    """A node that agents find at the same port after a restart."""

    port = 0

    def command(self) -> list[str]:
        words = super().command()
        self.port = self.port or free_port()
        words[words.index("--grpc") + 1] = f"127.0.0.1:{self.port}"
        return words


def form(nodes: Fleet) -> None:
    for name in NAMES:
        nodes.add(name, make=functools.partial(SamePort, auth="open"))
    await_rest(nodes)


def await_rest(nodes: Fleet) -> None:
    """Looks start processes beside the nodes that are being timed, so the cheap one comes first."""
    poll(300, lambda: not nodes.json(NAMES[0], "ring", "show", "--here")["moving"], 1)
    nodes.expect("the cluster is at rest", lambda: not nodes.troubles(), 120)


def start_producers(nodes: Fleet) -> list[Timed]:
    """Producers at each node, for channels of each node. One whose stream ends goes on at the next node."""
    addresses = [nodes.nodes[name].grpc for name in NAMES] * 2
    channels = [nodes.name_of(NAMES[i % 3], "acme/stop/") for i in range(PRODUCERS)]
    return [Timed(addresses[i // 4 : i // 4 + 3], channel, i + 1) for i, channel in enumerate(channels)]


def finish(r: Report, nodes: Fleet, producers: list[Timed]) -> None:
    for p in producers:
        p.over.set()
    for p in producers:
        p.join(60)
    found = [wrong for p in producers for wrong in wrongs(nodes.nodes[NAMES[0]].grpc, p.channel, [p], [])]
    r.check("nothing is lost, doubled or out of order", not found, found[:5])


def main() -> int:
    a = arguments(__doc__ or "", rounds=0, used=0, down=3)
    r = Report("stop-stall")
    stalls: dict[str, list[float]] = {"kill -9": [], "SIGTERM": []}
    stops = []
    with Fleet(a, r) as nodes:
        form(nodes)
        filler = Publisher(nodes.nodes[NAMES[0]].grpc, None)
        for number in range(a.used):
            filler.publish(f"acme/used/c{number}", b"x", producer=99, number=number + 1)
        filler.finish()
        producers = start_producers(nodes)
        for _ in range(a.rounds or (5 if a.counts == "proof" else 1)):
            for how, name in ((how, name) for how in stalls for name in NAMES):
                r.check("all producers publish", go_on([*producers]))
                began = time.monotonic()
                if how == "SIGTERM":
                    r.check(f"{name} exits with 0", nodes.nodes[name].terminate(30) == 0)
                    stops.append(time.monotonic() - began)
                else:
                    nodes.nodes[name].kill9()
                time.sleep(a.down)
                nodes.nodes[name].start()
                go_on([*producers])
                await_rest(nodes)
                stalls[how].append(max(p.longest_stall(began) for p in producers))
        finish(r, nodes, producers)
    for how, waits in stalls.items():
        r.number(f"{how}: longest stall of each restart, in ms: {' '.join(f'{wait * 1000:.0f}' for wait in waits)}")
    ratio = max(stalls["kill -9"]) / max(stalls["SIGTERM"])
    r.number(f"kill -9 stalls {ratio:.1f} times as long as SIGTERM; the slowest exit took {max(stops):.1f} s")
    if a.counts == "proof":
        r.check(f"SIGTERM stalls no publisher for more than 1/{RATIO} of kill -9", ratio >= RATIO)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
