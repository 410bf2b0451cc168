#!/usr/bin/env python3
"""An MCP server as a skill over TLS on three nodes. Its replicas have empty homes and one credential.

Clients of its own tenant, of another and of a peer cluster go on while a replica stalls, freezes, is redeployed and
is killed, and while the queue's node dies."""

# /// rows
# [mcp-cluster]
# shows = "MCP clients of three tenants go on as replicas freeze and die, over TLS"
# cores = 1
# seconds = 600
# ///

import asyncio
import contextlib
import json
import signal
import subprocess
import sys
import tempfile
import time
import warnings

from harness.credentials import Root
from harness.deployment import deployed
from harness.mcp_sdk import use_sdk
from harness.node import ROOT, Report
from harness.package import use_package
from harness.tls_peers import card, tls_node

ARGUMENTS = use_package(__doc__, sdk="mcp-2")
use_sdk(ARGUMENTS.sdk, "mcp-cluster")

from harness.mcp_shop import MODES, Customer, soon  # noqa: E402
from posthouse import Agent  # noqa: E402
from posthouse.integrations import mcp_skill  # noqa: E402


class Site(contextlib.AsyncExitStack):
    def __init__(self, deployment, report):
        super().__init__()
        self.deployment = deployment
        self.report = report
        self.customers = []
        admin = deployment.cluster["n1"].admin
        self._admin = [f"{ARGUMENTS.bin}/posthouse", "--admin-socket", admin]
        self._root = Root(ARGUMENTS.bin, deployment.folder, admin, ",".join(deployment.urls))
        self._credential = self._root.create("shop", "--serve", "shop", "--ca", deployment.authority)
        self._journal = deployment.folder / "journal"
        self._journal.touch()

    def folder(self):
        return tempfile.mkdtemp(dir=self.deployment.folder)

    def count(self, line):
        return self._journal.read_text().splitlines().count(line)

    async def serve(self):
        variables = self.deployment.version.variables | {"POSTHOUSE_CREDENTIAL": self._credential}
        line = [sys.executable, "-P", ROOT / "Tests/System/harness/mcp_shop.py", self._journal]
        replica = self.enter_context(subprocess.Popen(line, env=variables | {"HOME": self.folder()}))
        self.callback(replica.kill)
        if not await soon(lambda: self.count(f"serving {replica.pid}"), 120):
            raise RuntimeError("a replica does not start")
        return replica

    def guest(self):
        def federation(*words):
            return subprocess.check_output([*self._admin, "federation", *words], text=True).strip()

        away = self.enter_context(tls_node(ARGUMENTS.bin, self.folder()))
        urls = [f"--url={url}" for url in self.deployment.urls]
        away_card = card("away", [away])
        away.posthouse("federation", "add", federation("card", "host", "--authority", self.deployment.authority, *urls))
        federation("add", away_card)
        federation("export", "acme/shop", "away")
        return Agent("cy", away.url, away.create_tenant("far"), authority=away.authority, data_dir=self.folder())

    async def connect(self):
        own = Agent(credential=self._root.create("al", "--ca", self.deployment.authority))
        other = self.deployment.agent("bo", self.deployment.create_tenant("globex"))
        for agent, skill in ((own, "shop"), (other, "acme/shop"), (self.guest(), "acme/shop@host")):
            await self.enter_async_context(agent)
            for mode in MODES:
                self.customers.append(await self.enter_async_context(Customer(mcp_skill.connect(agent, skill), mode)))
                await self.customers[-1].subscribe()

    async def expect(self, what, tasks, wanted):
        began = time.monotonic()
        found = await asyncio.gather(*tasks)
        is_right = found == [wanted] * len(found)
        self.report.check(what, is_right, f"{time.monotonic() - began:.1f} s" if is_right else found)

    async def open_questions(self):
        for one in self.customers:
            one.may_answer.clear()
            one.is_asked.clear()
        asked = [one.question() for one in self.customers]
        await soon(lambda: all(one.is_asked.is_set() for one in self.customers), 60)
        return asked

    def answer(self):
        for one in self.customers:
            one.may_answer.set()

    async def expect_service(self, when, replica):
        async def hears(one):
            one.changes.clear()
            await one.edit()
            return await soon(lambda: one.changes, 90)

        await self.expect(f"questions work {when}", [one.question() for one in self.customers], f"red {replica.pid}")
        await self.expect(f"subscriptions work {when}", map(hears, self.customers), True)

    async def lose(self, replica, how):
        paying = [one.begin("pay", item=how.name) for one in self.customers]
        await soon(lambda: self.count(how.name) == len(paying))
        replica.send_signal(how)
        await self.expect(f"after {how.name}, a payment's outcome is unknown", paying, "unknown")
        self.report.check("and none is made twice", self.count(how.name) == len(paying), self.count(how.name))


async def run(deployment, report):
    async with Site(deployment, report) as site:
        first = await site.serve()
        await site.connect()
        seen = [json.loads(await one.call("who"))[:3] for one in site.customers[:: len(MODES)]]
        wanted = [["acme", "al", True], ["globex", "bo", False], ["far@away", "cy", False]]
        report.check("a tool sees each caller", seen == wanted, seen)
        second = await site.serve()
        await site.expect_service("beside a new replica", first)

        asked = await site.open_questions()
        blocking = site.customers[0].begin("block", seconds=15)
        await soon(lambda: site.count("blocked"))
        site.answer()
        await site.expect("answers wait for a stalled replica", asked, f"red {first.pid}")
        await blocking
        await site.expect_service("after the stall", first)

        await site.lose(first, signal.SIGSTOP)
        await site.expect_service("beside a frozen replica", second)
        first.send_signal(signal.SIGCONT)

        asked = await site.open_questions()
        second.terminate()
        site.answer()
        await site.expect("answers reach a replica after SIGTERM", asked, f"red {second.pid}")
        await soon(lambda: second.poll() is not None)
        report.check("it ends its lifespan and exits", second.poll() == 0 and site.count(f"stop {second.pid}") == 1)
        await site.expect_service("at the thawed replica", first)

        third = await site.serve()
        await site.lose(first, signal.SIGKILL)
        await site.expect_service("after a crash", third)
        await asyncio.to_thread(deployment.cluster[deployment.owner("shop")].kill9)
        await site.expect_service("after a failover", third)


def main() -> int:
    warnings.filterwarnings("ignore", ".*(deprecated|removed)")
    report = Report("mcp-cluster")
    with deployed(ARGUMENTS) as deployment:
        asyncio.run(run(deployment, report))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
