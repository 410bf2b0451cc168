#!/usr/bin/env python3
"""The chart's pods form exactly one cluster: in 20 cold starts, on empty volumes, at new addresses. Needs root."""

# /// rows
# [helm-starts]
# shows = "20 cold starts, empty volumes, new addresses: one cluster"
# tier = "proof"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 2400
# ///

import itertools
import random
import sys

from harness import release
from harness.pod import get
from harness.release import Release

NAMES = ("posthouse-0", "posthouse-1", "posthouse-2")
COLD_STARTS = 20


def has_tenant(r: Release, tenant: str) -> bool:
    return all(pod.execute("posthouse", "tenant", "show", tenant).returncode == 0 for pod in r.pods.values())


def cold_starts(r: Release) -> None:
    """Every order of the pods, at once and seconds apart, with names that are up to 4 s old."""
    r.helm("install")
    r.require("helm install gives three ready pods", lambda: r.is_ready(3))
    chance, orders = random.Random(1), itertools.cycle(itertools.permutations(NAMES))
    for number in range(1, COLD_STARTS + 1):
        r.stop(*NAMES)
        r.wipe(*NAMES)
        before, gap = r.bootstraps(), chance.choice([0, 0, 0.3, 2])
        r.kubelet.dns_lag = chance.choice([0, 1, 4])
        for place, name in enumerate(next(orders)):
            r.start(name, after=place * gap)
        r.require(f"cold start {number}: the pods are ready", lambda: r.is_ready(3))
        r.posthouse("tenant", "create", "acme", pod=chance.choice(NAMES))
        found = r.bootstraps() - before, {tuple(r.nodes(name)) for name in NAMES}, has_tenant(r, "acme")
        r.report.check(f"cold start {number}: one cluster", found == (1, {NAMES}, True), found)
    r.report.number(f"{COLD_STARTS} cold starts")
    r.uninstall()


def restarts(r: Release, advertise: str) -> None:
    r.kubelet.dns_lag = 5
    r.helm("install", f"advertise={advertise}")
    r.require(f"by {advertise}: the cluster forms", lambda: r.is_settled(3))
    r.posthouse("tenant", "create", "acme")
    before = r.bootstraps()
    founder = next(name for name, pod in r.pods.items() if '"bootstrapping a cluster"' in pod.log())
    second, third = (name for name in NAMES if name != founder)

    def is_whole() -> bool:
        return r.is_settled(3) and has_tenant(r, "acme") and r.bootstraps() == before

    r.stop(*NAMES)
    r.start(*NAMES)
    r.require(f"by {advertise}: all pods are killed, and return at new addresses", is_whole)
    r.stop(founder)
    r.wipe(founder)
    r.start(founder)
    r.require(f"by {advertise}: the first node returns with an empty volume, and is refilled", is_whole)

    r.stop(*NAMES)
    r.wipe(founder, second)
    r.start(founder, second)
    r.require(
        "two empty pods find each other",
        lambda: all("2 of 3" in get(r.pods[name].address, 8081, "/startupz")[1] for name in (founder, second)),
    )
    # Each round of the election looks the seed up, and a few rounds decide it.
    answers = r.kubelet.bridge.answers
    answers.clear()
    r.require("they keep looking", lambda: all(answers[r.pods[name].address] >= 15 for name in (founder, second)))
    probes = [get(r.pods[founder].address, 8081, path)[0] for path in ("/livez", "/readyz/reads")]
    r.report.check("they live, are not ready, and bootstrap nothing", (probes, r.bootstraps()) == ([200, 503], before))
    r.start(third)
    r.require("they find the third one's cluster", lambda: tuple(r.nodes(founder)) == tuple(r.nodes(second)) == NAMES)
    repairs = [["metadata", "recover"], *(["node", "replace", name, "--allow-loss"] for name in (founder, second))]
    for words in repairs:
        r.require(" ".join(words), lambda w=words: r.pods[third].execute("posthouse", *w, "--yes").returncode == 0, 60)
    r.require("after the manual's repair it is the same cluster", is_whole)
    r.uninstall()


PARTS = {"cold": cold_starts, "hostname": lambda r: restarts(r, "hostname"), "ip": lambda r: restarts(r, "ip")}

if __name__ == "__main__":
    sys.exit(release.main("helm-starts", __doc__, PARTS))
