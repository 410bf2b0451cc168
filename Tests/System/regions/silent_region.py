#!/usr/bin/env python3
"""Three regions with TLS. Each in turn is frozen, and new agents whose list begins with it get their first result.

The first of them also waits for the cluster's failover. The later ones are timed against the same list with all regions
up.  --silent REGION,...  --most-delay SECONDS (0: the times are only printed)"""

# /// rows
# [silent-region]
# shows = "new agents list a frozen region first, over TLS"
# args = "--silent eu"
# tier = "ci"
# cores = 1.5
# seconds = 400
# [silent-region-timed]
# shows = "each frozen region costs new agents 1 s at most"
# args = "--most-delay 1"
# alone = true
# seconds = 900
# [silent-region-wasm]
# shows = "the module passes a frozen region"
# args = "--backend wasm --silent eu"
# needs = ["module"]
# cores = 1.5
# seconds = 400
# ///

import argparse
import asyncio
import itertools
import statistics
import sys
import time

from harness.backend import use_backend
from harness.cluster import NODES, stopped
from harness.cluster_views import whole
from harness.deployment import Deployment, deployed, until
from harness.node import Report, arguments
from harness.serving import echo

REGIONS = ["eu", "us", "ap"]
SAMPLES = 5
CALLERS = itertools.count()


async def first_result(deployment: Deployment, url: str) -> float:
    """Returns the seconds from a new agent's start to its first result."""
    name = f"caller{next(CALLERS)}"
    began = time.monotonic()
    async with deployment.agent(name, url=url) as caller:
        if (result := await caller.call("echo", name)) != name:
            raise ValueError(f"{name} got the result {result!r}")
        return time.monotonic() - began


async def median_time(deployment: Deployment, url: str) -> float:
    return statistics.median([await first_result(deployment, url) for _ in range(SAMPLES)])


async def freeze(report: Report, deployment: Deployment, region: str, most_delay: float) -> None:
    index = REGIONS.index(region)
    url = ",".join(deployment.urls[index:] + deployment.urls[:index])
    report.check(f"the replicas are in sync before {region} freezes", await until(lambda: whole(deployment.cluster)))
    usual = await median_time(deployment, url)
    with stopped(deployment.cluster[NODES[index]].pid):
        (first,) = await asyncio.gather(first_result(deployment, url), return_exceptions=True)
        if not report.check(f"an agent gets past the silent {region}", type(first) is float, first):
            return
        later = await median_time(deployment, url)
    report.number(f"{region}: usually {usual:.2f} s; silent: {first:.2f} s during the failover, then {later:.2f} s")
    if most_delay:
        report.check(f"a silent {region} costs at most {most_delay:g} s", later - usual <= most_delay)


async def run(a: argparse.Namespace, report: Report, deployment: Deployment) -> None:
    async with deployment.agent("worker") as worker:
        worker.skill("echo")(echo)
        await worker.start()
        for region in a.silent.split(","):
            await freeze(report, deployment, region, a.most_delay)


def main() -> int:
    a = arguments(__doc__ or "", silent=",".join(REGIONS), most_delay=0.0, backend="")
    use_backend(a.backend)
    report = Report("silent-region")
    with deployed(a, regions=list(REGIONS)) as deployment:
        asyncio.run(run(a, report, deployment))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
