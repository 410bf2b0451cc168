#!/usr/bin/env python3
"""The catalogue at three nodes: large schemas, no idle traffic, restarts, a failover, and a node of version 0.2.0."""

# /// rows
# [catalogue-nodes]
# shows = "the catalogue through restarts, a failover and a rollback"
# area = "upgrades"
# needs = ["release 0.2.0"]
# cores = 1
# seconds = 3600
# ///

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
import urllib.request

from harness.cluster import NODES
from harness.cluster_views import whole
from harness.deployment import Deployment, deployed, until
from harness.etcd import etcd_of
from harness.history import released
from harness.lazy_package import posthouse
from harness.node import Report, arguments

TENANT = "shop"
SKILLS = [f"skill{number}" for number in range(12)]
LARGE_SCHEMA = {"type": "object", "description": "long " * 10_000}


class Nodes:
    """Asks each node for its own copy of the catalogue."""

    def __init__(self, report: Report, deployment: Deployment) -> None:
        self.report = report
        self.deployment = deployment
        self.cluster = deployment.cluster
        self.key = deployment.create_tenant(TENANT)

    def get(self, node: str, path: str) -> dict:
        url = f"http://{self.cluster[node].http}{path}"
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {self.key}"})
        try:
            with urllib.request.urlopen(request, timeout=10) as answer:
                return json.load(answer)
        except OSError as error:
            return {"error": str(error)}

    def metric(self, name: str, nodes: list[str]) -> float:
        lines = []
        for node in nodes:
            lines += self.cluster[node].metrics().splitlines()
        values = [float(line.split()[1]) for line in lines if line.startswith(f"posthouse_catalogue_{name} ")]
        if len(values) != len(nodes):
            raise RuntimeError(f"a node lacks the metric {name}")
        return sum(values)

    def owner(self, skill: str) -> str:
        return self.deployment.ask("ring", "owner", f"{TENANT}//{skill}")["owner"]

    def listed(self, node: str) -> list[str]:
        return sorted(row["skill"] for row in self.get(node, "/v1/skills").get("skills", []))

    def has_schema(self, node: str, skill: str) -> bool:
        return self.get(node, f"/v1/skills/{TENANT}/{skill}").get("input_schema") == LARGE_SCHEMA

    async def check_listed(self, what: str, skills: list[str], nodes: list[str]) -> None:
        began = time.monotonic()
        is_equal = await until(lambda: all(self.listed(node) == sorted(skills) for node in nodes), 60)
        self.report.check(what, is_equal, f"{time.monotonic() - began:.1f} s" if is_equal else self.listed(nodes[0]))

    async def check_idle(self, what: str, nodes: list[str]) -> None:
        first_seen: dict[float, float] = {}

        def is_silent() -> bool:
            since = first_seen.setdefault(self.metric("gossip_bytes_total", nodes), time.monotonic())
            return time.monotonic() - since > 3 and self.metric("pending_nodes", nodes) == 0

        self.report.check(what, await until(is_silent, 60))

    async def start(self, node: str, programs: str = "") -> None:
        self.cluster[node].restart(programs=programs)
        if not await until(lambda: whole(self.cluster)):
            raise RuntimeError(f"{node} does not rejoin: {self.cluster[node].log()[-1000:]}")


async def answer(call: posthouse.Call) -> None:
    """Does nothing."""


async def run(nodes: Nodes, old: str) -> None:
    report = nodes.report
    agent = nodes.deployment.agent("worker", nodes.key)
    for skill in SKILLS:
        agent.skill(skill, input_schema=LARGE_SCHEMA)(answer)
    async with agent:
        await agent.start()
        await nodes.check_listed("every node lists all skills", SKILLS, NODES)
        await nodes.check_idle("with workers attached, an idle catalogue sends nothing", NODES)
    report.check("every node has a large schema", all(nodes.has_schema(node, SKILLS[0]) for node in NODES * 2))
    fetches = nodes.metric("schema_fetches_total", NODES)
    report.check("two nodes have fetched it, once each", fetches == 2, fetches)

    victim = nodes.owner(SKILLS[1])
    others = [node for node in NODES if node != victim]
    nodes.cluster[victim].kill9()
    has_schema = await until(lambda: all(nodes.has_schema(node, SKILLS[1]) for node in others), 60)
    report.check("after a failover without workers, the new owner serves the schema", has_schema)
    await nodes.check_listed("no skill is lost with its node", SKILLS, others)
    await nodes.start(victim)
    await nodes.check_listed("a restarted node catches up", SKILLS, NODES)

    nodes.cluster[victim].stop()
    os.environ["POSTHOUSE_CLUSTER_ETCD_PROGRAM"] = etcd_of(nodes.deployment.version.programs)
    await nodes.start(victim, old)
    report.check("a node of 0.2.0 gets a queue", await until(lambda: nodes.owner(SKILLS[1]) == victim))
    await nodes.check_idle("beside that node, an idle catalogue sends nothing", others)
    at_new_nodes = [skill for skill in SKILLS if nodes.owner(skill) != victim]
    await nodes.check_listed("its skills are not listed", at_new_nodes, others)

    for node in NODES:
        nodes.cluster[node].kill9()
    nodes.cluster[victim].programs = nodes.deployment.version.programs
    await asyncio.gather(*(asyncio.to_thread(nodes.cluster[node].start) for node in NODES))
    await nodes.check_listed("after a restart of all nodes, the logs give the catalogue again", SKILLS, NODES)
    nodes.cluster.run("n1", "tenant", "delete", TENANT, "--yes")
    report.check("a deleted tenant leaves no item", await until(lambda: nodes.metric("skills", NODES) == 0, 60))


def main() -> int:
    a = arguments(__doc__)
    report = Report("catalogue-nodes")
    old = str(released("0.2.0").programs)
    with deployed(a, own_ca=True) as deployment:
        asyncio.run(run(Nodes(report, deployment), str(old)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
