"""Steps of the tests that replace the workers and the nodes of a `Deployment` while calls go on."""

from __future__ import annotations

import asyncio
import collections
import sys
import time
from collections.abc import Awaitable

from harness.cluster_views import whole
from harness.deployment import Deployment, Peer, until
from harness.lazy_package import posthouse
from harness.node import ROOT

# Each is named by the versions of its workers.
SKILLS = ["old", "new", "both"]
KINDS = ("plain", "submitted", "retries", "fails")
REGIONS = ["eu", "us", "asia"]
PROGRAMS = {
    "python": [sys.executable, ROOT / "Tests/System/harness/dispatch_worker.py"],
    "nodejs": ["node", ROOT / "Tests/System/harness/dispatch_worker.mjs"],
}


async def outcome(work: Awaitable[object]) -> str:
    try:
        await work
    except posthouse.PosthouseError as error:
        return f"{error.code}: {error}"
    return "done"


async def calls_go_on(callers: list[Peer], workers: list[Peer], count: int) -> bool:
    """Waits until each caller has so many new results of each skill and kind, and each worker has answered it."""
    began = time.monotonic()

    def has_enough(caller: Peer) -> bool:
        results = caller.events("result", since=began)
        counts = collections.Counter((line["skill"], line["kind"]) for line in results)
        answering = {line.get("worker") for line in results if line["skill"] == "both"}
        has_counts = all(counts[skill, kind] >= count for skill in SKILLS for kind in KINDS)
        return has_counts and all(worker.process.pid in answering for worker in workers)

    return await until(lambda: all(map(has_enough, callers)), 120 + count)


async def upgrade(deployment: Deployment, node: str, programs: str, *settings: str) -> bool:
    await asyncio.to_thread(deployment.cluster[node].restart, *settings, programs=programs)
    return await until(lambda: whole(deployment.cluster))


async def stop(*workers: Peer) -> None:
    for worker in workers:
        worker.process.terminate()
    if not await until(lambda: all(worker.has_ended() for worker in workers)):
        raise RuntimeError(f"workers do not stop: {workers}")


def lanes(deployment: Deployment, skill: str, figure: str) -> dict[str, int]:
    """The lanes in which a figure of `queue show` is not 0."""
    shown = deployment.ask("queue", "show", f"acme/{skill}")
    return {lane["region"]: lane[figure] for lane in shown.get("lanes", []) if lane[figure]}
