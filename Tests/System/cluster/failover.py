#!/usr/bin/env python3
"""Three real nodes, each in a network namespace, under ten publishers, six readers, and agents of Skytale, SLIM and our
SDK. An owner is killed, told to end, paused, cut off, or its disk hangs or is lost (and it comes back empty, or on a
backup). Its channels accept again within seconds, with the next sequence; streams at the other nodes go on; nothing
answered is lost, doubled or out of order; the node gets its slots back without a command. Cut off from one node only,
it keeps them and is reached through the third.
Needs root.  --rounds N of each fault: 1 (ci), 100 (proof).  --faults NAME,...

Only --counts proof checks the time: 3 s, or 14 s for a hung disk. A failover misses the 3 s on saturated cores."""

# /// rows
# [failover]
# shows = "an owner killed, paused, cut off, its disk deleted: others serve"
# needs = ["root"]
# cores = 1.5
# seconds = 400
# full = 25200
# http3 = true
# ///

import argparse
import contextlib
import itertools
import sys
import time
from collections.abc import Generator, Iterator

from harness.cluster import Cluster
from harness.cluster_talks import FAMILIES
from harness.failover_agents import Agents
from harness.failover_traffic import NAMES, PERIOD, SLOW_PERIOD, Producer, go_on, wrongs
from harness.lan import Lan
from harness.network import enter_own_network
from harness.node import Report, arguments, poll
from harness.slim_pair import NotInstalled, slim_python
from harness.strikes import add_target, readiness, strike
from harness.traffic import Follower

FAULTS = ("kill", "stop", "pause", "cut", "cut-out", "cut-in", "cut-some", "disk", "backup", "hang")
# Seconds from a fault to the next answer, and the longest wait of another node's channel.
FAILOVER, BYSTANDER = 3.0, 1.0
# Seconds until a node takes its disk for hung, or itself for cut off.
PATIENCE = 11.0
# Seconds for which the first rounds of a fault last.
DURATIONS = {"pause": (2, 5, 30), "cut": (PATIENCE + 1,)}
# Rounds in a row with one victim and the same agents, by counts.
SERIES = {"ci": 2, "proof": 4}


def await_return(nodes: Cluster, title: str, asked: str, producers: list[Producer]) -> None:
    """Waits until the cluster is whole again. Looks start processes, so the cheap one comes first."""
    for p in producers:
        p.period = SLOW_PERIOD
    poll(120, lambda: not nodes.json(asked, "ring", "show", "--here")["moving"], 0.5)
    nodes.expect(f"{title}: it gets its slots back", lambda: not nodes.troubles(), 120)
    for p in producers:
        p.period = PERIOD


