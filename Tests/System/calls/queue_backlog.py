#!/usr/bin/env python3
"""A node holds --jobs waiting jobs within --limit-mib of memory, and serves another tenant meanwhile. The --parts:

work      after kill -9 the backlog is worked off; the queue then stores half as many results again, and is deleted
purge     after kill -9 the backlog is purged, and its memory and disk space come back
both      work and purge, each on a copy of one backlog
failover  the queue's owner, one of three nodes, is killed
upgrade   version 0.3.0 stores the backlog, which goes through an upgrade, a rollback and an upgrade

With --timed 1, as in `ops/dev/bench backlog`, a time beyond its bound is a failure.

One call of the other tenant may take 50 ms of the node's CPU time, and the queue must answer within 2 s of its
failover. Peak memory is counted without mapped files. The node has one loop. It reads its limit from a control
group's file in a private mount, or without root from `memory.limit`, and the kernel does not enforce it.

At the full count, a node stores two million jobs within 512 MiB, and a queue three million results."""

# /// rows
# [defaults]
# cores = 1.5
# [queue-backlog]
# shows = "a backlog within a memory limit: restart, work, purge, failover"
# args = "--jobs 200000 --limit-mib 128"
# seconds = 900
# [queue-backlog-full]
# shows = "two million jobs within 512 MiB"
# tier = "proof"
# seconds = 3600
# [queue-backlog-short]
# shows = "a short form of queue-backlog"
# args = "--parts purge --jobs 60000 --limit-mib 128"
# tier = "ci"
# seconds = 600
# [backlog-versions]
# shows = "a backlog of 0.3.0 opens within 128 MiB, and survives a rollback"
# args = "--parts upgrade --jobs 200000 --limit-mib 128"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 3600
# ///

import argparse
import asyncio
import contextlib
import logging
import os
import pathlib
import shutil
import sys
import time

from harness.bulk_jobs import PAYLOAD_BYTES, BulkJobs
from harness.history import released
from harness.load_meter import LoadReport, echo
from harness.node import arguments, poll
from harness.relay import Relay

SKILL = "work"
QUEUE = f"acme/{SKILL}"
# The real jobs among those of one call of `submit`.
SAMPLES = 10
FAILOVER_SECONDS = 2
# The store's files that do not shrink with its content, such as write-ahead logs.
SPARE_DISK_MIB = 160
# A cancelled job loses its request. Its row stays for the skill's `keep` time, in an entry and in a page.
CANCELLED_BYTES = 512


def request_of(key: str) -> bytes:
    return key.encode().ljust(PAYLOAD_BYTES)


