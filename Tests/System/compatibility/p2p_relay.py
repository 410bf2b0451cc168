#!/usr/bin/env python3
"""Circuits through relays, with go-libp2p (p2pd) and py-libp2p as relay, as the peer behind it and as the one that
calls, and with posthoused as the relay. Needs the program `p2ppeer` in --bin. Runs in a network namespace."""

# /// rows
# [p2p-relay]
# shows = "circuits through relays: ours, go-libp2p's and py-libp2p's, in all roles"
# tier = "proof"
# programs = ["p2ppeer"]
# needs = ["network"]
# seconds = 240
# ///

import argparse
import os
import pathlib
import re
import sys

from harness.node import Node, Report, Successive, arguments, poll
from harness.p2p_go import GoPeer, receive
from harness.p2p_lines import PROGRAMS, Peer, move_out, python_peer

ECHO = "/echo/1.0.0"
# p2pd keeps a reservation at this relay, and at no other.
BEHIND = ["-autoRelay=1", "-relay=1", "-dhtClient", "-relayDiscovery=false", "-forceReachabilityPrivate"]


def both_ours(report: Report, first: Peer, second: Peer, name: str, relay: str, count: int) -> None:
    """`first` is reached by `second` through a relay of any kind."""
    way = first.call("reserve " + relay)
    if report.check(f"we reserve at {name}", way.startswith("ok "), way):
        got = second.call(f"echo {way.removeprefix('ok ')} {count}")
        report.check(f"{count} bytes between two of ours through {name}", got == f"ok {count}", got)


def go_through(report: Report, first: Peer, second: Peer, relay: str) -> None:
    """go-libp2p calls through our relay, and is called."""
    way = first.call("reserve " + relay).removeprefix("ok ")
    caller = GoPeer(PROGRAMS / "p2pd")
    caller.connect(way)
    question = os.urandom(1_000_000)
    with caller.open(way, ECHO) as stream:
        same = True
        for at in range(0, len(question), 100_000):
            stream.sendall(question[at : at + 100_000])
            same = same and receive(stream, 100_000) == question[at : at + 100_000]
    report.check("go-libp2p gets 1,000,000 bytes back from a peer of ours behind our relay", same)
    caller.end()
    listener = GoPeer(PROGRAMS / "p2pd", *BEHIND, "-trustedRelays", relay)
    behind = f"{relay}/p2p-circuit/p2p/{listener.id}"
    got = poll(20, lambda: (said := second.call("ping " + behind)) == "ok" and said, 0.2)
    if report.check("go-libp2p reserves at our relay, and answers a ping through it", got == "ok", got):
        got = second.call(f"echo {behind} 1000000")
        report.check("1,000,000 bytes to go-libp2p behind our relay and back", got == "ok 1000000", got)
    listener.end()


def python_through(report: Report, first: Peer, second: Peer, relay: str) -> None:
    """py-libp2p calls through our relay, and is called."""
    way = first.call("reserve " + relay)
    python = python_peer()
    got = python.call(f"circuit {relay} {first.id}")
    report.check(
        "py-libp2p gets its bytes back from a peer of ours behind our relay", got == "ok 300000 True", (way, got)
    )
    python.end()
    python = python_peer()
    got = python.call("reserve " + relay)
    if report.check("py-libp2p reserves at our relay", got == "ok True", got):
        got = second.call(f"echo {relay}/p2p-circuit/p2p/{python.id} 300000")
        report.check("300,000 bytes to py-libp2p behind our relay and back", got == "ok 300000", got)
    python.end()


def punches(report: Report, program: pathlib.Path, relay: str) -> None:
    """A peer of ours and py-libp2p begin with a circuit, and find a way without the relay."""
    ours, python = Peer(program), python_peer()
    for peer in (ours, python):
        peer.call("punch")
    ours.call("reserve " + relay)
    got = python.call(f"circuit {relay} {ours.id}")
    there = poll(15, lambda: ours.call("direct " + python.id) == "ok true", 0.2)
    report.check("a circuit of py-libp2p and ours becomes a direct connection", there, got)
    python.end()
    ours.end()


