#!/usr/bin/env python3
"""Under a memory limit, one tenant uploads from many agents, works off large backlogs in many skills, leaves messages
incomplete, and never reads its results. The node stays within the limit, and serves another tenant all the while."""

# /// rows
# [memory-budget]
# shows = "a tenant's large payloads under 128 MiB, beside another tenant"
# seconds = 300
# ///

import argparse
import asyncio
import contextlib
import logging
import os
import re
import subprocess
import sys
import time
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from harness.batch_stream import BatchStream, prefixed
from harness.node import Node, Report, Stubs, arguments, poll
from harness.program import Program
from harness.relay import Relay, Tenant
from harness.session_frames import frame

PAYLOAD = os.urandom(1_000_000)
SKILLS = [f"skill-{number}" for number in range(40)]
CALLS_OF_AGENT = 8
SERVICE = "/posthouse.v1.QueueService/"


async def checksum(call: Any) -> str:
    return str(zlib.crc32(call.input))


async def bystander(tenant: Tenant) -> AsyncIterator[float]:
    """Makes large calls from the first step to the second, which returns the seconds of the longest."""
    agent = await tenant.agent("other").open()
    agent.skill("sum")(checksum)
    await agent.start()
    is_over = asyncio.Event()

    async def call_steadily() -> float:
        longest = 0.0
        while not is_over.is_set():
            sent = time.monotonic()
            await agent.call("sum", PAYLOAD[:100_000], timeout=30)
            longest = max(longest, time.monotonic() - sent)
            await asyncio.sleep(0.1)
        return longest

    calls = asyncio.create_task(call_steadily())
    yield 0
    is_over.set()
    seconds = await calls
    await agent.close()
    yield seconds


def record_mib(node: Node) -> int:
    # du fails if a file vanishes meanwhile, but still prints the total.
    return int(subprocess.run(["du", "-sm", f"{node.data}/runs"], capture_output=True).stdout.split()[0])


