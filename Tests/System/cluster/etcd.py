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

from harness.cluster import lives, stopped
from harness.fleet import THREE, Fleet, Traffic
from harness.node import Report, arguments


def members_stop(r: Report, f: Fleet, key: str, seconds: int) -> None:
    with Traffic(f, key), stopped(f.member(leader := f.leader())):
        f.expect("with the leader's process stopped, its node changes the ring", lambda: f.ring_changes(leader))
        time.sleep(seconds)
        with stopped(*(f.member(name) for name in THREE if name != leader)):
            f.expect(
                "with all members stopped, check says what waits",
                lambda: (row := f.finding("n2"))["result"] == "bad" and "failover, joins and moves" in row["found"],
            )
            r.check("so does a metric", "posthouse_cluster_etcd_away 1" in f.nodes["n2"].metrics())
            time.sleep(seconds)
    f.expect("the ring changes when they go on", lambda: f.ring_changes(*THREE))


def restart_without_etcd(r: Report, f: Fleet, key: str) -> None:
    with stopped(f.member("n1"), f.member("n2")):
        refused = f.stage("n3")
        r.check("without a majority a change is refused", refused.returncode == 5 and "etcd" in refused.stderr)
        f.nodes["n3"].kill9()
        f.nodes["n3"].start()
        with Traffic(f, key) as traffic:
            f.expect("a node that restarts meanwhile serves", lambda: traffic.rounds >= 15)
    f.expect("all members are back", lambda: f.votes(*THREE))


def node_dies(f: Fleet, name: str, returns: bool) -> None:
    member, others = f.member(name), [n for n in THREE if n != name]
    f.nodes[name].kill9()
    f.expect(f"kill -9 of {name} ends its etcd", lambda: member and not lives(member))
    f.expect(f"the ring changes without {name}", lambda: f.ring_changes(*others))
    if not returns:
        return
    f.expect("so does the signing key", lambda: f.succeeds(others[0], "signing-key", "rotate", "--yes"))
    f.nodes[name].start()
    f.expect(f"{name} votes again", lambda: f.votes(*THREE))


def main() -> int:
    a = arguments(__doc__, outage=300)
    r, is_proof = Report("etcd"), a.counts == "proof"
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    with Fleet(a, r) as f:
        f.form()
        key = f.nodes["n2"].create_tenant("acme")
        member = f.member("n3")
        ports = subprocess.run(["ss", "-Htuanp"], capture_output=True, text=True, check=True).stdout
        r.check("a member uses no port", f"pid={f.nodes['n3'].pid}," in ports and f"pid={member}," not in ports)
        r.check("nor the node's environment", b"PATH" not in pathlib.Path(f"/proc/{member}/environ").read_bytes())
        os.kill(member, signal.SIGKILL)
        f.expect("a killed member is started again", lambda: f.member("n3") not in (0, member) and f.votes(*THREE))
        members_stop(r, f, key, a.outage if is_proof else 0)
        if is_proof:
            restart_without_etcd(r, f, key)
        for name in THREE if is_proof else ("n1",):
            node_dies(f, name, returns=is_proof)
        if is_proof:
            with Traffic(f, key) as traffic:
                f.expect("all nodes take each other's tokens", lambda: traffic.rounds >= 6)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
