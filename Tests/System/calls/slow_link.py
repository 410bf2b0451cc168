#!/usr/bin/env python3
"""A caller, and then a worker, is behind a proxy of 1 Mbit/s with deep buffers. While a large request and its result
pass, small calls of the same skill stay quick and short leases hold. So they do when a large call is cancelled."""

# /// rows
# [defaults]
# pages = true
# cores = 1
# seconds = 240
# [slow-link]
# shows = "at 1 Mbit/s, a large payload holds up neither small calls nor renewals"
# [slow-link-wasm]
# shows = "the module at 1 Mbit/s"
# args = "--backend wasm"
# needs = ["module"]
# ///

import asyncio
import contextlib
import os
import queue
import socket
import sys
import threading
import time

from harness.api_proxy import Tap
from harness.backend import use_backend
from harness.node import Node, Report, arguments
from harness.source_sdk import Agent, Call

BYTES_PER_SECOND = 125_000
LARGE_BYTES = 1_200_000
# A piece needs over 8 s on the link.
LEASE_SECONDS = 3
SMALL_CALL_SECONDS = 2


class SlowLink(Tap):
    """Reads at once, and passes the bytes on slowly."""

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        buffer: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()

        def deliver() -> None:
            with contextlib.suppress(OSError):
                for due, data in iter(buffer.get, None):
                    time.sleep(max(due - time.monotonic(), 0))
                    target.sendall(data)
                target.shutdown(socket.SHUT_WR)

        threading.Thread(target=deliver, daemon=True).start()
        free_at = 0.0
        with contextlib.suppress(OSError):
            while data := source.recv(1460):
                free_at = max(free_at, time.monotonic()) + len(data) / BYTES_PER_SECOND
                buffer.put((free_at, data))
        buffer.put(None)


async def slowest_small_call(caller: Agent, skill: str, beside: asyncio.Task, seconds: float) -> float:
    """Calls until the task is done, or for a time."""
    end = time.monotonic() + seconds
    slowest = 0.0
    while not beside.done() and (began := time.monotonic()) < end:
        await caller.call(skill, "small", timeout=60)
        slowest = max(slowest, time.monotonic() - began)
        await asyncio.wait([beside], timeout=0.1)
    return slowest


async def check_side(report: Report, node: Node, key: str, slow_url: str, side: str) -> None:
    skill = f"slow-{side}"
    attempts = set()
    may_finish = asyncio.Event()

    def agent(name: str) -> Agent:
        url = slow_url if name == side else f"http://{node.edge}"
        return Agent(name, url, key, data_dir=f"{node.home}/{skill}/{name}")

    async def handle(call: Call) -> object:
        attempts.add(call.attempt)
        if call.input == "long":
            await may_finish.wait()
        return call.input

    async with agent("worker") as worker, agent("caller") as caller:
        worker.skill(skill, lease=LEASE_SECONDS)(handle)
        await worker.start()
        await caller.call(skill, "first")
        long = asyncio.create_task(caller.call(skill, "long", timeout=120))
        payload = os.urandom(LARGE_BYTES)
        began = time.monotonic()
        large = asyncio.create_task(caller.call(skill, payload, timeout=60))
        slowest = await slowest_small_call(caller, skill, large, 60)
        share = 2 * LARGE_BYTES / BYTES_PER_SECOND / (time.monotonic() - began)
        report.number(f"{skill}: small calls take at most {slowest:.2f} s, the payload has {share:.0%} of the link")
        report.check(f"{skill}: small calls pass the payload", slowest < SMALL_CALL_SECONDS, slowest)
        report.check(f"{skill}: the payload returns at the link's rate", await large == payload and 0.6 < share < 1)

        large = asyncio.create_task(caller.call(skill, payload, timeout=60))
        await slowest_small_call(caller, skill, large, 1)
        large.cancel()
        slowest = await slowest_small_call(caller, skill, long, LEASE_SECONDS + 1)
        report.check(f"{skill}: small calls pass a cancelled payload", slowest < SMALL_CALL_SECONDS, slowest)
        may_finish.set()
        report.check(f"{skill}: no lease is lost", await long == "long" and attempts == {1}, attempts)


async def run(report: Report, node: Node) -> None:
    key = node.create_tenant("acme")
    with SlowLink(node.edge) as link:
        await asyncio.gather(*(check_side(report, node, key, link.url, side) for side in ("caller", "worker")))


def main() -> int:
    a = arguments(__doc__ or "", backend="")
    use_backend(a.backend)
    report = Report("slow-link")
    with Node(a.bin, keep=a.keep, extra=["--set", "edge=127.0.0.1:0"]) as node:
        asyncio.run(run(report, node))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
