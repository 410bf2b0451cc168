#!/usr/bin/env python3
"""One node holds very many unused skills, which are found and called, also after kill -9. The --parts:

abandoned  --abandoned skills whose workers have left; the SDK serves the samples, and harness/bulk_skills.py the rest
served     --served skills whose workers are idle

The skills belong to --tenants tenants. With --timed 1, as in `ops/dev/bench skills`, the script also measures the
resting node, and a time beyond its bound is a failure. --share 0.25 leaves the restarted node a quarter of a core.

At rest, the node may use 1 % of a core with 100,000 abandoned skills, and 2 % with 10,000 served ones, in one of the
first six windows of 10 s."""

# /// rows
# [skill-crowd]
# shows = "abandoned and idle skills are found and called, also after kill -9"
# cores = 1.5
# seconds = 1800
# [skill-crowd-short]
# shows = "a short form of skill-crowd"
# args = "--parts abandoned --abandoned 2000"
# tier = "ci"
# cores = 1.5
# seconds = 600
# [starved-crowd]
# shows = "a slow node relists its skills"
# args = "--parts served --share 0.25"
# alone = true
# seconds = 600
# ///

import argparse
import asyncio
import contextlib
import logging
import sys
import time
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from harness.bulk_skills import abandon_skills
from harness.load_meter import LoadReport
from harness.node import arguments
from harness.program import Program
from harness.relay import Relay, Tenant
from harness.skill_crowds import SKILLS_OF_AGENT, serve
from harness.slow_processor import SlowProcessor
from harness.usage import watch

if TYPE_CHECKING:
    pass

SAMPLES = 10
WINDOW_SECONDS = 10
WINDOWS = 6


def tenant_of(tenants: list[Tenant], number: int) -> Tenant:
    return tenants[number % len(tenants)]


async def workers(plans: list[tuple[Tenant, list[int]]]) -> AsyncIterator[None]:
    """The first step serves each tenant's skills, and the second closes the workers."""
    started = [
        await serve(tenant, numbers[first : first + SKILLS_OF_AGENT])
        for tenant, numbers in plans
        for first in range(0, len(numbers), SKILLS_OF_AGENT)
    ]
    yield
    await asyncio.gather(*(worker.close() for worker in started))
    yield


async def is_usable(tenant: Tenant, number: int, is_served: bool) -> bool:
    """Finds a skill by a word of its description, and runs a job. An abandoned skill gets a worker afterwards."""
    async with tenant.agent("caller") as caller, contextlib.AsyncExitStack() as stack:
        deadline = time.monotonic() + 120
        # While a node loads its queues, a search may find only skills with similar words.
        while not (page := await caller.search(f"topic{number}")) or page[0].name != f"{tenant.name}/s{number}":
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(0.5)
        job = await caller.submit(page[0].name, number)
        if not is_served:
            stack.push_async_callback((await serve(tenant, [number])).close)
        return bool(await job.result(wait=120) == number)


class Crowd:
    def __init__(self, report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack, is_served: bool) -> None:
        self.report = report
        self.is_served = is_served
        self.count: int = a.served if is_served else a.abandoned
        self.name = f"{self.count:,} {'served' if is_served else 'abandoned'} skills"
        # One key opens all attachments of a tenant.
        relay = Relay(stack, a.bin, settings=["loops=1", "rate.streams=1000"], limit_mib=a.limit_mib, keep=a.keep)
        self.node = relay.nodes["n1"]
        self.tenants = [relay.create_tenant(f"team{number}") for number in range(a.tenants)]
        self.stack = stack
        self.share: float = a.share

    def samples(self, offset: int) -> range:
        return range(self.count - 1 - offset, -1, -max(2, self.count // SAMPLES))

    def by_tenant(self, numbers: set[int]) -> list[tuple[Tenant, list[int]]]:
        return [(one, sorted(n for n in numbers if tenant_of(self.tenants, n) is one)) for one in self.tenants]

    def create(self) -> None:
        numbers = set(range(self.count))
        if self.is_served:
            self.stack.enter_context(Program(workers, self.by_tenant(numbers))).step()
            return
        samples = {*self.samples(0), *self.samples(1)}
        # Some samples are the oldest skills, and the others the newest.
        early = {number for number in samples if number < self.count // 2}
        self.serve_once(early)
        for tenant, own in self.by_tenant(numbers - samples):
            abandon_skills(self.node, tenant, own)
        self.serve_once(samples - early)

    def serve_once(self, numbers: set[int]) -> None:
        with Program(workers, self.by_tenant(numbers)) as program:
            program.step()
            program.step()

    async def unusable(self, offset: int) -> list[int]:
        numbers = self.samples(offset)
        results = await asyncio.gather(*(is_usable(tenant_of(self.tenants, n), n, self.is_served) for n in numbers))
        return [number for number, is_right in zip(numbers, results, strict=True) if not is_right]

    def rest(self, when: str) -> None:
        """Reports the first window in which the node rests, or else the last one."""
        if self.report.is_timed:
            most = 2 if self.is_served else 1
            for window in range(WINDOWS):
                percent = watch(WINDOW_SECONDS, self.node)[0].percent
                if percent <= most:
                    break
                self.report.note(f"{percent:.1f} % of a core after {window * WINDOW_SECONDS} s")
            self.report.time(f"{self.name} {when}", percent, most, "% of a core")
        self.report.memory(f"{self.name} {when}", self.node)

    def run(self) -> None:
        self.report.memory("empty", self.node)
        before = self.node.usage()
        self.create()
        used = self.node.usage() - before
        self.report.note(f"{self.name} start in {used.seconds:.1f} s, with {used.cpu:.1f} s of the node's CPU")
        self.rest("at rest")
        self.report.same(f"samples of {self.name} are found and called", asyncio.run(self.unusable(0)), [])
        self.node.kill9()
        began = time.monotonic()
        self.node.start()
        if self.share:
            assert self.node.process
            self.stack.callback(SlowProcessor(self.node.process.pid, self.share).close)
        self.report.same("other samples are found and called after kill -9", asyncio.run(self.unusable(1)), [])
        self.report.note(f"that takes {time.monotonic() - began:.1f} s, and {self.node.usage().cpu:.1f} s of CPU")
        self.rest("after the restart")


def abandoned(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    Crowd(report, a, stack, is_served=False).run()


def served(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    Crowd(report, a, stack, is_served=True).run()


def main() -> int:
    a = arguments(
        __doc__, parts="abandoned,served", abandoned=100_000, served=10_000, tenants=1, limit_mib=0, timed=0, share=0.0
    )
    if min(a.abandoned, a.served) < 2 or a.tenants < 1:
        sys.exit("--abandoned and --served must be at least 2, and --tenants positive")
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    return LoadReport("skill-crowd", bool(a.timed)).run_parts(a, {"abandoned": abandoned, "served": served})


if __name__ == "__main__":
    sys.exit(main())
