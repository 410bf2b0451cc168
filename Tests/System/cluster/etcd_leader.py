#!/usr/bin/env python3
"""Three nodes in network namespaces. The node with etcd's leader is killed, paused or cut off, and another node changes
the metadata at once, in one try: within 1.5 s at the median of 10 rounds (proof). Needs root."""

# /// rows
# [etcd-leader]
# shows = "the ring changes when etcd's leader is killed, paused, cut"
# args = "--counts proof"
# tier = "proof"
# needs = ["root"]
# alone = true
# seconds = 900
# ///

import contextlib
import shutil
import statistics
import sys
import time
from collections.abc import Iterator

from harness import etcd
from harness.cluster import NODES, Cluster, stopped
from harness.lan import Lan
from harness.network import enter_own_network
from harness.node import Report, arguments


@contextlib.contextmanager
def fault(kind: str, f: Cluster, net: Lan, name: str) -> Iterator[None]:
    node, place = f.nodes[name], NODES.index(name)
    if kind == "killed":
        node.kill9()
        yield
        node.start()
    elif kind == "paused":
        with stopped(node.pid):
            yield
    else:
        for other in {0, 1, 2} - {place}:
            net.cut(place, other)
        yield
        net.heal()


def main() -> int:
    a = arguments(__doc__)
    r, is_proof = Report("etcd leader"), a.counts == "proof"
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    if reason := enter_own_network():
        return r.skip(f"NOT RUN: {reason}")
    with contextlib.closing(Lan(3)) as net, Cluster(a, r, lan=net) as f:
        for kind in ("killed", "paused", "cut off"):
            times = []
            for _ in range(10 if is_proof else 1):
                # Nodes learn the members' roles once a second.
                time.sleep(2.5)
                f.expect("three members vote", lambda: etcd.votes(f, *NODES))
                leader = etcd.leader(f)
                with fault(kind, f, net, leader):
                    began = time.monotonic()
                    done = etcd.stage(f, next(name for name in NODES if name != leader))
                    times.append(time.monotonic() - began)
                r.check(f"a change succeeds with the leader's node {kind}", done.returncode == 0, done.stderr)
            r.number(f"{kind}: median {statistics.median(times):.2f} s, longest {max(times):.2f} s")
            if is_proof:
                r.check("within 1.5 s", statistics.median(times) <= 1.5)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
