#!/usr/bin/env python3
"""A node with one loop restarts under 1,000 skills of one key, and with a backlog. The skills return without meeting
the rate limit of streams, and the backlog's queue answers without reading its payloads.  --backlog-mb N"""

# /// rows
# [queue-restart]
# shows = "a restart under 1,000 skills of one key, and with a backlog"
# cores = 1
# seconds = 240
# ///

import argparse
import asyncio
import contextlib
import os
import pathlib
import re
import sys
import time

from harness.fixed_node import FixedNode
from harness.node import Report, arguments, poll
from harness.ports import free_port
from harness.source_sdk import Call


async def echo(call: Call) -> object:
    return call.input


def total(name: str, text: str) -> int:
    """Adds up the numbers in the lines that begin with a name."""
    values = re.findall(rf"^{name}\b.* (\d+)$", text, re.MULTILINE)
    if not values:
        raise LookupError(name)
    return sum(map(int, values))


async def many_skills(report: Report, node: FixedNode, key: str) -> None:
    async with contextlib.AsyncExitStack() as stack:
        for first in range(0, 1_000, 100):
            worker = await stack.enter_async_context(node.agent(f"worker{first}", key))
            for number in range(first, first + 100):
                worker.skill(f"s{number}")(echo)
            await worker.start()
        node.restart()
        is_back = await asyncio.to_thread(poll, 60, lambda: node.served_skills() == 1_000, 0.5)
        caller = await stack.enter_async_context(node.agent("caller", key))
        numbers = list(range(0, 1_000, 25))
        results = await asyncio.gather(*(caller.call(f"s{number}", number, timeout=60) for number in numbers))
        report.check("1,000 skills return", is_back and results == numbers)
        refused = total("posthouse_streams_refused_total", node.metrics())
        report.check("no stream is refused", refused == 0, refused)


async def backlog(report: Report, node: FixedNode, key: str, megabytes: int) -> None:
    request = os.urandom(1_000_000)
    async with node.agent("worker", key) as worker:
        worker.skill("large")(echo)
        await worker.start()
    async with node.agent("caller", key) as caller:
        for first in range(0, megabytes, 8):
            await asyncio.gather(*(caller.submit("large", request, key=str(first + n)) for n in range(8)))
    node.restart()
    began = time.monotonic()
    async with node.agent("caller", key) as caller:
        await caller.submit("large", b"", key="next")
    report.number(f"a queue of {megabytes} MB answers after {time.monotonic() - began:.1f} s")
    read = total("rchar", pathlib.Path(f"/proc/{node.pid}/io").read_text()) >> 20
    report.check("the node has read at most 48 MiB by then", read <= 48, f"{read} MiB")


async def run(a: argparse.Namespace, report: Report, node: FixedNode) -> None:
    key = node.create_tenant("acme")
    await backlog(report, node, key, a.backlog_mb)
    await many_skills(report, node, key)


def main() -> int:
    a = arguments(__doc__ or "", backlog_mb=200)
    report = Report("queue-restart")
    with FixedNode(a.bin, keep=a.keep, extra=["--set", "loops=1", "--registry", f"127.0.0.1:{free_port()}"]) as node:
        asyncio.run(run(a, report, node))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
