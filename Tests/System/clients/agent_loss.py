#!/usr/bin/env python3
"""Delays from a writer to a reader, both 40 ms (round trip) from their node with 2 % loss in each direction: 100
messages a second over ten channels, over QUIC and over HTTP/2 with TLS at the same time. Needs root."""

# /// rows
# [agent-loss]
# shows = "agents' delays at 40 ms and 2 % loss, over QUIC and over HTTP/2"
# args = "--counts proof"
# tier = "proof"
# alone = true
# seconds = 600
# ///

import statistics
import struct
import sys
import threading
import time
from collections.abc import Iterable

from harness.far_relays import QUIC, FarNode, World, run_isolated
from harness.node import arguments, poll

CHANNELS, RATE = 10, 100
# A message of 200 bytes: its number and the time of its post.
MESSAGE = struct.Struct("<Qd184x")


class Pair:
    """A writer and a reader on one transport."""

    def __init__(self, world: World, node: FarNode, *, quic: bool) -> None:
        self.name, self.address = ("quic", node.quic_url) if quic else ("http2", node.url)
        self.agents = [world.agent(self.name + role, node, quic=quic, tells_reading=False) for role in "wr"]
        self.channels = [world.pair(*self.agents, f"{self.name}-{number}") for number in range(CHANNELS)]
        self.arrivals: list[tuple[int, float]] = []
        for _, channel in self.channels:
            threading.Thread(target=self.read, args=(channel.messages(),), daemon=True).start()

    def read(self, messages: Iterable[bytes]) -> None:
        for message in messages:
            number, posted = MESSAGE.unpack(message)
            self.arrivals.append((number, time.monotonic() - posted))

    def post(self, number: int) -> None:
        self.channels[number % CHANNELS][0].post(MESSAGE.pack(number, time.monotonic()))

    def is_placed(self) -> bool:
        return all(agent.current_relay() == self.address for agent in self.agents)

    def percentile_ms(self, percent: int) -> float:
        return statistics.quantiles((delay for _, delay in self.arrivals), n=100)[percent - 1] * 1000


def scenario(world: World) -> None:
    report, count = world.report, world.a.seconds * RATE
    (node,) = world.start([40], *QUIC)
    quic, http2 = pairs = [Pair(world, node, quic=True), Pair(world, node, quic=False)]
    poll(30, quic.is_placed)
    node.cable.drop("numgen random mod 100 < 2")
    began = time.monotonic()
    for number in range(count):
        for turn, pair in enumerate(pairs):
            time.sleep(max(0, began + (number + turn / 2) / RATE - time.monotonic()))
            pair.post(number)
    poll(30, lambda: all(len(pair.arrivals) >= count for pair in pairs))
    node.cable.heal()
    for pair in pairs:
        numbers = sorted(number for number, _ in pair.arrivals)
        report.check(f"{pair.name}: {count} messages came once", numbers == list(range(count)))
        report.check(f"{pair.name}: the agents kept their transport", pair.is_placed())
        report.number(f"{pair.name} " + ", ".join(f"p{p} {pair.percentile_ms(p):.0f} ms" for p in (50, 90, 99)))
    ratio = quic.percentile_ms(99) / http2.percentile_ms(99)
    report.check("QUIC's p99 is at most half of HTTP/2's", ratio <= 0.5, f"{ratio:.2f}")


if __name__ == "__main__":
    sys.exit(run_isolated(arguments(__doc__ or "", seconds=60), "agents under loss", scenario))
