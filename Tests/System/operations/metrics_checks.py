#!/usr/bin/env python3
"""Problems of skills and channels show in /metrics and in `posthouse check` at every node, and clear with their cause.
promtool accepts each node's metrics, and the probe port names no skill unless it is told to.  --nodes N"""

# /// rows
# [metrics-checks]
# shows = "problems of skills and channels in check and in /metrics"
# seconds = 600
# ///

import asyncio
import shutil
import struct
import sys
import urllib.request

from harness.cluster import Cluster
from harness.many_skills import publish_skills
from harness.node import Node, Publisher, Report, arguments, poll
from harness.ports import free_port
from harness.prometheus import Scrape, promtool
from harness.source_sdk import Agent, Call, Retry

CHANNEL = "acme/ops/group"


class Site:
    """A cluster with one tenant."""

    def __init__(self, fleet: Cluster) -> None:
        self.fleet = fleet
        self.check = fleet.report.check
        self.node = fleet.nodes["n1"]
        self.key = self.node.create_tenant("acme")

    def agent(self, name: str) -> Agent:
        return Agent(name, f"http://{self.node.http}", self.key, data_dir=f"{self.node.home}/agents/{name}")

    def total(self, metric: str, **labels: str) -> float:
        return sum(Scrape(node.metrics()).total(metric, **labels) for node in self.fleet.nodes.values())

    def _lines(self, check: str) -> list[dict[str, str]]:
        return [row for name in self.fleet.nodes for row in self.fleet.json(name, "check") if row["check"] == check]

    async def warns(self, check: str, subject: str, command: str) -> None:
        def holds() -> bool:
            lines = self._lines(check)
            fits = [one["result"] == "warning" and subject in one["found"] and command in one["do"] for one in lines]
            return fits == [True] * len(self.fleet.nodes)

        is_seen = await asyncio.to_thread(poll, 90, holds, 0.5)
        self.check(f"every node warns of {subject} in the line {check}", is_seen, self._lines(check)[:1])

    async def clears(self, check: str) -> None:
        is_gone = await asyncio.to_thread(poll, 30, lambda: not self._lines(check), 0.5)
        self.check(f"the line {check} clears", is_gone, self._lines(check)[:1])


async def handle(call: Call) -> str:
    if call.input == "raise":
        raise RuntimeError("a planted failure")
    if call.input == "retry":
        raise Retry
    if call.input == "slow":
        await asyncio.sleep(0.3)
    return "done"


async def failing(s: Site) -> None:
    async with s.agent("flaky") as agent:
        agent.skill("flaky")(handle)
        await agent.start()
        await agent.call("flaky", "slow", timeout=30)
        buckets = [s.total("skill_run_seconds_bucket", skill="acme/flaky", le=le) for le in ("0.25", "30")]
        s.check("a run of 0.3 s is in its bucket", buckets == [0, 1], buckets)
        s.check("and in the node's sum, in seconds", 0.25 < s.total("call_run_seconds_sum") < 30)
        await asyncio.gather(*(agent.call("flaky", "raise", timeout=30) for _ in range(10)), return_exceptions=True)
        s.check("errors count by skill", s.total("skill_calls_total", skill="acme/flaky", outcome="errored") == 10)
        await s.warns("failing", "acme/flaky", "posthouse queue")
        s.check("the alert's gauge agrees", s.total("skills_with_problem", cause="failing_handler") == 1)
        await asyncio.gather(*(agent.call("flaky", "fine", timeout=60) for _ in range(120)))
        await s.clears("failing")
    s.node.posthouse("queue", "delete", "acme/flaky", "--yes")
    counts = [s.total("call_outcomes_total"), s.total("skill_calls_total", skill="acme/flaky")]
    s.check("a deleted queue's last calls still count", counts == [131, 131], counts)


