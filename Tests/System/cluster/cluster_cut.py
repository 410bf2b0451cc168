#!/usr/bin/env python3
"""Three real nodes, each in a network namespace of its own. `posthouse check`, asked of any of them, says that two do
not reach each other though the third reaches both, that two have one relay id, and that all is well again afterwards.
With detours it only warns, and the two work together. Needs root."""

# /// rows
# [cluster-cut]
# shows = "check tells of two nodes that only a third reaches"
# tier = "proof"
# needs = ["root"]
# seconds = 180
# ///

import argparse
import json
import sys

from harness.cluster import Cluster
from harness.cluster_node import ClusterNode
from harness.lan import Lan
from harness.network import enter_own_network
from harness.node import Report, arguments, poll


def checked(node: ClusterNode) -> dict[str, dict]:
    return {row["check"]: row for row in json.loads(node.posthouse("check", "-o", "json", check=False).stdout)}


def run(report: Report, a: argparse.Namespace, net: Lan, detours: bool) -> None:
    with Cluster(a, report, f"cluster.detours={str(detours).lower()}", nodes=1, lan=net) as cluster:
        # The second and the third go by one name among relays.
        three = [cluster["n1"], *(cluster.add(name, "federation.relay_id=same") for name in ("n2", "n3"))]

        def every(check: str, result: str, named: set[str], seconds: float = 20) -> bool:
            return poll(
                seconds,
                lambda: all(
                    (row := checked(node).get(check)) and row["result"] == result and set(row["nodes"]) <= named
                    for node in three
                ),
                0.3,
            )

        report.check("links are well", every("links", "ok", set()), checked(three[0]))
        report.check(
            "every node says that two have one relay id",
            every("relays", "warning", set())
            and "n2, n3 have the same relay id" in checked(three[0])["relays"]["found"],
            checked(three[0]).get("relays"),
        )
        report.check("the metadata has its three members", every("metadata", "ok", set(), 60), checked(three[0]))
        net.cut(1, 2)
        net.cut(2, 1)
        report.check(
            "n2 and n3 are cut from each other: every node says so",
            every("links", "warning" if detours else "bad", {"n2", "n3"}, 40),
            [checked(node).get("links") for node in three],
        )
        if detours:
            counts = [node.gauge("cluster_detours") for node in three]
            report.check("each of the two has one detour", counts == [0, 1, 1], counts)
            for name in ("metadata", "copies"):
                report.check(
                    f"{name}: all is well over the detour", every(name, "ok", set(), 30), checked(three[1]).get(name)
                )
            made = [
                node.posthouse("tenant", "create", f"org-{node.name}-{i}", check=False)
                for node in three
                for i in range(8)
            ]
            report.check("every node makes tenants, whoever owns them", not any(done.returncode for done in made))
        members = json.loads(three[0].posthouse("node", "ls", "-o", "json").stdout)
        report.check("though all are alive", {row["member"] for row in members} == {"self", "alive"}, members)
        net.heal()
        report.check(
            "healed, all is well", every("links", "ok", set(), 40), [checked(node).get("links") for node in three]
        )


def main() -> int:
    a = arguments(__doc__)
    report = Report("cut links")
    if reason := enter_own_network():
        return report.skip(f"NOT RUN: {reason}")
    try:
        net = Lan(3)
    except RuntimeError as error:
        return report.skip(f"NOT RUN: {error}")
    try:
        for detours in (True, False):
            run(report, a, net, detours)
    finally:
        net.close()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
