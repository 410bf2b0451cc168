#!/usr/bin/env python3
"""Idle skills cost no traffic and no processor time. Each part is a word of --parts:

http2      one agent serves --skills skills over HTTP/2, is frozen, outlives a restart of its node, and stops
websocket  the same over WebSocket
regions    --lane-skills skills with lanes in three regions add nothing to the traffic between the nodes"""

# /// rows
# [idle-skills]
# shows = "5,000 idle skills cost no more traffic than one, and no ticks"
# pages = true
# alone = true
# seconds = 900
# ///

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import pathlib
import re
import signal
import sys
import time
from collections.abc import Callable, Iterator

from harness.cluster_views import sent
from harness.counting_proxy import CountingProxy, counting
from harness.deployment import Deployment, Peer, deployed, until
from harness.history import Version
from harness.lazy_package import posthouse
from harness.node import ROOT, Node, Report, arguments, poll

WORKER = [sys.executable, str(ROOT / "Tests/System/harness/idle_worker.py")]
PARTS = ["http2", "websocket", "regions"]
# Four heartbeats of a worker with the default lease.
WINDOW_SECONDS = 7.5
# Of one core. Ticks for 5,000 skills take many times as much.
IDLE_LOAD = 0.02
# Half of the default lease, and time for the observation itself.
SILENT_SECONDS = 5 + 3


def processor_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def rates(counters: Callable[[], list[float]], is_low: Callable[..., bool], windows: int = 8) -> list[float]:
    """Returns each counter's growth per second, in the first window that is low, or else in the last one."""
    for _ in range(windows):
        before = counters()
        began = time.monotonic()
        time.sleep(WINDOW_SECONDS)
        after = counters()
        seconds = time.monotonic() - began
        found = [(new - old) / seconds for old, new in zip(before, after, strict=True)]
        if is_low(*found):
            break
    return found


def healthy_workers(node: Node) -> int:
    return sum(int(float(count)) for count in re.findall(r"(?m)^posthouse_queue_workers\S* (\S+)$", node.metrics()))


@contextlib.contextmanager
def serving(node: Node, variables: dict[str, str], prefix: str, count: int) -> Iterator[tuple[Peer, CountingProxy]]:
    with counting(lambda: node.edge) as proxy:
        options = {"program": WORKER, "prefix": prefix, "count": count}
        peer = Peer(pathlib.Path(node.home, prefix), "worker", options, variables | {"POSTHOUSE_URL": proxy.url})
        try:
            if not poll(180, lambda: peer.events("serving") or peer.has_ended(), 0.2) or peer.has_ended():
                raise RuntimeError(f"a worker with {count} skills does not start: {peer}")
            yield peer, proxy
        finally:
            peer.process.kill()
            peer.process.wait()