class Trial:
    """The tenant acme causes the load."""

    def __init__(self, report: Report, relay: Relay, a: argparse.Namespace) -> None:
        self.report = report
        self.relay = relay
        self.limit_mib: int = a.limit
        self.agents: int = a.agents
        self.node = relay.nodes["n1"]
        self.acme = relay.create_tenant("acme")
        self.other = relay.create_tenant("globex")
        self.key: str = relay.ask("key", "create", "acme")["api_key"]
        self.jobs: list[tuple[str, str]] = []

    def metric(self, name: str) -> float:
        pages = "".join(node.metrics() for node in self.relay.running())
        return sum(map(float, re.findall(rf"(?m)^posthouse_memory_{name} (\S+)", pages)))

    async def expect(self, claim: str, condition: Callable[[], object]) -> None:
        self.report.check(claim, await asyncio.to_thread(poll, 60, condition, 0.2))

    async def watch(self, name: str, load: Awaitable[None]) -> None:
        """Runs a load beside the other tenant's large calls, any failure of which ends the test."""
        with Program(bystander, self.other) as calls:
            calls.step()
            before = self.relay.usage()
            await load
            used = self.relay.usage() - before
            longest = calls.step()
        peak = max(node.usage().own_peak_mib for node in self.relay.running())
        self.report.number(f"{name}: {used.seconds:.0f} s, CPU {used.cpu:.1f} s, longest other call {longest:.2f} s")
        self.report.check(f"{name}: the node stays within its limit", peak <= self.limit_mib, f"{peak} MiB")

    async def work(self) -> None:
        async with self.acme.agent("worker") as worker, self.acme.agent("caller") as caller:
            for skill in SKILLS:
                worker.skill(skill, concurrency=16)(checksum)
            await worker.start()
            results = {await caller.handle(skill, key).result() for skill, key in self.jobs}
        if self.jobs:
            self.report.check("each request arrives whole", results == {str(zlib.crc32(PAYLOAD))}, results)

    async def upload(self) -> None:
        async def submit(agent: Any, number: int) -> None:
            skill = SKILLS[number % len(SKILLS)]
            self.jobs.append((skill, (await agent.submit(skill, PAYLOAD, wait=150)).key))

        async with contextlib.AsyncExitStack() as stack:
            agents = [await stack.enter_async_context(self.acme.agent("caller", n)) for n in range(self.agents)]
            await asyncio.gather(*(submit(agent, n) for n, agent in enumerate(agents * CALLS_OF_AGENT)))

    def abandon(self, method: str, messages: list[Any], count: int) -> None:
        """Sends the messages on each of some streams, and then neither reads nor writes."""
        token = self.node.token(self.key)
        output = b"".join(prefixed(message.SerializeToString()) for message in messages)
        closed = self.metric("closed_streams_total")
        with contextlib.ExitStack() as stack:
            for _ in range(count):
                stream = stack.enter_context(contextlib.closing(BatchStream(self.node.grpc, SERVICE + method, token)))
                stream.output += output
                with contextlib.suppress(ConnectionError):
                    while stream.output:
                        stream.exchange(0.001)
            self.report.check("such streams are closed", poll(30, lambda: self.metric("closed_streams_total") > closed))

    async def leave_incomplete(self) -> None:
        fragments = [frame("FRAGMENT", attachment=1, transfer=number, data=PAYLOAD) for number in range(1, 9)]
        await asyncio.to_thread(self.abandon, "Session", fragments, self.agents)

    async def never_read(self) -> None:
        ids: list[bytes] = []

        async def large_result(call: Any) -> bytes:
            ids.append(bytes.fromhex(call.id))
            return PAYLOAD * 5

        async with self.acme.agent("worker") as agent:
            agent.skill("large")(large_result)
            await agent.start()
            job = await agent.submit("large", b"")
            await job.result()
            request = Stubs.queue().QueueRequest
            requests = [
                request(kind="KIND_OPEN", queue="acme/large"),
                request(kind="KIND_FOLLOW", id=ids[0], tag=1, bytes=4 << 20),
            ]
            frames = [frame("MESSAGE", attachment=1, data=one.SerializeToString()) for one in requests]
            await asyncio.to_thread(self.abandon, "Session", frames, 2 * self.agents)
            self.report.check("the tenant is served again", await agent.call("large", b"", timeout=60) == PAYLOAD * 5)

    async def run(self) -> None:
        await self.work()
        await self.watch("uploads", self.upload())
        self.report.number(f"{self.metric('closed_streams_total'):.0f} streams were closed")
        self.node.kill9()
        self.node.start()
        closed = self.metric("closed_streams_total")
        await self.watch("backlogs", self.work())
        self.report.check("the worker is only slowed", self.metric("closed_streams_total") == closed)
        nodes = self.relay.running()
        await self.expect("the disk comes back", lambda: max(map(record_mib, nodes)) < 8)
        await self.watch("incomplete messages", self.leave_incomplete())
        await self.watch("unread results", self.never_read())
        self.report.check("the log names the cause", "tenant acme has more payloads in flight" in self.node.log())
        await self.expect("no payload stays counted", lambda: self.metric("payload_bytes") == 0)
        await self.expect("the memory comes back", lambda: self.node.usage().own_mib < self.limit_mib // 2)
        self.report.number(f"at the end: {self.node.usage().own_mib} MiB")


def main() -> int:
    a = arguments(__doc__ or "", nodes=1, limit=128, agents=24, tls=0)
    report = Report("memory-budget")
    logging.getLogger("posthouse").setLevel(logging.ERROR)
    with contextlib.ExitStack() as stack:
        settings = ["rate.requests_burst=10000"]
        relay = Relay(stack, a.bin, a.nodes, settings=settings, limit_mib=a.limit, tls=bool(a.tls), keep=a.keep)
        asyncio.run(Trial(report, relay, a).run())
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
