#!/usr/bin/env python3
"""Jobs that have left a node's memory behave like all others: order, groups, fair shares, delays, deadlines, keys,
cancelling, status, dead letters, retries and listings. The largest set has --jobs jobs. The --parts:

restart   one node is killed twice
failover  the queue's owner, one of three nodes with TLS, is killed twice
versions  version 0.3.0 stores the jobs; an upgrade, a rollback and an upgrade follow, each with changes"""

# /// rows
# [queue-paging]
# shows = "jobs on the disk keep their order and options, over kills and failovers"
# cores = 1.5
# seconds = 900
# [queue-paging-short]
# shows = "a short form of queue-paging"
# args = "--parts restart --jobs 2000"
# tier = "ci"
# cores = 1.5
# seconds = 600
# [paging-versions]
# shows = "jobs of 0.3.0: upgrade, rollback, upgrade"
# args = "--parts versions"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 3600
# ///

import argparse
import asyncio
import bisect
import collections
import contextlib
import dataclasses
import functools
import logging
import pathlib
import sys
import time
from collections.abc import Callable
from typing import Any

from harness.history import released
from harness.load_meter import LoadReport
from harness.node import arguments, poll
from harness.program import in_parallel
from harness.relay import Relay
from harness.source_sdk import Call, CallError, Retry

SKILL = "work"
QUEUE = f"acme/{SKILL}"
LIMIT_MIB = 128
SLOTS = 16
GROUPS = 7


@dataclasses.dataclass
class Job:
    """A job's request and result are its key. `state` is what the queue should say."""

    key: str
    kind: str
    caller: str
    state: str
    group: str | None
    due: float


