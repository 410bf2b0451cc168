#!/usr/bin/env python3
"""Our libp2p with go-libp2p (p2pd) and py-libp2p, over TCP and QUIC: identify, ping, streams and the distributed hash
table, both ways.
Needs the program `p2ppeer` in --bin. Everything runs in a network namespace of its own: nothing here can reach another
machine."""

# /// rows
# [p2p-peers]
# shows = "our libp2p with go-libp2p and py-libp2p: identify, ping, streams, hash table"
# tier = "proof"
# programs = ["p2ppeer"]
# needs = ["network"]
# seconds = 180
# ///

import os
import pathlib
import sys
from functools import partial

from harness.node import Report, arguments, poll
from harness.p2p_go import GoPeer, receive
from harness.p2p_lines import PROGRAMS, Peer, move_out, python_peer

ECHO = "/echo/1.0.0"
PING = "/ipfs/ping/1.0.0"


def we_call(report: Report, ours: Peer, name: str, address: str) -> None:
    said = ours.call("connect " + address)
    report.check(f"we hear who {name} is", said.startswith("ok " + address.split("/")[-1]) and PING in said, said)
    report.check(f"{name} answers our ping", (got := ours.call("ping " + address)) == "ok", got)
    for count in (1, 3_000_000):
        got = ours.call(f"echo {address} {count}")
        report.check(f"{count} bytes to {name} and back", got == f"ok {count}", got)
    stranger = "/".join([*address.split("/")[:-1], ours.address.split("/")[-1]])
    got = ours.call("ping " + stranger)
    report.check(f"{name} is not taken for another peer", got.startswith("error peer"), got)
    # The other side would go on with a connection that is about to close.
    report.check(f"our connections with {name} end", poll(10, lambda: ours.call("peers") == "ok 0"))


def go_calls(report: Report, address: str, go: GoPeer) -> None:
    go.connect(address)
    with go.open(address, PING) as stream:
        for _ in range(3):
            question = os.urandom(32)
            stream.sendall(question)
            if not report.check("we answer the ping of go-libp2p", receive(stream, 32) == question):
                break
    with go.open(address, ECHO) as stream:
        question = os.urandom(100_000)
        for _ in range(20):
            stream.sendall(question)
            if receive(stream, len(question)) != question:
                report.check("go-libp2p gets its bytes back", False)
                return
    report.check("go-libp2p gets its 2,000,000 bytes back", True)
    try:
        go.open(address, "/nope/1").close()
        report.check("go-libp2p hears that a protocol is not served", False)
    except RuntimeError as error:
        report.check("go-libp2p hears that a protocol is not served", "not supported" in str(error), error)
    go.disconnect(address)


def provider(peer: Peer, text: str) -> str:
    """Who provides a text; empty until somebody does."""
    said = peer.call("providers " + text)
    return said if said.startswith("ok") else ""


def tables(report: Report, program: pathlib.Path) -> None:
    """Servers of ours, go-libp2p and py-libp2p make a distributed hash table: each finds what the others provide."""
    ours, go, python = Peer(program), GoPeer(PROGRAMS / "p2pd", "-dhtServer"), python_peer()
    ours.call("dht")
    ours.call("connect " + go.address)
    go.connect(ours.address)
    python.call("dht " + ours.address)
    for peer, text in ((ours, "a"), (python, "c")):
        got = peer.call("provide " + text)
        report.check(f"{text} is provided", got.startswith("ok"), got)
    go.provide("b")
    for text, peer in (("b", go), ("c", python)):
        got = poll(10, partial(provider, ours, text), 0.2)
        report.check(f"we find the provider of {text}", got and got.split()[1] == peer.id, got)
    for text, id_ in (("a", ours.id), ("c", python.id)):
        report.check(f"go-libp2p finds the provider of {text}", (got := go.providers(text)) == [id_], got)
    for text, id_ in (("a", ours.id), ("b", go.id)):
        report.check(
            f"py-libp2p finds the provider of {text}", (got := python.call("providers " + text)) == "ok " + id_, got
        )
    report.check("go-libp2p hears from us where py-libp2p is", (got := go.locate(python.id)) > 0, got)
    # A client knows one server, which is asked for the rest.
    client = Peer(program)
    client.call("client")
    client.call("connect " + ours.address)
    got = client.call("locate " + go.id)
    report.check("a client hears where go-libp2p is", got == "ok " + go.address.rpartition("/p2p/")[0], got)
    for one in (ours, go, python, client):
        one.end()


def main() -> int:
    a = arguments(__doc__)
    report = Report("libp2p with other libraries")
    if (status := move_out(report)) is not None:
        return status
    ours = Peer(pathlib.Path(a.bin) / "p2ppeer")
    go = GoPeer(PROGRAMS / "p2pd")
    we_call(report, ours, "go-libp2p", go.address)
    go_calls(report, ours.address, go)
    go.end()
    over_quic = ours.call("listen /ip4/127.0.0.1/udp/0/quic-v1").removeprefix("ok ")
    go = GoPeer(PROGRAMS / "p2pd", quic=True)
    we_call(report, ours, "go-libp2p over QUIC", go.address)
    go_calls(report, over_quic, go)
    go.end()
    python = python_peer()
    we_call(report, ours, "py-libp2p", python.address)
    python.end()
    # py-libp2p takes a connection that ended for one that it can go on with: a new process has none.
    python = python_peer()
    got = python.call("visit " + ours.address)
    report.check("py-libp2p pings us, hears who we are, and gets its bytes back", got.endswith("300000 True"), got)
    python.end()
    python = python_peer("quic")
    report.check("py-libp2p listens over QUIC", "/quic-v1" in python.address, python.address)
    we_call(report, ours, "py-libp2p over QUIC", python.address)
    python.end()
    python = python_peer("quic")
    got = python.call("visit " + over_quic)
    report.check("py-libp2p does the same over QUIC", got.endswith("300000 True"), got)
    python.end()
    ours.end()
    tables(report, pathlib.Path(a.bin) / "p2ppeer")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
