#!/usr/bin/env python3
"""Random changes of skills, rights and exports in two peer clusters of three nodes, whose clients get TLS addresses.

Within 5 s of each change, every caller finds at every node exactly the listed skills whose queues store its calls.
Killed and frozen workers leave the catalogue in time, and the catalogue outlasts a failover."""

# /// rows
# [catalogue-storm]
# shows = "skills, rights and exports change: found equals callable"
# cores = 1.5
# seconds = 600
# full = 1500
# ///

import asyncio
import collections
import contextlib
import dataclasses
import functools
import json
import random
import secrets
import signal
import ssl
import statistics
import sys
import time
import urllib.request
from collections.abc import Awaitable, Callable
from typing import Any

from harness.cluster import NODES
from harness.cluster_views import whole
from harness.deployment import Deployment, deployed, until
from harness.lazy_package import posthouse
from harness.node import Report, arguments

HOME = "home.example"
AWAY = "away.example"
SKILLS = [f"{tenant}/{skill}" for tenant in ("acme", "globex") for skill in ("translate", "erase")]
CHANGE_SECONDS = 5
LEASE_SECONDS = 10


@dataclasses.dataclass
class Skill:
    """The model of one skill."""

    exists: bool = False
    is_listed: bool = True
    version: str = ""
    callers: list[str] = dataclasses.field(default_factory=list)
    # The peer's tenants that may call.
    guests: list[str] = dataclasses.field(default_factory=list)
    worker: Any = None


class Caller:
    """An agent, whose key may be bound to the skill `only`."""

    def __init__(self, site: Deployment, name: str, tenant: str, is_guest: bool = False, only: str = "") -> None:
        self.name = name
        self.tenant = tenant
        self.is_guest = is_guest
        self.is_revoked = False
        self.urls = list(site.urls)
        self._only = only
        binding = ["--agent", name, "--publish", self.address(only.replace("/", "/skills/"))] if only else []
        self._key = site.ask("key", "create", tenant, *binding)["api_key"]
        self._tls = ssl.create_default_context(cafile=site.authority)
        self.agent = site.agent(name, self._key)

    def address(self, skill: str) -> str:
        return f"{skill}@{HOME}" if self.is_guest else skill

    def may_call(self, name: str, skill: Skill) -> bool:
        if not skill.exists or self.is_revoked or self._only not in ("", name):
            return False
        if self.is_guest:
            return self.tenant in skill.guests
        return self.tenant in (name.split("/")[0], *skill.callers) or "*" in skill.callers

    def _list_at(self, url: str) -> dict[str, Any]:
        request = urllib.request.Request(f"{url}/v1/skills", headers={"Authorization": f"Bearer {self._key}"})
        with urllib.request.urlopen(request, timeout=30, context=self._tls) as answer:
            return {one["name"]: (one["version"], one["workers"]) for one in json.load(answer)["skills"]}

    async def found(self, url: str | None = None) -> dict[str, Any]:
        """Each skill's version and workers: by HTTP at one node, or else by the SDK."""
        if url:
            return await asyncio.to_thread(self._list_at, url)
        return {one.name: (one.version, one.workers) for one in await self.agent.search()}

    async def can_call(self, skill: str, exists: bool) -> bool:
        """A timeout counts as a refusal only for a skill without a queue, whose calls wait."""
        try:
            await self.agent.submit(self.address(skill), "x", timeout=5, wait=1)
        except posthouse.PosthouseError as error:
            if exists and isinstance(error, posthouse.TransportError):
                raise
            return False
        return True


async def expect(what: str, wanted: object, ask: Callable[[], Awaitable[object]]) -> None:
    deadline = time.monotonic() + 60
    while True:
        try:
            seen = await ask()
        except (OSError, posthouse.PosthouseError) as error:
            seen = error
        if seen == wanted:
            return
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: {seen}, and not {wanted}")
        await asyncio.sleep(0.2)


