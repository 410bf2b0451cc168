#!/usr/bin/env python3
"""Replicas that differ, on three nodes in three regions with TLS. Each part is a word of --parts:

rights    a deployment, a failover and a rollback change who may call, and fail no stored call
records   the catalogue follows a deployment, a rollback, sick workers, a restart, a suspension and a deletion"""

# /// rows
# [defaults]
# cores = 1.5
# seconds = 480
# [skill-rollout]
# shows = "rights and records follow a deployment, a failover and a rollback"
# [skill-rollout-short]
# shows = "a short form of skill-rollout"
# args = "--parts rights"
# tier = "ci"
# ///

from __future__ import annotations

import asyncio
import json
import signal
import sys
import time

from harness.cluster import NODES
from harness.cluster_views import whole
from harness.deployment import Deployment, Peer, deployed, until
from harness.lazy_package import posthouse
from harness.node import Report, arguments, poll
from harness.rollouts import stop

REGIONS = ["eu", "us", "asia"]


async def start_nodes(deployment: Deployment, *nodes: str) -> None:
    await asyncio.gather(*(asyncio.to_thread(deployment.cluster[node].start) for node in nodes))
    if not await until(lambda: whole(deployment.cluster)):
        raise RuntimeError(f"nodes do not come back: {nodes}")


def show_queue(deployment: Deployment) -> dict[str, object] | None:
    """The first answer that includes the main queue. A dead region's lane is missing, so the exit status may be 5."""
    for node in NODES:
        done = deployment.cluster.run(node, "queue", "show", "acme/work", "-o", "json")
        queue = json.loads(done.stdout or "{}")
        if queue.get("node"):
            return queue
    return None


async def test_rights(report: Report, deployment: Deployment) -> None:
    keys = {tenant: deployment.create_tenant(tenant) for tenant in ("old", "new")}

    async def admitted() -> list[str]:
        tenants = []
        for tenant, key in keys.items():
            async with deployment.agent(tenant, key) as agent:
                try:
                    await agent.call("acme/work", {"id": tenant}, timeout=60)
                    tenants.append(tenant)
                except posthouse.SkytaleError as error:
                    if error.code != "forbidden":
                        raise
        return tenants

    def queue(field: str) -> object:
        return poll(60, lambda: show_queue(deployment), 0.3)[field]

    first = await deployment.serve(skills=["work"], callers=["old"])
    new = await deployment.serve(skills=["work"], callers=["new"])
    report.check("the first new replica brings its rights", await admitted() == ["new"])
    async with deployment.agent("new", keys["new"]) as agent:
        await agent.submit("acme/work", {"id": "stored"}, key="stored", delay=600)
    second = await deployment.serve(skills=["work"], callers=["old"])
    report.check("a further old replica changes nothing", await admitted() == ["new"])

    owner = deployment.owner("work")
    await asyncio.to_thread(deployment.cluster[owner].kill9)
    is_back = await until(lambda: deployment.owner("work") != owner and queue("workers") == 3)
    report.check("nor does a failover", is_back and await admitted() == ["new"])
    report.check("the new tenant's stored call still waits", queue("waiting") == 1)
    await stop(new)
    await until(lambda: queue("callers") == ["old"], 30)
    report.check("a rollback restores the old rights", await admitted() == ["old"])
    await stop(first, second)
    await deployment.serve(skills=["work"], callers=["old"])
    report.check("the stored call outlasts a restart of the old replicas", queue("waiting") == 1)
    await start_nodes(deployment, owner)


async def test_records(report: Report, deployment: Deployment) -> None:
    async def serve(description: str, region: str) -> Peer:
        url = deployment.urls[REGIONS.index(region)]
        return await deployment.serve(url=url, skills=["shown"], description=description, callers="*", lease=4)

    async def expect(claim: str, description: str | None, **regions: int) -> None:
        wanted = [(description, regions)] if description else []
        began = time.monotonic()
        while True:
            found = [(one.description, dict(one.regions)) for one in await viewer.search(pattern="shown")]
            if found == wanted or time.monotonic() > began + 30:
                break
            await asyncio.sleep(0.1)
        report.check(claim, found == wanted, f"{found} after {time.monotonic() - began:.1f} s")

    async with deployment.agent("viewer", deployment.create_tenant("globex")) as viewer:
        first = await serve("one", "eu")
        canary = await serve("two", "us")
        second = await serve("one", "asia")
        await expect("the newest record shows, with each worker's region", "two", eu=1, us=1, asia=1)
        await stop(canary)
        await expect("a rollback restores the old record", "one", eu=1, asia=1)
        second.process.send_signal(signal.SIGSTOP)
        await expect("a frozen worker is not counted", "one", eu=1)
        second.process.send_signal(signal.SIGCONT)
        await expect("it is counted when it wakes", "one", eu=1, asia=1)
        second.process.kill()
        await expect("a killed worker is not counted", "one", eu=1)
        await stop(first, await serve("three", "us"))
        await expect("the newest record stays when all replicas stop", "three")

        for node in NODES:
            await asyncio.to_thread(deployment.cluster[node].kill9)
        await start_nodes(deployment, *NODES)
        await expect("it survives a restart of all nodes, without a client at its queue", "three")
        deployment.ask("tenant", "suspend", "acme")
        await expect("a suspended tenant's skill is not found", None)
        deployment.ask("tenant", "resume", "acme")
        await expect("it returns with its tenant", "three")
        deployment.ask("queue", "delete", "acme/shown", "--yes")
        await expect("a deleted queue is not found", None)


PARTS = {"rights": test_rights, "records": test_records}


def main() -> int:
    a = arguments(__doc__, parts=",".join(PARTS))
    chosen = a.parts.split(",")
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    report = Report("skill-rollout")
    with deployed(a, regions=list(REGIONS)) as deployment:
        for part in chosen:
            asyncio.run(PARTS[part](report, deployment))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
