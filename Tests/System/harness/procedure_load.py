"""The agents that work during a procedure. The process reads commands and answers them, as lines of JSON.

Each round makes a call, a job that runs at once, and a job that waits in its queue until the next audit."""

import asyncio
import itertools
import json
import logging
import sys
import time

from harness.source_sdk import Agent, Call

ROUND_SECONDS = 0.4
ROUNDS_AT_ONCE = 20
# A call must outlast the restart of all nodes on a busy machine.
TIMEOUT_SECONDS = 180


async def echo(call: Call) -> object:
    return call.input


def worker(*skills: str) -> Agent:
    agent = Agent()
    for skill in skills:
        agent.skill(skill, concurrency=8)(echo)
    return agent


class Load:
    def __init__(self, caller: Agent) -> None:
        self.caller = caller
        self.rounds: set[asyncio.Task] = set()
        self.running = asyncio.Lock()
        self.jobs: list[tuple[str, int]] = []
        self.audited = 0
        self.calls = 0
        self.slowest = 0.0
        self.failures: list[str] = []
        self.numbers = itertools.count()

    async def run(self) -> None:
        while True:
            async with self.running:
                if len(self.rounds) < ROUNDS_AT_ONCE:
                    task = asyncio.create_task(self.round())
                    self.rounds.add(task)
                    task.add_done_callback(self.rounds.discard)
            await asyncio.sleep(ROUND_SECONDS)

    async def round(self) -> None:
        number = next(self.numbers)
        began = time.monotonic()
        try:
            assert await self.caller.call("summarise", number, timeout=TIMEOUT_SECONDS) == number
            self.calls += 1
            self.slowest = max(self.slowest, time.monotonic() - began)
            for skill in ("summarise", f"backlog-{number % 3}"):
                await self.caller.submit(skill, number, key=f"job-{number}", wait=TIMEOUT_SECONDS)
                self.jobs.append((skill, number))
        except Exception as error:
            self.failures.append(f"{time.strftime('%T')} {error!r}")

    async def count(self) -> int:
        return len(self.jobs)

    async def forgive(self, start: int) -> None:
        """Gives up the jobs that were acknowledged after `count` had returned `start`."""
        del self.jobs[start:]

    async def verify(self, skill: str, number: int) -> str | None:
        try:
            # A handle never starts a call, so a lost job cannot come back here.
            assert await self.caller.handle(skill, f"job-{number}").result(wait=60) == number
        except Exception as error:
            return f"{skill} job-{number}: {error!r}"
        return None

    async def audit(self, reads_all: bool = False) -> dict[str, object]:
        """Reads the result of each job since the last audit, and of all earlier jobs or a sample of them."""
        async with self.running, backlog_worker() as late:
            await asyncio.gather(*self.rounds, self.round())
            await late.start()
            jobs = self.jobs[: self.audited : 1 if reads_all else 23] + self.jobs[self.audited :]
            lost = []
            for start in range(0, len(jobs), 32):
                if not lost:
                    lost += filter(None, await asyncio.gather(*(self.verify(*job) for job in jobs[start : start + 32])))
            found = dict(calls=self.calls, slowest=self.slowest, failures=self.failures, jobs=len(jobs), lost=lost)
            self.audited = len(self.jobs)
            self.calls = 0
            self.slowest = 0.0
            self.failures = []
            return found


def backlog_worker() -> Agent:
    return worker("backlog-0", "backlog-1", "backlog-2")


async def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    # A skill accepts jobs only once a worker has served it.
    async with backlog_worker() as first:
        await first.start()
    async with worker("summarise") as steady, Agent() as caller:
        await steady.start()
        load = Load(caller)
        for _ in range(6):
            await load.round()
        running = asyncio.create_task(load.run())
        while line := await asyncio.to_thread(sys.stdin.readline):
            command, *arguments = json.loads(line)
            print(json.dumps(await getattr(load, command)(*arguments)), flush=True)
        running.cancel()


if __name__ == "__main__":
    asyncio.run(main())
