#!/usr/bin/env python3
"""Three regions of version 0.3.0 store tenants, channels and jobs whose names hash into pools, and lanes with a dead
letter and a running call. After a rolling upgrade all are whole, and no name depends on one region.

--nodes LIST  the nodes, each named after its region
"""

# /// rows
# [pool-migration]
# shows = "names leave the pools of 0.3.0, and survive a region"
# needs = ["release 0.3.0"]
# cores = 1
# seconds = 3600
# ///

import asyncio
import contextlib
import logging
import os
import signal
import sys

from harness.cluster import Cluster
from harness.cluster_views import line
from harness.deployment import until
from harness.history import released
from harness.node import Report, arguments
from harness.region_fleet import CHANNELS, HIGHEST, add_in_region, check_messages, publish, settle, switch
from harness.source_sdk import Agent, CallError, Retry

SKILLS = ["report-444", "report-930"]
TENANTS = ["customer-535", "customer-694"]
AT_RISK = [*HIGHEST, *TENANTS, *(f"acme/{skill}" for skill in SKILLS)]


class Handler:
    def __init__(self):
        self.started = []
        self.may_finish = asyncio.Event()

    async def run(self, call):
        self.started.append(call.input)
        if call.input == "fragile" and not self.may_finish.is_set():
            raise Retry()
        if call.input == "long":
            await self.may_finish.wait()
        return "done"


def exposed_slots(f):
    """Returns the slots into which names hash, and which do not have a replica in each region."""
    slots = f.json("eu1", "ring", "show", "--slots")[:4096]
    return [slot for slot in slots if len({name[:2] for name in [slot["owner"], *slot["followers"]]}) < 3]


def agent(f, name, key):
    return Agent(name, f"http://{f.nodes['eu1'].http}", key, data_dir=f.home / name, nearest=False)


async def store(f, key, handler):
    """Leaves a delayed job in each main queue, and a dead letter in a lane."""
    async with agent(f, "worker", key) as worker, agent(f, "caller", key) as caller:
        for skill in SKILLS:
            worker.skill(skill, attempts=1)(handler.run)
        await worker.start()
        for skill in SKILLS:
            await caller.submit(skill, "tonight", key="tonight", delay=3600)
        with contextlib.suppress(CallError):
            await caller.call(SKILLS[0], "fragile")
    lanes = f.json("eu1", "queue", "show", f"acme/{SKILLS[0]}")["lanes"]
    f.report.check("a lane of 0.3.0 has a dead letter", sum(lane["dead"] for lane in lanes) == 1, lanes)


async def migrate(f, key, handler, last):
    """Upgrades the last node while a call runs in another region's lane."""
    check = f.report.check
    async with agent(f, "worker", key) as worker, agent(f, "caller", key) as caller:
        worker.skill(SKILLS[0], attempts=1)(handler.run)
        await worker.start()
        running = asyncio.ensure_future(caller.call(SKILLS[0], "long", timeout=600))
        check("a call runs", await until(lambda: "long" in handler.started))
        await asyncio.to_thread(switch, f, last, f.a.bin)
        check("every hash slot gets a replica in each region", await until(lambda: not exposed_slots(f)))
        await asyncio.to_thread(settle, f)
        check("check has no warning", (found := line(f, "eu1", "regions")).startswith("ok"), found)
        check("a new call is answered", await caller.call(SKILLS[0], "new") == "done")
        lanes = f.json("eu1", "queue", "show", f"acme/{SKILLS[0]}")["lanes"]
        check("it has used a lane", [lane["region"] for lane in lanes if lane["completed"]] == ["eu"], lanes)
        handler.may_finish.set()
        check("the running call ends in one attempt", await running == "done" and handler.started.count("long") == 1)
        retried = await asyncio.to_thread(f.run, "eu1", "queue", "retry", f"acme/{SKILLS[0]}")
        check("the dead letter runs again", await until(lambda: handler.started.count("fragile") == 2, 60), retried)


def has_all_names(f, node):
    tenants = f.run(node, "tenant", "ls").stdout
    jobs = [f.run(node, "queue", "calls", f"acme/{skill}").stdout for skill in SKILLS]
    return all(name in tenants for name in TENANTS) and all("delayed" in found for found in jobs)


def freeze(f, key, region):
    frozen = [node for name, node in f.nodes.items() if name.startswith(region)]
    other = next(name for name in f.nodes if not name.startswith(region))

    def have_failed_over():
        slots = f.json(other, "ring", "show", "--slots", "--here")[:4096]
        return not any(slot["owner"].startswith(region) for slot in slots)

    for node in frozen:
        os.kill(node.pid, signal.SIGSTOP)
    try:
        f.expect(f"every hash slot of {region} fails over", have_failed_over)
        f.expect("the tenants and jobs are there", lambda: has_all_names(f, other))
        check_messages(f, key, CHANNELS + HIGHEST, other)
    finally:
        for node in frozen:
            os.kill(node.pid, signal.SIGCONT)
    settle(f)


async def upgrade(f, old):
    *others, last = names = f.a.nodes.split(",")
    for name in names:
        add_in_region(f, name, programs=old)
        settle(f)
    f.expect("etcd holds the metadata", lambda: not f.troubles() and "in etcd" in line(f, "eu1", "metadata"), 120)
    key, *_ = (f.json("eu1", "tenant", "create", name)["api_key"] for name in ["acme", *TENANTS])
    publish(f, key, CHANNELS + HIGHEST)
    handler = Handler()
    await store(f, key, handler)
    for name, programs in [("eu1", f.a.bin), ("eu1", old), *((name, f.a.bin) for name in others)]:
        switch(f, name, programs)
    f.report.check("the pools stay while one node is old", len(exposed_slots(f)) == 12)
    found = line(f, "eu1", "regions")
    f.report.check("check lists the names at risk", all(name in found for name in AT_RISK), found)
    await migrate(f, key, handler, last)
    for region in ("eu", "us", "ap"):
        freeze(f, key, region)


def main():
    logging.disable(logging.ERROR)
    a, report = arguments(__doc__, nodes="eu1,us1,ap1"), Report("pool-migration")
    with Cluster(a, report, "loops=1", nodes=0, own_ca=True) as f:
        asyncio.run(upgrade(f, str(released("0.3.0").programs)))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