async def backlog_and_dead_letter(s: Site) -> None:
    async with s.agent("worker") as worker:
        worker.skill("mail", attempts=1)(handle)
        await worker.start()
    async with s.agent("caller") as caller:
        await caller.submit("mail", "retry", timeout=600)
    await s.warns("backlog", "acme/mail", "posthouse queue")
    s.check("the alert's gauge agrees", s.total("skills_with_problem", cause="no_worker") == 1)
    s.check("the call waits under its skill's label", s.total("skill_waiting_calls", skill="acme/mail") == 1)
    async with s.agent("worker") as worker:
        worker.skill("mail", attempts=1)(handle)
        await worker.start()
        await s.clears("backlog")
        await s.warns("dead-letters", "acme/mail", "posthouse queue show acme/mail")
    s.check("its wait is measured", s.total("skill_wait_seconds_count", skill="acme/mail") == 1)
    s.node.posthouse("queue", "purge", "acme/mail", "--yes")
    await s.clears("dead-letters")


def commit(s: Site, *bodies: bytes) -> list[str]:
    """Publishes commits of epoch 1 (RFC 9420 section 6.3) on one stream, and returns the refusals."""
    publisher = Publisher(s.node.grpc, s.node.token(s.key), window=1)
    for body in bodies:
        header = b"\x00\x01\x00\x02\x20" + bytes(32) + struct.pack(">Q", 1) + b"\x03\x00\x00"
        publisher.publish(CHANNEL, header + bytes([len(body)]) + body, synced=True)
    publisher.finish()
    return [code for _, code in publisher.refused]


async def stuck_channel(s: Site) -> None:
    s.check("a commit takes its epoch", commit(s, b"bad") + commit(s, b"one", b"two") == ["epoch_taken"] * 2)
    await s.warns("channels", CHANNEL, f"posthouse channel repair {CHANNEL} 1 1")
    s.check("the alert's gauge agrees", s.total("channels_stuck") == 1)
    tries = [("x", "1", "--yes"), ("1", "2", "--yes"), ("1", "1", "--yes")]
    codes = [s.fleet.run("n1", "channel", "repair", CHANNEL, *words).returncode for words in tries]
    s.check("channel repair accepts only the right commit", codes == [2, 6, 0], codes)
    await s.clears("channels")
    s.check("the epoch is open again", commit(s, b"three") == [])


def histograms(s: Site) -> None:
    s.check(
        "every publish is timed",
        poll(10, lambda: s.total("publish_seconds_count") == s.total("messages_published_total") > 0, 0.5),
    )
    s.check("syncs are timed", s.total("store_sync_seconds_count", cause="commit") > 0)
    s.check("replication is timed", (s.total("replication_seconds_sum") > 0) == (len(s.fleet.nodes) > 1))
    for name, node in s.fleet.nodes.items():
        complaints = promtool("check", "metrics", text=node.metrics())
        s.check(f"promtool accepts the metrics of {name}", not complaints, complaints)


def probe_port(report: Report, programs: str, *, has_names: bool) -> None:
    address = f"127.0.0.1:{free_port()}"
    extra = ["--probes", address, "--set", "probes.metrics=true"]
    extra += ["--set", "probes.metrics_names=true"] if has_names else []
    with Node(programs, extra=extra) as node:
        (tenant,) = publish_skills(node, 1)
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
            text = answer.read().decode()
        is_right = (tenant in text) == has_names and "posthouse_call_wait_seconds_count" in text
        report.check(f"the probe port has {'the' if has_names else 'no'} names", is_right and tenant in node.metrics())


def main() -> int:
    a = arguments(__doc__, nodes=3)
    report = Report("metrics-checks")
    if not shutil.which("promtool"):
        return report.absent("promtool is not on PATH")
    with Cluster(a, report, nodes=a.nodes) as fleet:
        fleet.expect("the cluster is at rest", lambda: not fleet.troubles(), 180)
        site = Site(fleet)
        for part in (failing, backlog_and_dead_letter, stuck_channel):
            asyncio.run(part(site))
        histograms(site)
    for has_names in (False, True):
        probe_port(report, a.bin, has_names=has_names)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