class Backlog:
    """Bulk jobs in one queue, with jobs of the SDK among them. With one loop, all tenants share a thread."""

    def __init__(
        self, report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack, nodes: int = 1, old: str = ""
    ) -> None:
        self.report = report
        limit = 0 if old else a.limit_mib
        self.relay = Relay(stack, a.bin, nodes, settings=["loops=1"], limit_mib=limit, old=old, keep=a.keep)
        self.tenant = self.relay.create_tenant("acme")
        self.other = self.relay.create_tenant("globex")
        self.node = self.relay.owner(QUEUE)
        self.bulk = BulkJobs(self.tenant, SKILL)
        self.samples: list[str] = []
        asyncio.run(self._create_skill())
        report.memory("empty", self.node)

    async def _create_skill(self) -> None:
        async with self.tenant.agent("worker") as worker:
            worker.skill(SKILL)(echo)
            await worker.start()

    @property
    def total(self) -> int:
        return self.bulk.submitted + len(self.samples)

    @property
    def waiting(self) -> int:
        return self.total - self.bulk.answered

    def phase(self, name: str, count: int) -> contextlib.AbstractContextManager[None]:
        return self.report.phase(name, self.node, self.other, count)

    async def submit(self, count: int) -> None:
        async with self.tenant.agent("caller") as caller:
            for _ in range(SAMPLES):
                await asyncio.to_thread(self.bulk.submit, self.node, count // SAMPLES - 1)
                key = f"sample{len(self.samples)}"
                await caller.submit(SKILL, request_of(key), key=key, timeout=86_400)
                self.samples.append(key)

    async def states(self, keys: list[str]) -> set[str]:
        async with self.tenant.agent("caller") as caller:
            return {(await caller.handle(SKILL, key).status(wait=300)).state for key in keys}

    async def check_results(self) -> None:
        async with self.tenant.agent("caller") as caller:
            results = [await caller.handle(SKILL, key).result(wait=60) for key in self.samples]
        self.report.same("the SDK's jobs have their results", results, list(map(request_of, self.samples)))
        self.report.same("random other jobs have theirs", self.bulk.wrong_results(self.node, 200), [])

    def check_counts(self, when: str, waiting: int, finished: int) -> None:
        shown = self.relay.ask("queue", "show", QUEUE)
        what = f"{when}: {waiting:,} jobs wait, and {finished:,} have finished"
        self.report.same(what, (shown["waiting"], shown["finished"]), (waiting, finished))

    def restart(self, name: str) -> None:
        self.node.kill9()
        began = time.monotonic()
        self.node.start()
        asyncio.run(self.states(self.samples[-1:]))
        seconds = time.monotonic() - began
        self.report.note(f"{name}: the queue answers after {seconds:.1f} s, and {self.node.usage().cpu:.1f} s of CPU")
        self.report.memory(name, self.node)

    def fill(self, count: int) -> None:
        with self.phase("submit", count):
            asyncio.run(self.submit(count))

    def work_off(self) -> None:
        self.restart("start with the backlog")
        self.check_counts("after kill -9", self.total, 0)
        with self.phase("work off", self.total):
            self.report.same("the newest jobs are listed", len(self.relay.ask("queue", "calls", QUEUE)), 20)
            self.bulk.work(self.node, self.waiting)
        with self.phase("submit and work off", self.total // 2):
            asyncio.run(self.submit(self.total // 2))
            self.bulk.work(self.node, self.waiting)
        self.restart("start with the results")
        self.check_counts("after kill -9", 0, self.total)
        asyncio.run(self.check_results())
        with self.phase("delete", self.total):
            self.relay.ask("queue", "delete", QUEUE, "--yes")
            self.check_space("deleted", SPARE_DISK_MIB)

    def purge(self, count: int) -> None:
        self.restart("start before the purge")
        with self.phase("purge", count):
            purged = self.relay.ask("queue", "purge", QUEUE, "--waiting", "--yes")["calls"]
        self.report.same("the purge counts every job", purged, count)
        self.report.same(
            "the SDK's jobs are cancelled", asyncio.run(self.states(self.samples[:SAMPLES])), {"cancelled"}
        )
        with self.phase("after the purge", count):
            self.check_space("purged", SPARE_DISK_MIB + (count * CANCELLED_BYTES >> 20))

    def check_space(self, how: str, most_disk_mib: int) -> None:
        is_back = poll(180, lambda: self.node.disk_mib() <= most_disk_mib, 1)
        self.report.check(f"{how} jobs leave at most {most_disk_mib} MiB on the disk", is_back, self.node.disk_mib())
        is_back = poll(60, lambda: self.node.usage().own_mib <= self.node.limit_mib // 2, 1)
        self.report.check(f"{how} jobs leave half of the memory free", is_back, self.node.usage().own_mib)

    async def fail_over(self) -> None:
        former = self.node
        survivor = next(index for index, node in enumerate(self.relay.nodes.values()) if node is not former)

        def wait_for_new_owner() -> float:
            """Returns the last moment at which the slot is known to have had its former owner."""
            last = killed
            while (asked := time.monotonic()) < killed + 120 and self.relay.owner(QUEUE) is former:
                last = asked
                time.sleep(0.05)
            return last

        async with self.tenant.agent("caller", survivor) as caller:
            job = caller.handle(SKILL, self.samples[-1])
            await job.status()
            killed = time.monotonic()
            former.kill9()
            moved = asyncio.create_task(asyncio.to_thread(wait_for_new_owner))
            self.report.same("the new owner has the last job", (await job.status(wait=300)).state, "waiting")
            answered = time.monotonic()
        self.report.note(f"from kill -9 to the queue's answer: {answered - killed:.2f} s")
        self.report.time(
            "from the slot's failover to the queue's answer", answered - await moved, FAILOVER_SECONDS, "s"
        )
        self.node = self.relay.owner(QUEUE)


def work(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    backlog = Backlog(report, a, stack)
    backlog.fill(a.jobs)
    backlog.work_off()


def purge(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    backlog = Backlog(report, a, stack)
    backlog.fill(a.jobs)
    backlog.purge(backlog.total)


def copy_file(source: str, target: str) -> None:
    """The store never changes a table, so a link will do."""
    if source.endswith(".sst"):
        os.link(source, target)
    else:
        shutil.copy2(source, target)


def both(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    backlog = Backlog(report, a, stack)
    backlog.fill(a.jobs)
    count = backlog.total
    backlog.node.kill9()
    copy = shutil.copytree(backlog.node.data, f"{backlog.node.home}/copy", copy_function=copy_file)
    with report.part("work"):
        backlog.work_off()
    backlog.node.data = copy
    backlog.purge(count)


def failover(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    backlog = Backlog(report, a, stack, nodes=3)
    asyncio.run(backlog.submit(a.jobs))
    backlog.relay.wait_for_replicas()
    report.memory("the owner", backlog.node)
    asyncio.run(backlog.fail_over())
    backlog.check_counts("after the failover", backlog.total, 0)
    backlog.bulk.work(backlog.node, min(backlog.waiting, 10_000))
    for node in backlog.relay.running():
        report.memory("the new owner" if node is backlog.node else "its follower", node)


def upgrade(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    old = str(released("0.3.0").programs)
    backlog = Backlog(report, a, stack, old=old)
    asyncio.run(backlog.submit(a.jobs))
    report.memory("version 0.3.0", backlog.node)
    for name, programs in (("upgrade", a.bin), ("rollback", old), ("second upgrade", a.bin)):
        backlog.bulk.work(backlog.node, a.jobs // 10)
        asyncio.run(backlog.submit(a.jobs // 10))
        backlog.node.programs = pathlib.Path(programs).resolve()
        backlog.node.limit_mib = 0 if programs == old else a.limit_mib
        backlog.restart(name)
        backlog.check_counts(name, backlog.waiting, backlog.bulk.answered)
    backlog.bulk.work(backlog.node, backlog.waiting)
    asyncio.run(backlog.check_results())
    report.memory("worked off", backlog.node)


def main() -> int:
    a = arguments(__doc__, parts="both,failover", jobs=2_000_000, limit_mib=512, timed=0)
    if a.jobs < 1_000 or a.limit_mib < 1:
        sys.exit("--jobs must be at least 1000, and --limit-mib positive")
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    parts = {part.__name__: part for part in (work, purge, both, failover, upgrade)}
    return LoadReport("queue-backlog", bool(a.timed)).run_parts(a, parts)


if __name__ == "__main__":
    sys.exit(main())
