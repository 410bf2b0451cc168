#!/usr/bin/env python3
"""All three machines of a cluster are replaced one by one, at new addresses, while some agents run and others rest."""

# /// rows
# [new-machines]
# shows = "agents outlast the replacement of all machines, or are named beforehand"
# cores = 1
# seconds = 900
# ///

import asyncio
import itertools
import pathlib
import sys

from harness.cluster import LAN, Cluster
from harness.cluster_views import checks
from harness.node import Report, arguments, poll
from harness.source_sdk import Agent, Call, SkytaleError

report = Report("new-machines")
REPLACEMENTS = (("n1", "n4"), ("n2", "n5"), ("n3", "n6"))


async def echo(call: Call) -> object:
    return call.input


class Machines:
    """A cluster whose nodes each have an address of their own."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def add(self, name: str) -> None:
        node = self.cluster.node(name)
        node.host = f"127.0.0.{name[1:]}"
        node.manage()
        self.cluster.join(node)

    def replace(self, old: str, new: str) -> str:
        """Returns what the drain has printed on stderr."""
        self.add(new)
        self.cluster.settle()
        node = self.cluster[new]
        said = node.posthouse("node", "drain", old).stderr
        node.posthouse("cluster", "resize", ",".join(name for name in self.cluster.nodes if name != old), "--yes")
        self.cluster.nodes.pop(old).stop()
        node.posthouse("cluster", "resize", ",".join(self.cluster.nodes), "--forget", "--yes")
        self.cluster.settle()
        return said

    def warning(self) -> str:
        line = checks(self.cluster, self.cluster.running()[0]).get("credentials")
        return line["found"] if line else ""

    def urls(self) -> set[str]:
        return {node.url for node in self.cluster.nodes.values()}

    def urls_in(self, credential: str) -> set[str]:
        return set(self.cluster.json(self.cluster.running()[0], "credential", "show", credential)["url"].split(","))


async def starts(credential: str, directory: str | None = None, seconds: float = 60) -> bool:
    """Opens an agent, which makes one call."""
    try:
        async with asyncio.timeout(seconds), Agent(credential=pathlib.Path(credential), data_dir=directory) as agent:
            return await agent.call("echo", "hello") == "hello"
    except (SkytaleError, TimeoutError):
        return False


async def keep_calling(caller: Agent, results: list[object]) -> None:
    """A result is True, or else what went wrong."""
    for number in itertools.count():
        try:
            results.append(await caller.call("echo", number, timeout=90) == number)
        except SkytaleError as error:
            results.append(error)
        await asyncio.sleep(0.2)


async def run(machines: Machines) -> None:
    cluster = machines.cluster
    serving = cluster.credential("worker", "--serve", "echo")
    calling, nightly, dormant = (cluster.credential(name) for name in ("caller", "nightly", "dormant"))
    directory = f"{cluster.home}/nightly"
    report.check("a credential names every node", machines.urls_in(dormant) == machines.urls())
    report.check("check has nothing to say about it", not machines.warning(), machines.warning())

    async with Agent(credential=pathlib.Path(serving)) as worker, Agent(credential=pathlib.Path(calling)) as caller:
        worker.skill("echo")(echo)
        await worker.start()
        report.check("both other agents start at first", await starts(nightly, directory) and await starts(dormant))
        results: list[object] = []
        calls = asyncio.create_task(keep_calling(caller, results))
        drains = []
        warnings = []
        for old, new in REPLACEMENTS:
            drains.append(await asyncio.to_thread(machines.replace, old, new))
            warnings.append(await asyncio.to_thread(machines.warning))
            report.check(f"an agent with a directory starts without {old}", await starts(nightly, directory))
        before = len(results)
        await asyncio.to_thread(poll, 120, lambda: len(results) > before + 10)
        calls.cancel()
        failures = [result for result in results if result is not True]
        report.check("running agents fail no call", len(results) > before + 10 and not failures, failures[:3] or "")
        report.number(f"{len(results)} calls")

        named = ["acme/dormant" in said for said in drains]
        report.check("only the last drain names the credential", named == [False, False, True], drains)
        report.check("check is silent while two of its nodes remain", not warnings[0], warnings[0])
        report.check(
            "check names it with one node left", "only node n3" in warnings[1] and "acme/dormant" in warnings[1]
        )
        report.check("check names it with none left", "no node" in warnings[2] and "acme/dormant" in warnings[2])
        report.check("an agent that remembers nothing cannot start", not await starts(dormant, seconds=5))

        for credential in (serving, calling, nightly, dormant):
            cluster["n6"].posthouse("credential", "renew", credential, "--root", cluster.root, "--out", credential)
        report.check("the advised renewal names the new nodes", machines.urls_in(dormant) == machines.urls())
        report.check("the agent then starts", await starts(dormant))
        report.check("the running agents adopt their renewals", await caller.call("echo", 1, timeout=60) == 1)
        report.check("check is green again", poll(30, lambda: not machines.warning()), machines.warning())


def main() -> int:
    with Cluster(arguments(__doc__), report, LAN, "loops=1", nodes=0) as cluster:
        machines = Machines(cluster)
        for old, _ in REPLACEMENTS:
            machines.add(old)
        cluster.settle()
        asyncio.run(run(machines))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
