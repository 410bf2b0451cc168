#!/usr/bin/env python3
"""Real nodes run their own etcd. The third join moves the metadata; the ring changes without the founder (ci) and
without each node in turn (proof). With one and with all members stopped (ci: until `check` notices; proof: 5 minutes
each), publishing, reading, tokens and look-ups see no error."""

# /// rows
# [etcd]
# shows = "the nodes' own etcd: nodes killed, members stopped, and agents see no error"
# seconds = 240
# full = 1200
# http3 = true
# ///

import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

from harness import etcd
from harness.cluster import NODES, Cluster, stopped
from harness.node import Report, arguments
from harness.steady_use import Traffic
from harness.usage import lives


def members_stop(r: Report, f: Cluster, key: str, seconds: int) -> None:
    with Traffic(f, key), stopped(etcd.member(f, leader := etcd.leader(f))):
        f.expect("with the leader's process stopped, its node changes the ring", lambda: etcd.ring_changes(f, leader))
        time.sleep(seconds)
        with stopped(*(etcd.member(f, name) for name in NODES if name != leader)):
            f.expect(
                "with all members stopped, check says what waits",
                lambda: (
                    (row := etcd.finding(f, "n2"))["result"] == "bad" and "failover, joins and moves" in row["found"]
                ),
            )
            r.check("so does a metric", "posthouse_cluster_etcd_away 1" in f.nodes["n2"].metrics())
            time.sleep(seconds)
    f.expect("the ring changes when they go on", lambda: etcd.ring_changes(f, *NODES))


def restart_without_etcd(r: Report, f: Cluster, key: str) -> None:
    with stopped(etcd.member(f, "n1"), etcd.member(f, "n2")):
        refused = etcd.stage(f, "n3")
        r.check("without a majority a change is refused", refused.returncode == 5 and "etcd" in refused.stderr)
        f.nodes["n3"].kill9()
        f.nodes["n3"].start()
        with Traffic(f, key) as traffic:
            f.expect("a node that restarts meanwhile serves", lambda: traffic.rounds >= 15)
    f.expect("all members are back", lambda: etcd.votes(f, *NODES))


def node_dies(f: Cluster, name: str, returns: bool) -> None:
    member, others = etcd.member(f, name), [n for n in NODES if n != name]
    f.nodes[name].kill9()
    f.expect(f"kill -9 of {name} ends its etcd", lambda: member and not lives(member))
    f.expect(f"the ring changes without {name}", lambda: etcd.ring_changes(f, *others))
    if not returns:
        return
    f.expect("so does the signing key", lambda: f.succeeds(others[0], "signing-key", "rotate", "--yes"))
    f.nodes[name].start()
    f.expect(f"{name} votes again", lambda: etcd.votes(f, *NODES))


def main() -> int:
    a = arguments(__doc__, outage=300)
    r, is_proof = Report("etcd"), a.counts == "proof"
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    with Cluster(a, r, nodes=0, own_ca=True) as f:
        for name in NODES:
            # This directory is longer than the path of a Unix socket may be.
            f.add(name, data=f"{f.home}/{name}-{'x' * 100}")
        f.expect("the third node's join gives etcd three voters", lambda: etcd.votes(f, *NODES))
        f.settle()
        key = f.nodes["n2"].create_tenant("acme")
        member = etcd.member(f, "n3")
        ports = subprocess.run(["ss", "-Htuanp"], capture_output=True, text=True, check=True).stdout
        r.check("a member uses no port", f"pid={f.nodes['n3'].pid}," in ports and f"pid={member}," not in ports)
        r.check("nor the node's environment", b"PATH" not in pathlib.Path(f"/proc/{member}/environ").read_bytes())
        os.kill(member, signal.SIGKILL)
        f.expect(
            "a killed member is started again",
            lambda: etcd.member(f, "n3") not in (0, member) and etcd.votes(f, *NODES),
        )
        members_stop(r, f, key, a.outage if is_proof else 0)
        if is_proof:
            restart_without_etcd(r, f, key)
        for name in NODES if is_proof else ("n1",):
            node_dies(f, name, returns=is_proof)
        if is_proof:
            with Traffic(f, key) as traffic:
                f.expect("all nodes take each other's tokens", lambda: traffic.rounds >= 6)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
