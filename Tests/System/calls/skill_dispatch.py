#!/usr/bin/env python3
"""The rule for starting a call, on three nodes in three regions with TLS. Each part is a word of --parts, and runs
with the workers of each language in --workers:

attempts   a worker with attempts=1 repeats no call, and serves no tenant that it leaves out
tenants    a newly admitted tenant's calls reach the one worker that admits it
loading    a request that is slow to load is loaded once
schema     calls that one release refuses go to the other
canary     a canary that fails everything for a minute fails at most 20 of 500 jobs, and one command completes those
overload   at two and ten times its capacity, a skill answers 90 % of what it can
provider   400 calls from three regions make at most 440 requests to a provider that allows 20 a second (Python only)"""

# /// rows
# [skill-dispatch]
# shows = "workers that differ, a canary, overload and a rate limit"
# cores = 1
# seconds = 1200
# ///

import asyncio
import collections
import contextlib
import itertools
import os
import subprocess
import sys
import time

from harness.deployment import deployed, until
from harness.lazy_package import posthouse
from harness.node import ROOT, Report, arguments
from harness.rollouts import PROGRAMS, REGIONS

NUMBERS = itertools.count()


class Skill:
    """A new skill. Calls without a key use a lane, and those with a key the main queue."""

    def __init__(self, report, deployment, language, agents):
        self.report = report
        self.deployment = deployment
        self.language = language
        self.agents = agents
        self.short = f"skill{next(NUMBERS)}"
        self.name = f"acme/{self.short}"
        self.workers = []

    def check(self, claim, holds, seen=""):
        self.report.check(f"{self.language}: {claim}", holds, seen)

    async def serve(self, **options):
        worker = await self.deployment.serve(
            url=self.deployment.urls[0], program=PROGRAMS[self.language], skill=self.short, **options
        )
        self.workers.append(worker)
        return worker

    async def stop(self, *workers):
        for worker in workers:
            worker.process.terminate()
        if not await until(lambda: all(worker.has_ended() for worker in workers)):
            raise RuntimeError(f"workers do not stop: {workers}")

    async def call(self, agent="eu", keyed=False, affinity=None, timeout=60, **request):
        """Returns the attempt that has succeeded, or the error's code."""
        name = str(next(NUMBERS))
        options = {"key": name if keyed else None, "affinity": affinity, "timeout": timeout}
        try:
            return await self.agents[agent].call(self.name, {"id": name, **request}, **options)
        except posthouse.PosthouseError as error:
            return error.code

    def calls(self, count, **options):
        """Makes so many calls in a lane, and as many in the main queue."""
        return asyncio.gather(*(self.call(keyed=keyed, **options) for keyed in (False, True) * count))

    async def ask(self, verb, *words):
        return await asyncio.to_thread(self.deployment.ask, "queue", verb, self.name, *words)

    async def check_lane(self):
        lanes = (await self.ask("show"))["lanes"]
        self.check("a lane has answered calls", any(lane["completed"] for lane in lanes))


async def test_attempts(skill):
    old = await skill.serve(attempts=5, callers=["globex"], flaw="hangs")
    stored = skill.calls(2)
    await until(lambda: len(old.events("start")) == 4)
    new = await skill.serve(attempts=1)
    running = skill.calls(4)
    await until(lambda: len(old.events("start") + new.events("start")) == 12)
    await skill.stop(old)
    outcomes = set(await running)
    skill.check("a call that was made under attempts=1 is not repeated", outcomes == {1, "dead_letter"}, outcomes)
    skill.check("queue show says why the earlier calls wait", "limit of attempts" in str(await skill.ask("show")))
    await skill.serve(attempts=5, callers=["globex"])
    skill.check("they run at a worker that allows it", await stored == [2] * 4)
    skill.check("that worker serves its tenant", await skill.calls(4, agent="guest") == [1] * 8)
    outcomes = set(await skill.calls(4, kind="retries"))
    skill.check("a start lowers the call's limit to the worker's", outcomes == {3, "dead_letter"}, outcomes)
    starts = {(line["attempt"], line["tenant"]) for line in new.events("start")}
    skill.check("no start has broken the new worker's options", starts == {(1, "acme")}, starts)
    await skill.check_lane()


async def test_tenants(skill):
    old = await skill.serve()
    await skill.serve(callers=["globex"])
    attempts = await skill.calls(6, agent="guest")
    attempts += await asyncio.gather(*(skill.call("guest", affinity=f"session {n}") for n in range(6)))
    skill.check("the new tenant's calls start once", attempts == [1] * 18 and not old.events("start"), attempts)
    await skill.check_lane()


async def test_loading(skill):
    worker = await skill.serve(attempts=2)
    attempts = [await skill.call(keyed=keyed, kind="slow to load") for keyed in (False, True)]
    skill.check("a slow request is loaded once", attempts == [1, 1] and len(worker.events("load")) == 2, attempts)
    await skill.check_lane()


async def test_schema(skill):
    old = await skill.serve(release="1", concurrency=2, attempts=1)
    await skill.serve(release="2", flaw="stricter", attempts=1)
    attempts = await skill.calls(20, seconds=0.02)
    skill.check("the other release answers every call", attempts == [1] * 40, set(attempts))
    await skill.stop(old)
    skill.check("without it, the caller gets the refusal", await skill.calls(1) == ["invalid_request"] * 2)
    await skill.check_lane()


