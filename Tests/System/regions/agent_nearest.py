#!/usr/bin/env python3
"""Three nodes at round trips of 90, 40 and 5 ms. Agents that name any of them land on the nearest, leave a node that
falls silent or drains, and return. Each message arrives once, in order. Needs root."""

# /// rows
# [agent-nearest]
# shows = "agents find the nearest of three regions, fail over, return"
# cores = 1
# seconds = 180
# full = 900
# ///

import signal
import sys
import time

from harness.far_relays import FarNode, Flow, World, run_isolated
from harness.node import arguments, poll


def lands(world: World, number: int, named: FarNode, nearest: FarNode) -> bool:
    with world.agent(f"lander{number}", named) as agent:
        channel = agent.create_channel(f"{world.org}/landing/n{number}", timeout=60)
        poll(30, lambda: agent.current_relay() == nearest.url)
        channel.send(b"here", timeout=60)
        return agent.current_relay() == nearest.url


def scenario(world: World) -> None:
    report = world.report
    far, middle, near = world.start([90, 40, 5])
    if world.is_proof:
        landed = sum(lands(world, number, (far, middle)[number % 2], near) for number in range(100))
        report.check("every agent lands on the nearest node", landed == 100)
        report.number(f"{landed} of 100 landed")

    pinned, ordered = world.agent("pinned", far, nearest=False), world.agent("ordered", far, near, nearest=False)
    world.pair(pinned, ordered, "still")
    local, asking = world.agent("local", near), world.agent("asking", far, middle)
    local_channel, _ = world.pair(local, asking, "local")
    flow = Flow(world, far)
    flow.expect("agents that name the farthest node land on the nearest", near.url)
    report.check("so do others", poll(30, lambda: {local.current_relay(), asking.current_relay()} == {near.url}))
    places = {pinned.current_relay(), ordered.current_relay()}
    report.check("nearest=False and an order of preference hold", places == {far.url}, places)

    time.sleep(6 if world.is_proof else 0)  # past the opening surveys
    flow.survive("packets dropped", near.cable.drop, middle.url)
    if world.is_proof:
        report.check("the token API is reached though its named node is not", local_channel.invite(timeout=60))
        flow.come_back(near.cable, near.url, earliest=3)
        flow.survive("kill -9", near.kill9, middle.url)
        near.cable.drop()
        near.start()
        poll(60, world.is_settled, 0.3)
    flow.survive("drain", lambda: middle.process.send_signal(signal.SIGTERM), far.url)
    flow.finish()

    late = world.agent("late", far)
    late.create_channel(world.owned(f"{world.org}/team/late"), timeout=60).send(b"here", timeout=60)
    moved = poll(6 if world.is_proof else 0, lambda: late.current_relay() != far.url)
    report.check("unreachable listed addresses strand no agent", not moved)


if __name__ == "__main__":
    sys.exit(run_isolated(arguments(__doc__ or ""), "nearest relay", scenario))