class Storm:
    def __init__(self, home: Deployment, callers: list[Caller], seed: int) -> None:
        self.home = home
        self.callers = callers
        self.skills = {name: Skill() for name in SKILLS}
        self._random = random.Random(seed)
        self._secret = secrets.token_hex(32)
        self._keys = {tenant: home.ask("key", "create", tenant)["api_key"] for tenant in ("acme", "globex")}
        self._deployments = 0

    async def _operate(self, *words: str) -> None:
        done = await asyncio.to_thread(self.home.cluster.run, self._random.choice(NODES), *words)
        assert done.returncode == 0, f"{words}: {done.stderr}"

    async def deploy(self, name: str) -> None:
        """The new replica starts before the old one stops."""
        skill = self.skills[name]
        self._deployments += 1
        skill.version = str(self._deployments)
        skill.callers = self._random.choice([[], ["*"], ["initech"], ["acme", "globex"]])
        skill.is_listed = self._random.random() < 0.85
        tenant, short = name.split("/")
        worker = self.home.agent(f"worker{skill.version}", self._keys[tenant], skill_secret=self._secret)
        worker.skill(short, version=skill.version, callers=skill.callers, listed=skill.is_listed)(lambda call: "done")
        await worker.open()
        await worker.start()
        await self.stop(name)
        skill.exists = True
        skill.worker = worker

    async def stop(self, name: str) -> None:
        if worker := self.skills[name].worker:
            await worker.close()
        self.skills[name].worker = None

    async def delete(self, name: str) -> None:
        await self.stop(name)
        await self._operate("queue", "delete", name, "--yes")
        self.skills[name].exists = False

    async def export(self, name: str) -> None:
        named = self._random.choice(["", "acme", "hooli"])
        await self._operate("federation", "export", name, AWAY, *(["--caller", named] if named else []))
        self.skills[name].guests = [named] if named else ["acme", "hooli"]

    async def unexport(self, name: str) -> None:
        await self._operate("federation", "unexport", name, AWAY)
        self.skills[name].guests = []

    async def revoke_or_admit(self, _: str) -> None:
        guest = next(one for one in self.callers if one.tenant == "hooli")
        guest.is_revoked = not guest.is_revoked
        await self._operate("federation", "revoke" if guest.is_revoked else "admit", f"hooli@{AWAY}")

    async def change(self) -> str:
        """Returns the kind of the change."""
        name = self._random.choice(SKILLS)
        skill = self.skills[name]
        weights = {
            self.deploy: 6,
            self.stop: 2 if skill.worker else 0,
            self.delete: 1 if skill.exists else 0,
            self.export: 4,
            self.unexport: 2 if skill.guests else 0,
            self.revoke_or_admit: 1,
        }
        (change,) = self._random.choices(list(weights), list(weights.values()))
        await change(name)
        return change.__name__

    async def settle(self, step: str) -> float:
        """Returns the seconds until all searches and calls agree with the model."""
        began = time.monotonic()
        checks = []
        for caller in self.callers:
            listed = {}
            for name, skill in self.skills.items():
                may_call = caller.may_call(name, skill)
                ask = functools.partial(caller.can_call, name, skill.exists)
                checks.append(expect(f"{step}: {caller.name} can call {name}", may_call, ask))
                if may_call and skill.is_listed:
                    listed[caller.address(name)] = (skill.version, 1 if skill.worker else 0)
            for url in (None, *caller.urls):
                checks.append(expect(f"{step}: {caller.name} finds", listed, functools.partial(caller.found, url)))
        await asyncio.gather(*checks)
        return time.monotonic() - began


async def random_changes(report: Report, storm: Storm, count: int) -> None:
    seconds = collections.defaultdict(list)
    await storm.settle("at first")
    for number in range(count):
        kind = await storm.change()
        seconds[kind].append(await storm.settle(f"change {number}, {kind}"))
    for kind, times in sorted(seconds.items()):
        detail = f"{len(times)} times, at most {max(times):.1f} s"
        report.check(f"found equals callable in time after {kind}", max(times) < CHANGE_SECONDS, detail)
    times = [one for some in seconds.values() for one in some]
    report.number(f"{count} changes: median {statistics.median(times):.1f} s, at most {max(times):.1f} s")


