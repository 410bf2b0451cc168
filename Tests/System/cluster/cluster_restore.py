#!/usr/bin/env python3
"""Restores in a cluster end with all replicas in sync. A replica that is newer than a backup takes over, or stays as
it is until an operator has decided by the command that `posthouse check` names."""

# /// rows
# [cluster-restore]
# shows = "restores end in sync; newer replicas win, or await a decision"
# pages = true
# seconds = 900
# ///

import shutil
import sys

from harness.cluster import NO_FAILOVER, NODES, Cluster
from harness.node import Report, arguments, poll
from harness.restores import Restores


def whole(t: Restores) -> None:
    """All nodes, from backups of different ages."""
    t.back_up("n1")
    t.send("between")
    t.back_up("n2", "n3")
    t.send("lost")
    t.restore(*NODES)
    t.calm("all replicas are in sync without a command")
    t.send("new")
    t.f.nodes["n2"].kill9()
    t.send("after a failover", "n2")
    for name in ("n1", "n3"):
        t.expect(name, "old", "between", "new")
    t.expect("n2", "old", "between", "new", "after a failover")


def one(t: Restores) -> None:
    """One node without failover: at rest, then behind its replicas with either decision."""
    t.back_up("n2")
    t.restore("n2")
    t.calm("a node that lacks nothing is in sync without a command")
    t.back_up("n2")
    t.send("newer", "n2")
    t.restore("n2")
    t.expect_decision()
    # An acknowledgement needs one follower, so the other one may lack the last message.
    newer = t.f.json("n1", "backup", "resolve", "n2")["newer"]
    t.r.check("a follower is newer", newer in (["n1"], ["n3"], ["n1", "n3"]), newer)
    t.apply("n2", "--state", "draining")

    def count_written() -> int:
        """Counts n2's slots that a publish may have changed: the channel's, and the one with the tenant's usage."""
        return sum(t.f.json("n1", "ring", "owner", name)["owner"] == "n2" for name in (t.channels["n2"], "acme"))

    t.f.expect("all other slots leave", lambda: t.f.json("n1", "ring", "show")["moving"] == count_written() > 0, 180)
    t.f["n2"].restart(NO_FAILOVER)
    t.expect_decision()
    mistyped = t.f.run("n1", "backup", "resolve", "n2", "--keep", "both", "--yes")
    t.r.check("a mistyped choice is refused", mistyped.returncode == 2, mistyped.stderr)
    unconfirmed = t.f.run("n1", "backup", "resolve", "n2", "--keep", "backup")
    t.r.check("so is an unconfirmed one", unconfirmed.returncode != 0, unconfirmed.stdout)
    shown = t.f.json("n1", "backup", "resolve", "n2")
    t.r.check("the written slots wait", (shown["slots"], shown["newer"]) == (count_written(), newer), shown)
    t.r.check("keep replicas", t.f.succeeds("n3", "backup", "resolve", "n2", "--keep", "replicas", "--yes"))
    t.apply("n2", "--state", "serving")
    t.calm("all replicas are in sync")
    t.expect("n2", "old", "newer")
    t.r.check("no revocation is in doubt", not t.line("restore"), t.line("restore"))

    t.channels["n2"] = t.f.name_of("n2", "acme/x/")
    t.send("old", "n2")
    t.back_up("n2")
    t.send("dropped", "n2")
    t.restore("n2")
    t.expect_decision()
    for _ in range(2):
        t.r.check("keep backup", t.f.succeeds("n1", "backup", "resolve", "n2", "--keep", "backup", "--yes"))
    t.calm("all replicas are in sync")
    t.send("kept", "n2")
    t.expect("n2", "old", "kept")
    t.r.check("the dropped replicas are not set aside", not t.line("set-aside"))


def absent(t: Restores) -> None:
    """One node, while a follower is lost."""
    t.back_up("n2")
    t.f.nodes["n3"].kill9()
    t.restore("n2")
    t.f.expect("check says that the slots wait", lambda: t.line("recovery").get("result") == "bad")
    t.r.check("the metadata is recovered", t.f.succeeds("n1", "metadata", "recover", "--yes"))
    t.send("new", "n2")
    t.r.check("the follower is forgotten", t.f.succeeds("n1", "node", "forget", "n3", "--allow-loss", "--yes"))
    t.r.check("no slot waits", poll(60, lambda: t.line("node") and not t.line("recovery")), t.line("recovery"))
    t.expect("n2", "old", "new")


def empty(t: Restores) -> None:
    """One backup beside empty nodes."""
    f = t.f
    t.back_up("n2")
    for node in f.nodes.values():
        node.kill9()
    for node in f.nodes.values():
        shutil.rmtree(node.data)
    f.tool("backup", "restore", "--from", f"{f.home}/n2-backup", "--data", f.nodes["n2"].data)
    f["n1"].configure(f"cluster.seeds={f['n2'].cluster_address}")
    for node in f.nodes.values():
        node.begin()
    f.nodes["n2"].finish_start()
    t.r.check("the metadata is recovered", f.succeeds("n2", "metadata", "recover", "--yes"))
    for name in ("n1", "n3"):
        t.r.check(f"{name} is replaced", f.succeeds("n2", "node", "replace", name, "--allow-loss", "--yes"))
    for name in ("n1", "n3"):
        f.nodes[name].finish_start()
    t.calm("all replicas are in sync")
    t.r.check("check asks to repeat revocations", t.line("restore").get("result") == "warning")
    for name in NODES:
        t.expect(name, "old")


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("restores in a cluster")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for case in (whole, one, absent, empty):
        settings = () if case in (whole, empty) else (NO_FAILOVER,)
        if a.only in ("", case.__name__):
            with Cluster(a, r, *settings, own_ca=True) as f:
                case(Restores(r, f))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