def one_round(r: Report, nodes: Cluster, agents: Agents, fault: str, pause: float) -> tuple[float, float]:
    """Returns the longest waits of the victim's channels and of another node's."""
    victim, near, far = agents.places
    at = {name: node.grpc for name, node in nodes.nodes.items()}
    channels = [nodes.name_of(owner, "acme/failover/") for owner in (victim, victim, near)]
    outside = [Producer([at[(near, far)[i // 2 % 2]]], channels[i % 2], i + 1) for i in range(6)]
    bystanders = [Producer([at[place]], channels[2], 7 + i) for i, place in enumerate((near, far))]
    inside = [Producer([at[victim], at[near]], channels[i], 9 + i) for i in range(2)]
    producers = outside + bystanders + inside
    if fault == "backup":
        nodes.nodes[victim].posthouse("backup", "create", f"{nodes.nodes[victim].home}/backup")
    readers = [Follower(at[place], channel) for place in (near, far, victim) for channel in channels[:2]]
    for reader in readers:
        reader.start()
    org = nodes.name_of(victim, "org-")
    title = f"{fault} {victim}"
    r.check(f"{title}: ten producers publish", go_on(producers) and nodes.succeeds(near, "tenant", "create", org))

    began = time.monotonic()
    repair = strike(nodes, victim, fault)
    try:
        r.check(f"{title}: its channels accept again", go_on(outside))
        waits = max(p.longest_wait(began) for p in outside), max(p.longest_wait(began) for p in bystanders)
        if fault == "pause":
            # Its requests lie in the old owner's socket when that resumes.
            served = max(max(list(p.acked.values())) for p in outside if p.channel == channels[0])
            producers.append(Producer([at[victim], at[near]], channels[0], 11))
        r.check(f"{title}: its last tenant is there", nodes.succeeds(far, "tenant", "show", org))
        agents.check_progress(f"{title}: agents at the other nodes go on without it", spared="SDK")
        time.sleep(max(0.0, began + pause - time.monotonic()))
        answered = [len(p.acked) for p in inside]
        if fault == "cut-some":
            r.check(f"{title}: its own agents go on", go_on(inside))
            r.check(f"{title}: it keeps its slots", nodes.json(near, "ring", "owner", channels[0])["owner"] == victim)
        elif fault.startswith("cut"):
            time.sleep(0.3)
            stale = [p for p, n in zip(inside, answered, strict=True) if p.streams == 1 and len(p.acked) > n]
            r.check(f"{title}: it answers nothing once another node serves", not stale)
            if pause > PATIENCE:
                poll(10, lambda: all(reader.error for reader in readers[4:]))
                codes = {reader.error and reader.error.code().name for reader in readers[4:]}
                r.check(f"{title}: its readers are told to go elsewhere", codes == {"UNAVAILABLE"}, codes)
        elif fault == "hang":
            said = nodes.nodes[victim].log(), readiness(nodes[victim])
            r.check(f"{title}: its log and /readyz say so", all("the disk hangs" in text for text in said), said[1])
    finally:
        repair()
    await_return(nodes, title, near, producers)
    r.check(f"{title}: all producers go on", go_on(producers))
    if fault == "pause":
        first = min(list(producers[-1].acked.values()), default=0)
        r.check(f"{title}: it gives no sequence of its own once another node serves", first > served, (first, served))
    for p in producers:
        p.over.set()
    for p in producers:
        p.join(60)
    r.check(
        f"{title}: streams at the other nodes never ended",
        all(p.streams == 1 for p in outside + bystanders) and not any(reader.error for reader in readers[:4]),
        ([p.streams for p in producers], [reader.error for reader in readers[:4]]),
    )
    owner = nodes.json(near, "ring", "owner", channels[0])["owner"]
    r.check(f"{title}: it owns its channels again", owner == victim)
    found = [wrong for channel in channels for wrong in wrongs(at[far], channel, producers, readers)]
    r.check(f"{title}: nothing is lost, doubled or out of order", not found, found[:5])
    for reader in readers:
        reader.close()
    agents.check_progress(f"{title}: all agents go on")
    return waits


def agents_by_round(r: Report, nodes: Cluster) -> Generator[Agents, None, None]:
    """Yields the agents of each round. Each series has the next victim, and the other family of SLIM."""
    key = nodes.json("n1", "tenant", "create", "acme")["api_key"]
    for turn, version in enumerate(itertools.cycle(FAMILIES)):
        agents = Agents(r, nodes, key, [NAMES[(turn + i) % 3] for i in range(3)], version)
        try:
            yield from itertools.repeat(agents, SERIES[nodes.a.counts])
        finally:
            agents.end()


def run(r: Report, a: argparse.Namespace, nodes: Cluster, agents: Iterator[Agents]) -> None:
    nodes.expect("three nodes have their copies", lambda: not nodes.troubles(), 90)
    is_proof = a.counts == "proof"
    faults = a.faults.split(",") if a.faults else FAULTS if is_proof else ("pause", "disk", "cut", "cut-some")
    for fault in faults:
        rounds = range(a.rounds or (100 if is_proof else 1))
        pauses = itertools.chain(DURATIONS.get(fault, ()), itertools.repeat(0))
        waits = [one_round(r, nodes, next(agents), fault, next(pauses)) for _ in rounds]
        own, others = (sorted(column) for column in zip(*waits, strict=True))
        p99 = (len(own) * 99 - 1) // 100
        median = own[len(own) // 2]
        r.number(f"{fault} x{len(own)}: wait {median:.1f} s, p99 {own[p99]:.1f} s, others {others[p99]:.1f} s")
        if is_proof:
            most = FAILOVER + PATIENCE * (fault == "hang")
            r.check(f"{fault}: channels accept again within {most} s", own[p99] <= most, own)
            r.check(f"{fault}: other channels wait less than {BYSTANDER} s", others[p99] < BYSTANDER, others)
    verified = nodes.json("n1", "channel", "verify")
    r.check("channel verify finds nothing wrong", verified and verified["ok"], verified)


def main() -> int:
    a = arguments(__doc__ or "", rounds=0, faults="")
    r = Report("failover")
    try:
        for version in FAMILIES:
            slim_python(version)
    except NotInstalled as error:
        return r.absent(str(error))
    if reason := enter_own_network():
        return r.skip(f"NOT RUN: {reason}")
    with contextlib.closing(Lan(3)) as net, Cluster(a, r, "auth=open", nodes=0, own_ca=True, lan=net) as nodes:
        for name in NAMES:
            add_target(nodes, name)
        # The first node has no seeds. On an empty disk it must hear from the others before it founds a cluster.
        nodes[NAMES[0]].configure("cluster.found_after=30s")
        with contextlib.closing(agents_by_round(r, nodes)) as agents:
            run(r, a, nodes, agents)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