class Trial:
    def __init__(self, report: LoadReport, relay: Relay, size: int, keeps_failed_requests: bool = True) -> None:
        self.report = report
        self.relay = relay
        self.size = size
        self.keeps_failed_requests = keeps_failed_requests
        self.tenant = relay.create_tenant("acme")
        self.callers = {name: self.tenant.agent(name, node) for node, name in enumerate(("shop", "desk", "chat"))}
        self.jobs: dict[str, Job] = {}
        self.started: list[Job] = []
        self.problems: list[str] = []
        self.busy_groups: set[str | None] = set()
        self.is_broken = True

    def having(self, state: str) -> list[Job]:
        return [job for job in self.jobs.values() if job.state == state]

    def handle(self, job: Job) -> Any:
        return self.callers[job.caller].handle(SKILL, job.key)

    async def submit(self, kind: str, caller: str, count: int, state: str = "waiting", **options: Any) -> None:
        async def submit_one(number: int) -> None:
            key = f"{kind}-{len(self.jobs)}"
            group = f"group{number % GROUPS}" if kind == "grouped" else None
            self.jobs[key] = Job(key, kind, caller, state, group, time.monotonic() + options.get("delay", 0))
            await self.callers[caller].submit(SKILL, key, key=key, group=group, **options)

        await in_parallel(128, submit_one, range(count))

    async def answer(self, call: Call[str]) -> str:
        job = self.jobs[call.input]
        self.started.append(job)
        if job.state != "waiting":
            self.problems.append(f"{job.key} runs in the state {job.state}")
        if time.monotonic() < job.due - 0.2:
            self.problems.append(f"{job.key} runs before the end of its delay")
        if job.kind == "dead" and self.is_broken:
            job.state = "dead_letter"
            raise Retry
        if job.group:
            if job.group in self.busy_groups:
                self.problems.append(f"{job.key} runs beside another job of its group")
            self.busy_groups.add(job.group)
            await asyncio.sleep(0.001)
            self.busy_groups.discard(job.group)
        job.state = "succeeded"
        return job.key

    async def work(self, count: int, attempts: int = 5) -> list[Job]:
        """Runs a worker until at least so many jobs have started, and returns those."""
        first = len(self.started)
        async with self.tenant.agent("worker") as worker:
            worker.skill(SKILL, concurrency=SLOTS, attempts=attempts)(self.answer)
            await worker.start()
            if not await asyncio.to_thread(poll, 120, lambda: len(self.started) >= first + count, 0.01):
                left = collections.Counter(job.kind for job in self.having("waiting"))
                raise TimeoutError(f"jobs do not start: {left}")
        return self.started[first:]

    async def fill(self) -> None:
        few = self.size // 4
        await self.work(0, attempts=1)
        await self.submit("done", "shop", few)
        await self.submit("dead", "desk", few)
        await self.work(2 * few, attempts=1)
        await self.work(0)
        await self.submit("plain", "shop", self.size)
        await self.submit("expiring", "shop", few, "failed", timeout=4)
        await self.submit("soon", "shop", few, delay=4)
        await self.submit("distant", "shop", few, "delayed", delay=7200)
        await self.submit("grouped", "chat", 2 * few)
        await self.submit("latecomer", "desk", 2 * few)

    async def wrong_states(self, jobs: list[Job]) -> list[tuple[str, str, str]]:
        wrong = []

        async def compare(job: Job) -> None:
            state = (await self.handle(job).status(wait=120)).state
            while state != job.state and job.kind in ("soon", "expiring") and time.monotonic() < job.due + 30:
                await asyncio.sleep(0.2)
                state = (await self.handle(job).status(wait=120)).state
            if state != job.state:
                wrong.append((job.key, state, job.state))
            elif state == "succeeded" and (result := await self.handle(job).result(wait=60)) != job.key:
                wrong.append((job.key, result, job.key))

        await in_parallel(64, compare, jobs)
        return wrong

    async def inspect(self, when: str) -> None:
        # A question can bring its job back into memory, so most jobs are left alone.
        sample = list(self.jobs.values())[::23] + self.having("cancelled")
        self.report.same(f"{when}: jobs have their states and results", await self.wrong_states(sample), [])
        unknown = await self.callers["shop"].handle(SKILL, "never submitted").status()
        self.report.same(f"{when}: another key is unknown", unknown.state, "unknown")
        wanted = (len(self.having("waiting") + self.having("delayed")), len(self.having("dead_letter")))

        def counts() -> tuple[int, int]:
            shown = self.relay.ask("queue", "show", QUEUE)
            return shown["waiting"], shown["dead"]

        poll(20, lambda: counts() == wanted, 0.3)
        self.report.same(f"{when}: the queue counts its open jobs and dead letters", counts(), wanted)

    async def change(self, when: str) -> None:
        """Repeats keys, cancels jobs, adds some and runs some."""
        codes = set()
        for job in (self.having("waiting") + self.having("succeeded") + self.having("delayed"))[5::301]:
            submit = functools.partial(self.callers[job.caller].submit, SKILL, "another request", key=job.key)
            await submit()
            try:
                await submit(strict_key=True)
                codes.add("accepted")
            except CallError as error:
                codes.add(error.code)
        self.report.same(f"{when}: a strict key refuses another request", codes, {"key_reused"})
        doomed = (self.having("waiting") + self.having("delayed"))[3::97]
        answers = await asyncio.gather(*(self.handle(job).cancel() for job in doomed))
        self.report.same(f"{when}: jobs are cancelled", set(answers), {True})
        for job in doomed:
            job.state = "cancelled"
        await self.submit("plain", "shop", self.size // 10)
        await self.submit("grouped", "chat", self.size // 10)
        await self.submit("latecomer", "desk", self.size // 10)
        count = self.size // 4
        shares = collections.Counter(job.caller for job in (await self.work(count))[:count])
        # After a restart, a group first waits for its former worker.
        is_fair = min(shares["shop"], shares["desk"]) >= count // 4
        self.report.check(f"{when}: the callers take turns", is_fair, dict(shares))

    def check_listings(self) -> None:
        for state in ("waiting", "delayed", "dead_letter"):
            calls = self.relay.ask(
                "queue", "calls", QUEUE, "--outcome", state.removesuffix("_letter"), "--limit", "1000"
            )
            count = min(1000, len(self.having(state)))
            self.report.same(f"{count} jobs are listed as {state}", len({call["id"] for call in calls}), count)
            times = [call["submitted"] for call in calls]
            self.report.check("the newest comes first", times == sorted(times, reverse=True))
        if self.keeps_failed_requests:
            counted = self.relay.ask("queue", "purge", QUEUE, "--dry-run", "--state", "expired")["calls"]
            self.report.same("a dry run counts the expired jobs", counted, len(self.having("failed")))

    def check_order(self) -> None:
        places = {key: place for place, key in enumerate(self.jobs)}
        lines: dict[str, list[int]] = collections.defaultdict(list)
        overtaken = []
        for job in self.started:
            if job.kind in ("plain", "latecomer", "grouped"):
                line = lines[job.group or job.caller]
                later = len(line) - bisect.bisect(line, places[job.key])
                # Only a group's order is exact. Other jobs that are leased at about the same time can pass each other.
                if later > (0 if job.group else 4 * SLOTS):
                    overtaken.append((job.key, later))
                bisect.insort(line, places[job.key])
        self.report.same("the jobs of a caller, and of a group, have started in their order", overtaken, [])

    async def finish(self) -> None:
        self.check_listings()
        self.is_broken = False
        dead = self.having("dead_letter")
        self.report.same("all dead letters are retried", self.relay.ask("queue", "retry", QUEUE)["calls"], len(dead))
        for job in dead:
            job.state = "waiting"
        await self.work(len(self.having("waiting")))
        self.report.same("each job has run once, when it was due", self.problems, [])
        self.check_order()
        delayed = self.having("delayed")
        purged = self.relay.ask("queue", "purge", QUEUE, "--waiting", "--yes")["calls"]
        self.report.same("a purge cancels the delayed jobs", purged, len(delayed))
        for job in delayed:
            job.state = "cancelled"
        self.report.same("every job has its outcome", await self.wrong_states(list(self.jobs.values())), [])

    async def run(self, events: dict[str, Callable[[], None]]) -> None:
        async with contextlib.AsyncExitStack() as stack:
            for caller in self.callers.values():
                await stack.enter_async_context(caller)
            await self.fill()
            await self.change("at first")
            for name, event in events.items():
                event()
                await self.inspect(name)
                await self.change(name)
            await self.finish()


def restart_as(relay: Relay, programs: str) -> Callable[[], None]:
    def event() -> None:
        node = relay.nodes["n1"]
        node.kill9()
        node.programs = pathlib.Path(programs).resolve()
        node.limit_mib = LIMIT_MIB if node.programs == relay.programs else 0
        node.start()

    return event


def restart(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    relay = Relay(stack, a.bin, limit_mib=LIMIT_MIB, keep=a.keep)
    events = dict.fromkeys(("restart", "second restart"), restart_as(relay, a.bin))
    asyncio.run(Trial(report, relay, a.jobs).run(events))


def failover(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    relay = Relay(stack, a.bin, 3, tls=True, keep=a.keep)

    def kill_owner() -> None:
        for node in relay.nodes.values():
            if not node.running():
                node.start()
        relay.wait_for_replicas()
        relay.owner(QUEUE).kill9()

    asyncio.run(Trial(report, relay, a.jobs).run(dict.fromkeys(("failover", "second failover"), kill_owner)))


def versions(report: LoadReport, a: argparse.Namespace, stack: contextlib.ExitStack) -> None:
    old = str(released("0.3.0").programs)
    relay = Relay(stack, a.bin, old=old, keep=a.keep)
    steps = {"upgrade": a.bin, "rollback": old, "second upgrade": a.bin}
    # A purge selects only jobs that still have their requests, and 0.3.0 drops the request of a job that fails.
    trial = Trial(report, relay, a.jobs, keeps_failed_requests=False)
    asyncio.run(trial.run({name: restart_as(relay, one) for name, one in steps.items()}))


def main() -> int:
    a = arguments(__doc__, parts="restart,failover", jobs=6_000)
    if a.jobs < 1_000:
        sys.exit("--jobs must be at least 1000")
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    return LoadReport("queue-paging").run_parts(a, {part.__name__: part for part in (restart, failover, versions)})


if __name__ == "__main__":
    sys.exit(main())