async def failover(report: Report, storm: Storm) -> None:
    """The skill changes while its former owner is down, which then returns with the earlier record."""
    home = storm.home
    await storm.deploy(SKILLS[0])
    await storm.settle("before the failover")
    owner = home.owner("translate")
    url = home.urls[NODES.index(owner)]
    at_home = [caller for caller in storm.callers if not caller.is_guest]
    await asyncio.to_thread(home.cluster[owner].kill9)
    for caller in at_home:
        caller.urls.remove(url)
    await storm.settle("after the failover")
    await storm.deploy(SKILLS[0])
    seconds = await storm.settle("with a node down")
    report.check("a change spreads in time while a node is down", seconds < CHANGE_SECONDS, f"{seconds:.1f} s")
    await asyncio.to_thread(home.cluster[owner].start)
    for caller in at_home:
        caller.urls.append(url)
    report.check("the node has returned", await until(lambda: whole(home.cluster)))
    await storm.settle("after the node's return")


async def sick_workers(report: Report, home: Deployment, callers: list[Caller]) -> None:
    async def seconds_until(workers: int) -> float:
        async def count(caller: Caller, url: str) -> object:
            return (await caller.found(url)).get(caller.address("acme/sick"))

        began = time.monotonic()
        asks = [functools.partial(count, caller, url) for caller in callers for url in caller.urls]
        await asyncio.gather(*(expect("the workers of acme/sick", ("", workers), ask) for ask in asks))
        return time.monotonic() - began

    home.ask("federation", "export", "acme/sick", AWAY)
    replicas = [await home.serve(skills=["sick"], lease=LEASE_SECONDS) for _ in range(2)]
    await seconds_until(2)
    for what, replica, sent, left, limit in [
        ("killed", replicas[0], signal.SIGKILL, 1, 3),
        ("frozen", replicas[1], signal.SIGSTOP, 0, LEASE_SECONDS),
        ("thawed", replicas[1], signal.SIGCONT, 1, CHANGE_SECONDS),
    ]:
        replica.process.send_signal(sent)
        seconds = await seconds_until(left)
        report.check(f"a {what} worker shows at all six nodes within {limit} s", seconds < limit, f"{seconds:.1f} s")
        report.number(f"{what} {seconds:.1f} s")
    replicas[1].process.kill()
    await seconds_until(0)
    home.ask("queue", "delete", "acme/sick", "--yes")


def make_peers(home: Deployment, away: Deployment) -> None:
    for site, name, other in ((home, HOME, away), (away, AWAY, home)):
        urls = [word for url in site.urls for word in ("--url", url)]
        card = site.cluster.run("n1", "federation", "card", name, "--authority", site.authority, *urls)
        (other.folder / "card").write_text(card.stdout)
    for site in (home, away):
        done = site.cluster.run("n1", "federation", "add", str(site.folder / "card"))
        assert done.returncode == 0, done.stderr


async def run(report: Report, home: Deployment, away: Deployment, count: int, seed: int) -> None:
    make_peers(home, away)
    for site, tenant in ((home, "globex"), (home, "initech"), (away, "hooli")):
        site.create_tenant(tenant)
    callers = [
        Caller(home, "colleague", "acme"),
        Caller(away, "namesake", "acme", is_guest=True),
        Caller(home, "partner", "globex"),
        Caller(home, "stranger", "initech"),
        Caller(home, "bound", "globex", only=SKILLS[0]),
        Caller(away, "guest", "hooli", is_guest=True),
        Caller(away, "bound-guest", "acme", is_guest=True, only=SKILLS[0]),
    ]
    storm = Storm(home, callers, seed)
    async with contextlib.AsyncExitStack() as stack:
        for caller in callers:
            await stack.enter_async_context(caller.agent)
        for name in SKILLS:
            stack.push_async_callback(storm.stop, name)
        await sick_workers(report, home, callers[:2])
        await random_changes(report, storm, count)
        await failover(report, storm)


def main() -> int:
    a = arguments(__doc__, seed=1)
    report = Report("catalogue-storm")
    with deployed(a) as home, deployed(a) as away:
        asyncio.run(run(report, home, away, 200 if a.counts == "proof" else 30, a.seed))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
