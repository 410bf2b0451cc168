#!/usr/bin/env python3
"""A large job crosses slow links that lose packets, with TLS and credentials. No node fails over, and another tenant's
jobs go on. With --timed 1, 99 % of those must finish within 3 s. --keyed 0 makes the large job a plain call.
harness/region_transfer.py describes the --cases. Needs root.

The links carry 20 Mbit/s and lose 0.5 % of their packets. Only `make proof` sends 32 MiB."""

# /// rows
# [defaults]
# needs = ["root"]
# alone = true
# [region-slow-links]
# shows = "large jobs on lossy links: no failover"
# args = "--mib 6"
# seconds = 1500
# [region-slow-timed]
# shows = "32 MiB; small jobs take 3 s at most"
# args = "--timed 1"
# tier = "proof"
# seconds = 4200
# [region-slow-bbr]
# shows = "32 MiB with BBR; small jobs take 3 s at most"
# args = "--timed 1 --congestion bbr"
# tier = "proof"
# seconds = 4200
# ///

import functools
import sys

from harness import region_lab
from harness.node import Report, arguments
from harness.region_transfer import LOSS_PERCENT, MBITS, MIB, slow_down, transfer

CASES = "near-request,near-result,far-request,far-result"
SMALL_JOB_SECONDS = 3


async def check_all(r, a, lab):
    slow_down(lab, a.mbits, a.loss_percent)
    earlier = lab.failovers()
    for case in a.cases.split(","):
        found = await transfer(lab, case, a.mib, bool(a.keyed))
        found.large.check(r, f"{case}, {a.mib:g} MiB")
        found.neighbour.check(r, f"{case}, the other tenant")
        r.check(f"{case}: no node fails over", not found.failovers, found.failovers[:4] or "")
        median, p99, worst = map(found.small_seconds, (0.5, 0.99, 1))
        r.number(f"{case}: {found.seconds:.0f} s; small jobs: median {median:.1f}, p99 {p99:.1f}, worst {worst:.1f} s")
        if a.timed:
            r.check(f"{case}: 99 % of the small jobs finish within {SMALL_JOB_SECONDS} s", p99 <= SMALL_JOB_SECONDS)
    if a.loss_percent:
        r.check("the links have lost packets", lab.wan.dropped, lab.wan.dropped)
    r.check("no node has failed over in the whole run", lab.failovers() == earlier)


def main():
    links = {"mbits": MBITS, "loss_percent": LOSS_PERCENT, "congestion": "cubic"}
    a = arguments(__doc__, layout="1+1+1", cases=CASES, mib=MIB, keyed=1, timed=0, **links)
    r = Report("region-slow-links")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    options = {"delays_from_start": True, "congestion": a.congestion, "is_secure": True}
    region_lab.run(functools.partial(check_all, r, a), a.bin, region_lab.layout(a.layout), **options)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
