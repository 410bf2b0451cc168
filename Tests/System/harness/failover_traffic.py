"""Numbered publishes to the channels of a fleet while its nodes fail, and the check of what was stored."""

import itertools
import struct
import threading
import time

from harness.node import Publisher, poll, read_channel
from harness.traffic import Follower

NAMES = ("n1", "n2", "n3")
# Seconds between a producer's messages, and the same while it only accompanies the slots' return.
PERIOD, SLOW_PERIOD = 0.02, 0.2


class Producer(threading.Thread):
    """Publishes 1, 2, 3, ... to one channel, eight at a time. When its stream ends, it repeats the unanswered messages
    at the next address."""

    def __init__(self, addresses: list[str], channel: str, identity: int, period: float = PERIOD) -> None:
        super().__init__(daemon=True)
        self.addresses, self.channel, self.identity, self.period = addresses, channel, identity, period
        self.acked = TimedAnswers()
        self.sent = 0
        self.streams = 0
        self.over = threading.Event()
        self.start()

    def payload(self, number: int) -> bytes:
        return struct.pack(">QQ", self.identity, number)

    def run(self) -> None:
        for address in itertools.cycle(self.addresses):
            self.streams += 1
            stream = Publisher(address, None, window=8)
            stream.acked = self.acked
            first = next(n for n in itertools.count(1) if n not in self.acked)
            for number in itertools.count(first):
                if stream.refused or (self.over.is_set() and number > self.sent):
                    break
                self.sent = max(self.sent, number)
                body, synced = self.payload(number), self.identity % 2 == 0
                if not stream.publish(self.channel, body, producer=self.identity, number=number, synced=synced):
                    break
                self.over.wait(self.period)
            stream.finish(20)
            if self.over.is_set() and len(self.acked) == self.sent:
                return
            time.sleep(0.1)

    def longest_wait(self, since: float) -> float:
        times = [since, *(at for at in list(self.acked.times) if at > since)]
        return max((b - a for a, b in itertools.pairwise(times)), default=float("inf"))


class TimedAnswers(dict[int, int]):
    """Sequences by producer number, and the time of each answer."""

    def __init__(self) -> None:
        super().__init__()
        self.times: list[float] = []
        self.changed: list[int] = []

    def __setitem__(self, number: int, sequence: int) -> None:
        self.times.append(time.monotonic())
        if self.setdefault(number, sequence) != sequence:
            self.changed.append(number)


def go_on(producers: list[Producer], seconds: float = 30) -> bool:
    """Waits until each producer has more answers than one window holds."""
    goals = [len(p.acked) + 12 for p in producers]
    return bool(poll(seconds, lambda: all(len(p.acked) >= n for p, n in zip(producers, goals, strict=True)), 0.01))


def wrongs(address: str, channel: str, producers: list[Producer], readers: list[Follower]) -> list[str]:
    """Compares a channel with the answers to its producers and the deliveries to its readers."""
    log = [(one.sequence, one.payload) for one in read_channel(address, None, channel)]
    found = [] if [s for s, _ in log] == list(range(1, len(log) + 1)) else ["the sequences have a gap"]
    at = dict(log)
    for p in (p for p in producers if p.channel == channel):
        found += [f"answer {s} is lost" for n, s in p.acked.items() if at.get(s) != p.payload(n)]
        found += [f"producer {p.identity}: two answers to {n}" for n in p.acked.changed]
        if [body for _, body in log if body[:8] == p.payload(0)[:8]] != [p.payload(n + 1) for n in range(p.sent)]:
            found.append(f"producer {p.identity}: a message is missing, doubled or out of order")
    for reader in (reader for reader in readers if reader.channel == channel):
        poll(20, lambda reader=reader: reader.error or len(reader.got) >= len(log))
        if reader.got != (log[: len(reader.got)] if reader.error else log):
            found.append(f"a reader got {len(reader.got)} of {len(log)} messages, or others")
    return found
