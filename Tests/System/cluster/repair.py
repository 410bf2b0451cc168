#!/usr/bin/env python3
"""Flipped bits in the files of one node of three. No message is served wrong. Files of runs are repaired from copies,
and `check` names them; for other files the node says to start on an empty directory, and that cure works. A message
that is damaged on all nodes is refused and kept. 200 flips (ci), 10,000 (proof)."""

# /// rows
# [repair]
# shows = "flipped bits on one node of three are repaired from copies"
# seconds = 400
# full = 3600
# http3 = true
# ///

import os
import pathlib
import random
import shutil
import sys
from collections.abc import Callable

import grpc
from harness.cluster import NO_FAILOVER, NODES, Cluster
from harness.cluster_views import whole
from harness.disks import IDLE_NAMES, used
from harness.node import Publisher, Report, arguments, poll, read_channel

VICTIM = "n2"
MESSAGES = 120  # to a channel
FLIPS_A_ROUND = 50
PATIENCE = 120
CURE = "aside and start the node on an empty directory"


def flip(path: pathlib.Path, byte: int, bit: int = 0) -> None:
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, byte)[0] ^ 1 << bit]), byte)


class Trial:
    """A cluster, the messages that it has acknowledged, and the reads that went wrong."""

    def __init__(self, r: Report, c: Cluster, seed: int) -> None:
        self.r, self.c = r, c
        self.dice = random.Random(seed)
        self.channels = {node: c.name_of(node) for node in NODES}
        self.said = {name: [self.dice.randbytes(2_000) for _ in range(MESSAGES)] for name in self.channels.values()}
        self.wrong: list[str] = []
        self.refused: list[str] = []
        self.last_reads: dict[str, str] = {}
        self.flips = 0

    def data(self, node: str = VICTIM) -> pathlib.Path:
        return pathlib.Path(self.c[node].data)

    def runs(self, node: str = VICTIM) -> list[pathlib.Path]:
        return sorted(self.data(node).glob("runs/*.run"))

    def metric(self, name: str) -> float:
        lines = self.c[VICTIM].metrics().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"posthouse_{name} "))

    def check_text(self) -> str:
        return " ".join(self.c.run("n1", "check").stdout.split())

    def stop(self, node: str = VICTIM) -> None:
        """A clean end moves the log's rows into files."""
        self.c[node].stop()

    def start(self, node: str = VICTIM, scrub: str = "200ms") -> bool:
        try:
            self.c[node].restart(f"cluster.scrub_interval={scrub}")
        except RuntimeError:
            return False
        return True

    def expect(self, what: str, condition: Callable[[], object]) -> None:
        met = poll(PATIENCE, condition, 0.2)
        if not self.r.check(what, met, "" if met else f"{self.refused[-1:]} {self.check_text()}"):
            self.explain()
            raise TimeoutError(what)

    def explain(self) -> None:
        for channel, outcome in self.last_reads.items():
            print(f"     the last read of {channel}: {outcome}; {self.c.json('n1', 'ring', 'owner', channel)}")
        for node in NODES:
            print(*self.c[node].log().splitlines()[-20:], sep="\n")

    def is_read(self, channel: str) -> bool:
        got: list[bytes] = []
        expected = self.said[channel]
        try:
            for message in read_channel(self.c[VICTIM].grpc, None, channel, timeout=30):
                got.append(message.payload)
            self.last_reads[channel] = f"{len(got)} messages"
        except grpc.RpcError as error:
            self.last_reads[channel] = f"{len(got)} messages, then {error.code().name}: {error.details()}"
            expected = expected[: len(got)]
            if error.code() == grpc.StatusCode.DATA_LOSS:
                self.refused.append(error.details())
        if got != expected:
            self.wrong.append(f"{channel}: {len(got)} messages")
        return got == self.said[channel]

    def all_read(self) -> bool:
        return all(self.is_read(channel) for channel in self.said)

    def find(self, node: str, message: bytes) -> tuple[pathlib.Path, int]:
        return next((path, at) for path in self.runs(node) if (at := path.read_bytes().find(message)) >= 0)

    def publish(self) -> None:
        self.expect("each slot has its copies", lambda: whole(self.c))
        for producer, (channel, messages) in enumerate(self.said.items(), 1):
            # A small window makes many records, so that slot and producer rows fill runs too.
            publisher = Publisher(self.c["n1"].grpc, None, window=2)
            for number, message in enumerate(messages, 1):
                publisher.publish(channel, message, producer=producer, number=number)
            publisher.finish()
            self.r.check(f"{channel} takes its messages", len(publisher.acked) == MESSAGES, publisher.error)

    def on_read(self) -> None:
        channel = self.channels[VICTIM]
        self.stop()
        path, at = self.find(VICTIM, self.said[channel][MESSAGES // 2])
        flip(path, at)
        self.start(scrub="0s")
        self.expect("without a scrub, a read has the file repaired", lambda: self.all_read() and not path.exists())
        self.expect("check names file and channel", lambda: f"{path.name} (records of {channel}" in self.check_text())
        self.r.check("the metrics count one run", self.metric("repair_runs_total") == 1)

    def by_scrub(self, flips: int) -> None:
        self.c[VICTIM].kill9()
        self.start()
        while self.flips < flips:
            hit: set[pathlib.Path] = set()
            # Listed before the first flip: a repair cuts the end off its new file, and a flip there would vanish.
            files = self.runs()
            for _ in range(FLIPS_A_ROUND):
                path = self.dice.choice(files)
                try:
                    flip(path, self.dice.randrange(path.stat().st_size), self.dice.randrange(8))
                except (FileNotFoundError, ValueError, IndexError):
                    continue  # The file is being replaced.
                hit.add(path)
                self.flips += 1
            if not poll(PATIENCE, lambda hit=hit: self.all_read() and not any(path.exists() for path in hit), 0.2):
                raise TimeoutError(f"{hit} stay: {self.check_text()}")
        self.r.number(f"{self.flips} flips in files of runs: {self.metric('repair_runs_total'):.0f} runs fetched")
        self.r.check("no reader was told of damage", not self.refused, self.refused[:1])
        self.r.check("no chain differs", self.metric("scrub_different_chains") == 0)
        self.expect("channel verify finds nothing", lambda: self.c.run("n1", "channel", "verify").returncode == 0)
        self.expect("each slot has its copies", lambda: whole(self.c))
        self.stop()
        # A copy whose last record is damaged when its owner claims it is sent anew, into RocksDB's tables.
        stored = b"".join(path.read_bytes() for path in [*self.runs(), *self.data().glob("db/*")])
        missing = sum(message not in stored for messages in self.said.values() for message in messages)
        self.r.check("the files hold every message again, of followed slots too", missing == 0, missing)

    def cannot_open(self) -> None:
        current = self.data() / "db/CURRENT"
        flip(current, 0)
        self.r.check("a node that cannot open its store says what to do", not self.start() and self.has_said_cure())
        flip(current, 0)

    def has_said_cure(self) -> bool:
        return CURE in self.c[VICTIM].log()[-1_000:]

    def no_good_copy(self) -> None:
        channel = self.channels[VICTIM]
        for node in NODES:
            self.stop(node)
        places = {node: self.find(node, self.said[channel][0]) for node in NODES}
        for node in NODES:
            flip(*places[node])
            self.start(node)
        self.expect(
            "a message that is damaged everywhere is refused, with the reason",
            lambda: not self.is_read(channel) and any("no intact replica" in text for text in self.refused),
        )
        self.expect("check says so", lambda: f"no intact replica of records of {channel} at 1 " in self.check_text())
        self.expect("the metrics say so", lambda: self.metric("repair_damaged_files") == 1)
        self.expect("other channels are served", lambda: all(self.is_read(self.channels[n]) for n in ("n1", "n3")))
        self.r.check("the damaged files are kept", all(path.exists() for path, _ in places.values()))
        flip(*places["n3"])
        self.expect(
            "one good file heals all nodes",
            lambda: self.all_read() and not any(path.exists() for path, _ in places.values()),
        )

    def damaged_table(self) -> None:
        table = max(self.data().glob("db/*.sst"))
        flip(table, 0)
        self.expect("check names a damaged table", lambda: f"{table.name} is damaged" in self.check_text())
        self.r.check("and the cure", CURE in self.check_text())
        flip(table, 0)

    def other_file(self, turn: int) -> None:
        """Flips a bit of the database, the log or a mark, and does what the node says."""
        self.expect("each slot has its copies", lambda: whole(self.c))
        self.stop()
        pattern = ["db/*.sst", "db/MANIFEST-*", "db/*", "log/*", "*MARK"][turn % 5]
        files = [p for p in sorted(self.data().glob(pattern)) if p.stat().st_size and not p.name.startswith(IDLE_NAMES)]
        path = self.dice.choice(files or [self.data() / "db/CURRENT"])
        flip(path, self.dice.randrange(used(str(path))), self.dice.randrange(8))
        if self.start():
            self.expect("the scrub passes", lambda: self.metric("scrub_passes_total") >= 5)
            self.all_read()
            needs_cure = CURE in self.check_text()
        else:
            needs_cure = self.r.check(f"{path.name}: the node says what to do", self.has_said_cure())
        if needs_cure:
            self.stop()
            shutil.rmtree(self.data())
            self.start()
            if not poll(5, self.all_read):
                self.c.run("n1", "node", "replace", VICTIM, "--allow-loss", "--yes")
        self.expect(f"{path.name}: all is served{' after an empty start' * needs_cure}", self.all_read)


def main() -> int:
    a = arguments(__doc__ or "", flips=0, others=0, seed=1)
    is_proof = a.counts == "proof"
    r = Report("repair")
    with Cluster(a, r, "auth=open", NO_FAILOVER, own_ca=True) as c:
        try:
            trial = Trial(r, c, a.seed)
            trial.publish()
            trial.on_read()
            trial.by_scrub(a.flips or (10_000 if is_proof else 200))
            trial.cannot_open()
            trial.no_good_copy()
            trial.damaged_table()
            for turn in range(a.others or (25 if is_proof else 0)):
                trial.other_file(turn)
            r.check("no message was served wrong, and no channel short", not trial.wrong, trial.wrong[:3])
        except TimeoutError as error:
            r.check("every step ends in time", False, error)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