class OneNode:
    """An agent with many skills, beside one with a single skill."""

    def __init__(self, report: Report, a: argparse.Namespace, carrier: str, stack: contextlib.ExitStack) -> None:
        self.report = report
        self.carrier = carrier
        self.count: int = a.skills
        self.last = f"acme/many{self.count - 1}"
        self.node = stack.enter_context(Node(a.bin, keep=a.keep, extra=["--edge", "127.0.0.1:0"]))
        self.key = self.node.create_tenant("acme")
        version = Version(pathlib.Path(a.bin).resolve(), ROOT / "python")
        os.environ["POSTHOUSE_AGENT_LIBRARY"] = version.library
        variables = version.variables | {"POSTHOUSE_API_KEY": self.key, "POSTHOUSE_CARRIER": carrier}
        _, self.control = stack.enter_context(serving(self.node, variables, "single", 1))
        self.worker, self.proxy = stack.enter_context(serving(self.node, variables, "many", self.count))
        report.number(f"{carrier}: {self.count} skills start in {self.worker.events('serving')[0]['seconds']:.1f} s")

    def check(self, what: str, condition: object, detail: object = "") -> None:
        self.report.check(f"{self.carrier}: {what}", condition, detail)

    def caller(self) -> posthouse.Agent:
        return posthouse.Agent("caller", f"http://{self.node.http}", self.key, data_dir=f"{self.node.home}/caller")

    async def call(self) -> object:
        async with self.caller() as agent:
            return await agent.call("many0", "use the last skill", timeout=60)

    async def listed_workers(self) -> int:
        async with self.caller() as agent:
            return (await agent.search(f"topic{self.count - 1}"))[0].workers

    def shows(self, state: str) -> bool:
        """Whether the metrics, `queue workers` and the catalogue agree on the worker's state."""
        each = int(state == "healthy")
        return (
            healthy_workers(self.node) == each * self.count + 1
            and f'"{state}"' in self.node.posthouse("queue", "workers", self.last, "-o", "json").stdout
            and asyncio.run(self.listed_workers()) == each
        )

    def counters(self) -> list[float]:
        return [self.proxy.bytes, self.control.bytes, *map(processor_seconds, (self.worker.process.pid, self.node.pid))]

    def rests(self, when: str) -> None:
        is_served = poll(120, lambda: self.shows("healthy"), 0.5)
        self.check(f"all skills have their worker {when}", is_served, "" if is_served else self.worker)
        self.check("the agent searches and calls", asyncio.run(self.call()) == self.last)
        many, single, agent, node = rates(self.counters, lambda a, b, *loads: a <= b and max(loads) < IDLE_LOAD)
        self.check("it has no more traffic than an agent with one skill", 0 < many <= single, (many, single))
        self.check("the agent and the node rest", max(agent, node) < IDLE_LOAD, (agent, node))
        self.report.number(f"idle {when}: {many:.0f} B/s, agent {agent:.1%} and node {node:.1%} of a core")

    def run(self) -> None:
        self.rests("after the start")
        self.worker.process.send_signal(signal.SIGSTOP)
        self.check("a frozen worker is shown as silent", poll(SILENT_SECONDS, lambda: self.shows("silent"), 0.5))
        self.worker.process.send_signal(signal.SIGCONT)
        self.rests("after SIGCONT")
        self.node.kill9()
        began = time.monotonic()
        self.node.start()
        poll(120, lambda: healthy_workers(self.node) > self.count, 0.5)
        self.report.number(f"served again {time.monotonic() - began:.1f} s after the node's crash")
        self.rests("after the node's restart")
        began = time.monotonic()
        self.worker.process.terminate()
        self.check("the agent stops in good order", self.worker.process.wait(60) == 0)
        self.report.number(f"stopped in {time.monotonic() - began:.1f} s")
        self.check("its skills have no worker", poll(SILENT_SECONDS, lambda: self.shows("gone"), 0.5))


async def regions(report: Report, deployment: Deployment, count: int) -> None:
    async def traffic(is_low: Callable[[float], bool], windows: int) -> float:
        return (await asyncio.to_thread(rates, lambda: [sum(sent(deployment.cluster).values())], is_low, windows))[0]

    def lanes() -> list[int]:
        return [lane["workers"] for lane in deployment.ask("queue", "show", "acme/many0").get("lanes", [])]

    # On loopback all nodes are equally near.
    deployment.variables["POSTHOUSE_NEAREST"] = "false"
    empty = await traffic(lambda _: False, 2)
    worker = await deployment.serve(url=deployment.urls[0], program=WORKER, prefix="many", count=count)
    report.number(f"regions: {count} skills start in {worker.events('serving')[0]['seconds']:.1f} s")
    async with contextlib.AsyncExitStack() as stack:
        callers = [
            await stack.enter_async_context(deployment.agent(f"caller{number}", url=url, nearest=False))
            for number, url in enumerate(deployment.urls)
        ]
        await asyncio.gather(*(one.call(f"many{n}", n, timeout=120) for one in callers for n in range(count)))
        # Four sessions send heartbeats to two nodes each. Renewals would add over 100 B/s for each skill.
        limit = 1.1 * empty + 1_000
        idle = await traffic(lambda rate: rate < limit, 5)
        report.check("idle skills add no traffic between nodes", idle < limit, (idle, empty))
        report.number(f"{idle:.0f} B/s between nodes, {empty:.0f} B/s without skills")
        report.check("the worker is healthy in all lanes meanwhile", lanes() == [1, 1, 1], lanes())
        await asyncio.gather(*(one.call("many0", 0) for one in callers))
        worker.process.send_signal(signal.SIGSTOP)
        report.check("no lane counts a frozen worker", await until(lambda: lanes() == [0, 0, 0], SILENT_SECONDS))
        calls = asyncio.gather(*(one.call("many0", "hello", timeout=60) for one in callers))
        worker.process.send_signal(signal.SIGCONT)
        report.check("it serves all regions after SIGCONT", await calls == 3 * ["hello"])


def main() -> int:
    a = arguments(__doc__, parts=",".join(PARTS), skills=5_000, lane_skills=200)
    chosen = a.parts.split(",")
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    report = Report("idle-skills")
    for part in chosen:
        with contextlib.ExitStack() as stack:
            if part == "regions":
                asyncio.run(
                    regions(report, stack.enter_context(deployed(a, regions=("eu", "us", "asia"))), a.lane_skills)
                )
            else:
                OneNode(report, a, part, stack).run()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
