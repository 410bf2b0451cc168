#!/usr/bin/env python3
"""Agents use QUIC where the node offers it, keep their connections over a change of address, and use TLS over TCP where
UDP is blocked or cut. Each message arrives once, in order. Needs root."""

# /// rows
# [agent-quic]
# shows = "agents on QUIC: UDP blocked, UDP cut, a change of address"
# seconds = 180
# full = 600
# ///

import sys

from harness.far_relays import QUIC, FarNode, Flow, World, run_isolated
from harness.node import arguments, poll


def change_address(world: World, node: FarNode, flow: Flow) -> None:
    half = 5_000 if world.is_proof else 50
    usual, flow.pause = flow.pause, 0.004
    poll(120, lambda: flow.count >= half)
    before = node.counter("quic_connections")
    flow.survive("new address", node.cable.renumber, node.quic_url)
    world.report.check("both connections migrated", poll(20, lambda: node.counter("quic_migrations") >= 2, 0.2))
    if world.is_proof:
        handshakes = node.counter("quic_connections") - before
        world.report.check("without a handshake", handshakes == 0, handshakes)
    poll(120, lambda: flow.count >= 2 * half)
    flow.pause = usual


def scenario(world: World) -> None:
    (node,) = world.start([5], *QUIC)
    with world.agent("plain", node, quic=False) as plain:
        plain.create_channel("acme/team/plain", timeout=60).send(b"here", timeout=60)
        flow = Flow(world, node)
        flow.expect("agents move to QUIC", node.quic_url)
        world.report.check("quic=False stays on TCP", plain.current_relay() == node.url)
    change_address(world, node, flow)
    flow.survive("UDP cut", lambda: node.cable.drop("ip protocol udp"), node.url)

    patience = 3 if world.is_proof else 60
    late = world.agent("late", node)
    late.create_channel("acme/team/late", timeout=60).send(b"here", timeout=patience)
    world.report.check("an agent that starts with UDP blocked works over TCP", late.current_relay() == node.url)
    if world.is_proof:
        flow.come_back(node.cable, node.quic_url)
    flow.finish()


if __name__ == "__main__":
    sys.exit(run_isolated(arguments(__doc__ or ""), "agents on QUIC", scenario))