async def test_canary(skill):
    for _ in range(3):
        await skill.serve(release="1", concurrency=2)
    requests = [{"id": str(n), "seconds": 0.85} for n in range(500)]
    jobs = await asyncio.gather(*(skill.agents["eu"].submit(skill.name, request) for request in requests))
    # A slot's owner moves to its users' region after a minute. The canary starts late, so that it still runs then.
    assert await until(lambda: sum(len(worker.events("start")) for worker in skill.workers) >= 100)
    canary = await skill.serve(release="canary", flaw="fails")
    await asyncio.sleep(60)
    named = [worker["version"].split()[0] for worker in await skill.ask("workers") if worker["state"] == "set_aside"]
    skill.check("the canary is set aside", named == ["canary"], named)
    await skill.stop(canary)
    failed = len(canary.events("start"))
    skill.check("it fails at most 20 of 500 jobs", 0 < failed <= 20, failed)
    retried = await skill.ask("retry", "--failed", "--worker-version", "canary")
    results = await asyncio.gather(*(job.result(wait=60) for job in jobs))
    skill.check("one command completes those", retried["calls"] == failed == results.count(2))

    await skill.serve(release="canary", flaw="fails")
    failed = (await asyncio.gather(*(skill.call(seconds=0.1) for _ in range(500)))).count("call_failed")
    skill.check("it fails at most 20 of 500 calls in a lane", 0 < failed <= 20, failed)


async def test_overload(skill):
    await skill.serve(concurrency=20)
    answered = []

    async def call(keyed):
        if await skill.call(keyed=keyed, timeout=5, seconds=1) == 1:
            answered.append(time.monotonic())

    for factor, keyed in itertools.product((2, 10), (False, True)):
        began = time.monotonic()
        async with asyncio.TaskGroup() as calls:
            for number in range(20 * factor * 20):
                await asyncio.sleep(began + number / (20 * factor) - time.monotonic())
                calls.create_task(call(keyed))
        rate = sum(began + 10 <= moment < began + 20 for moment in answered) / 10
        where = "the main queue" if keyed else "a lane"
        skill.check(f"at {factor} times its capacity, {where} answers 18 of 20 calls a second", rate >= 18, rate)


async def test_provider(skill):
    requests = []
    accepted = collections.deque([-1.0] * 20, maxlen=20)

    def answer(_, writer):
        now = time.monotonic()
        requests.append(now)
        is_allowed = now - accepted[0] >= 1
        if is_allowed:
            accepted.append(now)
        writer.write(b"200" if is_allowed else b"429")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as provider:
        port = provider.sockets[0].getsockname()[1]
        for what, limits in (("a rate", {"rate": 20}), ("handlers' pauses", {"max_running": 4})):
            workers = [await skill.serve(**limits) for _ in range(3)]
            requests.clear()
            results = await asyncio.gather(
                *(skill.call(REGIONS[n % 3], timeout=120, provider=port) for n in range(400))
            )
            holds = all(isinstance(result, int) for result in results) and len(requests) <= 440
            seen = f"{len(requests)} in {requests[-1] - requests[0]:.0f} s"
            skill.check(f"with {what}, 400 calls make at most 440 requests", holds, seen)
            await skill.stop(*workers)


PARTS = {
    "attempts": test_attempts,
    "tenants": test_tenants,
    "loading": test_loading,
    "schema": test_schema,
    "canary": test_canary,
    "overload": test_overload,
    "provider": test_provider,
}


async def run(report, deployment, parts, languages):
    async with contextlib.AsyncExitStack() as stack:
        places = [(region, url, "") for region, url in zip(REGIONS, deployment.urls, strict=True)]
        agents = {}
        for name, url, key in [*places, ("guest", deployment.urls[0], deployment.create_tenant("globex"))]:
            agents[name] = await stack.enter_async_context(deployment.agent(name, key, url, nearest=False))
        for part, language in itertools.product(parts, languages):
            if (part, language) != ("provider", "nodejs"):
                skill = Skill(report, deployment, language, agents)
                await PARTS[part](skill)
                await skill.stop(*skill.workers)


def main():
    a = arguments(__doc__, parts=",".join(PARTS), workers=",".join(PROGRAMS))
    parts = a.parts.split(",")
    languages = a.workers.split(",")
    if unknown := set(parts) - set(PARTS) | set(languages) - set(PROGRAMS):
        sys.exit(f"no such part or language: {', '.join(sorted(unknown))}")
    report = Report("skill-dispatch")
    with deployed(a, regions=list(REGIONS)) as deployment:
        # On loopback all nodes are equally near.
        deployment.variables |= {"POSTHOUSE_NEAREST": "false"}
        if "nodejs" in languages:
            package = deployment.folder / "posthouse"
            subprocess.run([ROOT / "ops/dev/node", "--folder", package, deployment.version.programs], check=True)
            deployment.variables |= {"NODE_PATH": str(deployment.folder), "PATH": os.environ["PATH"]}
        asyncio.run(run(report, deployment, parts, languages))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
