#!/usr/bin/env python3
"""The owner of a queue is paused, cut off from all or from the agents' node, or killed. Calls resume within a second of
a channel of that owner, a running handler keeps its lease, and the agents stay at their node. When their own node is
cut off, they leave it. Needs root. The second is checked with --counts proof.  --faults NAME,..."""

# /// rows
# [defaults]
# needs = ["root"]
# cores = 1.5
# seconds = 600
# [queue-failover]
# shows = "calls follow a failover or a detour as channels do"
# full = 600
# [queue-failover-short]
# shows = "a short form of queue-failover"
# args = "--faults kill"
# tier = "test"
# build = "unoptimised"
# ///

import asyncio
import contextlib
import itertools
import sys
import time

from harness.cluster import Cluster
from harness.failover_traffic import NAMES, Producer, go_on
from harness.lan import Lan
from harness.network import enter_own_network
from harness.node import Report, arguments
from harness.source_sdk import Agent, Call
from harness.strikes import add_target, strike

# The fault `cut-some` cuts the second node off from the third.
SPARE, OWNER, ENTRY = NAMES


class Calls:
    """A worker and a caller at `ENTRY` that know `SPARE` too, with one long call and a series of short ones."""

    def __init__(self, nodes: Cluster, key: str) -> None:
        self.skill = nodes.name_of(OWNER, "acme//s").replace("//", "/")
        urls = ",".join(f"http://{nodes.nodes[name].http}" for name in (ENTRY, SPARE))
        self.worker = Agent("worker", urls, key, data_dir=nodes.home / "worker")
        self.caller = Agent("caller", urls, key, data_dir=nodes.home / "caller")
        self.answers: list[float] = []
        self.addresses: set[str] = set()
        self.may_finish = asyncio.Event()

    async def handle(self, call: Call) -> int:
        if call.input == "long":
            await self.may_finish.wait()
        return call.attempt

    async def current_addresses(self) -> set[str]:
        urls = [await agent._core.requests.current_relay().run_async() for agent in (self.caller, self.worker)]
        return {url.removeprefix("http://") for url in urls}

    async def call_steadily(self) -> None:
        while True:
            await self.caller.call(self.skill, "short", timeout=90)
            self.answers.append(time.monotonic())
            self.addresses |= await self.current_addresses()
            await asyncio.sleep(0.1)

    async def go_on(self) -> None:
        goal = len(self.answers) + 10
        async with asyncio.timeout(60):
            while len(self.answers) < goal:
                await asyncio.sleep(0.05)

    def longest_wait(self, since: float) -> float:
        return max(b - a for a, b in itertools.pairwise([since, *(at for at in self.answers if at > since)]))


async def one_round(r: Report, nodes: Cluster, key: str, fault: str) -> None:
    calls = Calls(nodes, key)
    entry = nodes.nodes[ENTRY]
    # The owner's slots go to two nodes, each at its own moment.
    names = [nodes.name_of(OWNER, "acme/beside/") for _ in range(4)]
    producers = [Producer([entry.grpc], name, 1, 0.1) for name in names]
    async with calls.worker, calls.caller:
        calls.worker.skill(calls.skill)(calls.handle)
        await calls.worker.start()
        long = asyncio.create_task(calls.caller.call(calls.skill, "long", timeout=120))
        steady = asyncio.create_task(calls.call_steadily())
        await calls.go_on()
        began = time.monotonic()
        repair = strike(nodes, ENTRY, "cut") if fault == "cut-entry" else strike(nodes, OWNER, fault)
        await calls.go_on()
        wait = calls.longest_wait(began)
        if fault == "cut-entry":
            # The agents also learn of `OWNER`, from the list of relays, and take the faster of the two.
            healthy = {nodes.nodes[name].grpc for name in (SPARE, OWNER)}
            current = await calls.current_addresses()
            r.check(f"{fault}: both agents move", current <= healthy, f"to {current} in {wait:.1f} s")
        else:
            is_open = await asyncio.to_thread(go_on, producers)
            channels = max(producer.longest_wait(began) for producer in producers)
            r.number(f"{fault}: calls wait {wait:.1f} s, channels {channels:.1f} s")
            r.check(f"{fault}: calls and channels resume", is_open)
            if nodes.a.counts == "proof":
                r.check(f"{fault}: calls resume within a second of channels", wait <= channels + 1)
            r.check(f"{fault}: the agents stay at their node", calls.addresses == {entry.grpc}, calls.addresses)
        calls.may_finish.set()
        r.check(f"{fault}: the running handler keeps its lease", await long == 1)
        steady.cancel()
    repair()
    for producer in producers:
        producer.over.set()


def main() -> int:
    a = arguments(__doc__ or "", faults="cut-some,pause,cut,kill,cut-entry")
    r = Report("queue-failover")
    if reason := enter_own_network():
        return r.skip(f"NOT RUN: {reason}")
    with contextlib.closing(Lan(3)) as net, Cluster(a, r, "auth=open", nodes=0, own_ca=True, lan=net) as nodes:
        # The nodes that fail have few slots, so that the cluster recovers quickly between the rounds.
        for name, weight in zip(NAMES, (100, 10, 10), strict=True):
            add_target(nodes, name, f"cluster.weight={weight}")
        key = ""
        for fault in a.faults.split(","):
            nodes.expect("three nodes have their replicas", lambda: not nodes.troubles(), 240)
            key = key or nodes.json(SPARE, "tenant", "create", "acme")["api_key"]
            asyncio.run(one_round(r, nodes, key, fault))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