def finds(report: Report, program: pathlib.Path) -> None:
    """Two peers of ours on one machine, each of which knows nothing of the other but its id."""
    first, second = Peer(program), Peer(program)
    first.tell("find " + second.id)
    second.tell("find " + first.id)
    got = [second.answer(), first.answer()]
    report.check(
        "peers on one machine find each other by mDNS", got == [f"ok {p.address}" for p in (first, second)], got
    )
    first.end()
    second.end()


def over_quic(report: Report, a: argparse.Namespace, program: pathlib.Path, node: Node) -> None:
    """A peer that came over QUIC is called over either transport, also after a takeover."""
    quic = re.sub(r"/tcp/(\d+)", r"/udp/\1/quic-v1", node.p2p)
    behind = Peer(program)
    way = behind.call("reserve " + quic).removeprefix("ok ")
    callers = [Peer(program), Peer(program), Peer(program)]
    got = [
        callers[0].call(f"echo {way} 1000000"),
        callers[1].call(f"echo {node.p2p}/p2p-circuit/p2p/{behind.id} 1000000"),
    ]
    report.check("1,000,000 bytes over QUIC to our relay, and on over QUIC and TCP", got == ["ok 1000000"] * 2, got)
    with Successive(a, node.data, node.admin, ["--takeover", "--p2p", "127.0.0.1:0"]):
        got = poll(15, lambda: (said := callers[2].call(f"echo {way} 1000")) == "ok 1000" and said, 0.2)
        report.check("after a takeover the same over QUIC", got == "ok 1000", got)
    for peer in [behind, *callers]:
        peer.end()


def keeps_its_key(report: Report, node: Node) -> None:
    """The relay's peer id outlives a restart, and stands in a backup."""
    before = node.p2p.split("/")[-1]
    backup = pathlib.Path(node.home, "backup")
    node.posthouse("backup", "create", str(backup))
    node.terminate()
    node.start()
    after = node.p2p.split("/")[-1]
    report.check("posthoused keeps its peer id over a restart", before == after, (before, after))
    same = (backup / "peer.key").read_bytes() == pathlib.Path(node.data, "peer.key").read_bytes()
    report.check("the key of that id is in its backup", same)


def succeeds(report: Report, a: argparse.Namespace, node: Node, first: Peer, second: Peer) -> None:
    """Another node takes the relay over: peers come back by themselves, and their addresses stay good."""
    way = first.call("reserve " + node.p2p).removeprefix("ok ")
    with Successive(a, node.data, node.admin, ["--takeover", "--p2p", "127.0.0.1:0"]) as successor:
        got = poll(15, lambda: (said := second.call(f"echo {way} 1000")) == "ok 1000" and said, 0.2)
        same = successor.p2p == node.p2p
        report.check("after a takeover peers are reached as before", got == "ok 1000" and same, got)


def main() -> int:
    a = arguments(__doc__)
    report = Report("circuits through relays")
    if (status := move_out(report)) is not None:
        return status
    program = pathlib.Path(a.bin) / "p2ppeer"
    first, second = Peer(program), Peer(program)
    with Node(a.bin, extra=["--p2p", "127.0.0.1:0"], keep=a.keep) as node:
        relay = node.p2p
        both_ours(report, first, second, "posthoused", relay, 1_000_000)
        go_through(report, first, second, relay)
        python_through(report, first, second, relay)
        punches(report, program, relay)
        found = poll(
            5, lambda: re.search(r"^posthouse_p2p_circuit_bytes_total [1-9]\d{6}.*", node.metrics(), re.MULTILINE)
        )
        report.check("posthoused counts the bytes in its metrics", found, found and found[0])
        keeps_its_key(report, node)
        succeeds(report, a, node, first, second)
    with Node(a.bin, extra=["--p2p", "127.0.0.1:0"], keep=a.keep) as node:
        over_quic(report, a, program, node)
    finds(report, program)
    for name, there in (
        ("go-libp2p", GoPeer(PROGRAMS / "p2pd", "-forceReachabilityPublic")),
        ("py-libp2p", python_peer()),
    ):
        if isinstance(there, Peer):
            there.call("relay")
        # A relay of go-libp2p carries 128 KiB each way by default.
        both_ours(report, first, second, name, there.address, 50_000)
        there.end()
    first.end()
    second.end()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
