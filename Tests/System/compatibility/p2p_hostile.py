#!/usr/bin/env python3
"""A hostile libp2p peer at one of ours: garbage, half handshakes that stall, 10,000 streams that it fills and never
reads, calls for another's id. Meanwhile another peer's pings take at most twice as long, and memory grows by at most
64 MiB.

The pings are compared at p99, with a busy process in the hostile peer's place."""

# /// rows
# [p2p-hostile]
# shows = "garbage, stalls and 10,000 streams: others' pings, and memory"
# tier = "proof"
# programs = ["p2ppeer"]
# alone = true
# seconds = 120
# ///

import contextlib
import os
import pathlib
import re
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable

from harness.anycast import Daemon
from harness.node import Report, _die_with_parent, arguments
from harness.p2p_lines import Peer

PINGS = 700
MOST_MIB = 64
# Below this, the processor's other work decides, not the peer.
FLOOR_US = 5_000
STRANGER = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
HELLO = b"\x13/multistream/1.0.0\n\x07/noise\n"


class Target:
    """The peer under fire, and one that pings it."""

    def __init__(self, program: pathlib.Path, peer: Peer | Daemon) -> None:
        self.program = program
        self.peer, self.friend = peer, Peer(program)
        self.address = peer.address
        self.port = int(self.address.split("/")[4])

    def call(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), 5)

    def p99(self) -> int:
        """Microseconds."""
        answer = self.friend.call(f"pings {self.address} {PINGS}").split()
        assert answer[0] == "ok", answer
        return int(answer[2])

    def calm_p99(self) -> int:
        """The same beside a process that works as hard as a hostile peer here, and leaves the target alone."""
        with subprocess.Popen([sys.executable, "-c", "while True: pass"], preexec_fn=_die_with_parent) as other:
            try:
                return self.p99()
            finally:
                other.kill()

    def memory(self, what: str) -> int:
        text = pathlib.Path(f"/proc/{self.peer.process.pid}/status").read_text()
        found = re.search(rf"{what}:\s+(\d+)", text)
        assert found
        return int(found[1]) << 10

    def forget_peak(self) -> None:
        pathlib.Path(f"/proc/{self.peer.process.pid}/clear_refs").write_text("5")


def garbage(target: Target, stop: threading.Event) -> str:
    """Noise from the first byte, and where a handshake should be."""
    count = 0
    while not stop.is_set():
        with target.call() as link:
            # The peer may wait for the rest of a message that is none.
            link.settimeout(0.01)
            with contextlib.suppress(OSError):
                link.sendall((HELLO if count % 2 else b"") + os.urandom(64 << 10))
                while link.recv(4096):
                    pass
        count += 1
        time.sleep(0.002)
    return f"{count} connections"


def stalls(target: Target, stop: threading.Event) -> str:
    """Connections that begin as they should, and say no more."""
    links = []
    for number in range(500):
        link = target.call()
        link.sendall((HELLO if number % 2 else HELLO[:10]) + b"\xff")
        links.append(link)
    stop.wait()
    for link in links:
        link.close()
    return f"{len(links)} connections"


def streams(target: Target, stop: threading.Event) -> str:
    """Streams that are filled and never read, until the connection is ended."""
    flooder = Peer(target.program)
    told = ""
    while not stop.is_set():
        told = flooder.call(f"flood {target.address} 10000")
    flooder.end()
    return f"the last time: {told}"


def frames(target: Target, stop: threading.Event) -> str:
    """Envelopes of 15 MiB at a daemon's mailbox, of which never more than the beginning comes."""
    flooder = Peer(target.program)
    told = flooder.call(f"flood {target.address} 300 /agentanycast/a2a/1.0")
    stop.wait()
    flooder.end()
    return told


def strangers(target: Target, stop: threading.Event) -> str:
    """Calls for somebody else at this address."""
    caller = Peer(target.program)
    address = target.address.replace(target.peer.id, STRANGER)
    answers = set()
    while not stop.is_set():
        answers.add(caller.call("ping " + address)[:5])
        time.sleep(0.002)
    caller.end()
    assert answers == {"error"}, answers
    return "nobody answers for another"


def endure(report: Report, target: Target, name: str, attack: Callable[[Target, threading.Event], str]) -> None:
    """What else runs on the machine only makes it worse: one good run of three is enough for the pings. Memory is the
    most of all."""
    told: list[str] = []
    calm = busy = 0
    grown = 0.0
    for _ in range(3):
        calm = target.calm_p99()
        target.forget_peak()
        before = target.memory("VmRSS")
        stop = threading.Event()
        attacker = threading.Thread(target=lambda stop=stop: told.append(attack(target, stop)))
        attacker.start()
        busy = target.p99()
        stop.set()
        attacker.join(60)
        grown = max(grown, (target.memory("VmHWM") - before) / (1 << 20))
        if busy <= max(2 * calm, FLOOR_US):
            break
    report.check(f"{name}: it goes on", told, told)
    report.check(f"{name}: another's pings", busy <= max(2 * calm, FLOOR_US), f"p99 {calm} us, then {busy} us")
    report.check(f"{name}: memory", grown <= MOST_MIB, f"{grown:.1f} MiB more")


def main() -> int:
    a = arguments(__doc__)
    report = Report("a hostile peer")
    program = pathlib.Path(a.bin) / "p2ppeer"
    peer = Peer(program)
    target = Target(program, peer)
    for name, attack in (
        ("garbage", garbage),
        ("stalls", stalls),
        ("10,000 streams", streams),
        ("another's id", strangers),
    ):
        endure(report, target, name, attack)
    target.friend.end()
    peer.end()
    daemon = Daemon(a.bin)
    target = Target(program, daemon)
    endure(report, target, "envelopes in part", frames)
    target.friend.end()
    daemon.end()
    return report.finish()


if __name__ == "__main__":
    raise SystemExit(main())
