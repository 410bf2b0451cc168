#!/usr/bin/env python3
"""What `posthouse check` says while slots have no quorum, while a node is down, and after one backup is restored beside
empty nodes. The remedies that it prints are carried out."""

# /// rows
# [check-outages]
# shows = "check and its remedies: no quorum, a node down, a restore"
# seconds = 600
# ///

import os
import shutil
import signal
import sys

from harness.cluster import NO_FAILOVER, Cluster
from harness.cluster_views import line
from harness.node import Report, arguments


def quorum(r: Report, f: Cluster) -> None:
    for name in ("n2", "n3"):
        os.kill(f.nodes[name].pid, signal.SIGSTOP)
    f.expect("with both followers paused, slots have no quorum", lambda: "no quorum" in line(f, "n1", "slots"), 30)
    for name in ("n2", "n3"):
        os.kill(f.nodes[name].pid, signal.SIGCONT)
    f.expect("when they continue, all is well", lambda: not f.troubles(), 120)
    for name in ("n2", "n3"):
        f.nodes[name].kill9()
    f.expect("with both down, etcd does not answer", lambda: line(f, "n1", "metadata").startswith("bad"))
    r.check("and slots have no quorum", "no quorum" in line(f, "n1", "slots"))
    r.check("nothing says that channels are served", "are served" not in f.run("n1", "check").stdout)
    f.nodes["n2"].start()
    f.expect("one follower makes a quorum", lambda: (text := line(f, "n1", "slots")) and "no quorum" not in text)


def node_down(r: Report, f: Cluster) -> None:
    def says(check: str, result: str, remedy: str) -> bool:
        text = line(f, "n1", check)
        return text.startswith(result) and text.endswith(remedy)

    f.nodes["n3"].kill9()
    f.expect("n3's slots fail over, and none is said to move", lambda: says("slots", "warning", "start n3"))
    f.expect("its replicas are a warning at first", lambda: says("copies", "warning", "start n3"), 20)
    f.expect("etcd misses its member", lambda: says("metadata", "warning", "start n3, or forget what is lost"))
    f.expect("after a minute without progress they are bad", lambda: says("copies", "bad", "start n3"), 90)
    table = f.run("n1", "check").stdout
    problems = [row.split()[0] for row in table.splitlines() if row.split()[1] in ("warning", "bad")]
    r.check("the table has one finding for all that", set(problems) - {"tenants"} == {"members"}, table)
    denied = f.tool("tenant", "show", "acme", "--data", f["n3"].data, check=False)
    r.check("n3's directory denies no tenant", denied.returncode == 5 and "n1 or n2" in denied.stderr, denied.stderr)
    f.nodes["n3"].start()
    f.expect("starting n3 repairs all of it", lambda: not f.troubles(), 120)
    f.nodes["n3"].kill9()
    f.expect("forgetting n3 is said to lose nothing", lambda: says("members", "bad", "posthouse node forget NODE"))
    r.check("and that command succeeds", f.succeeds("n1", "node", "forget", "n3", "--yes"))
    f.nodes.pop("n3").close()
    f.expect("then all is well", lambda: not f.troubles(), 120)


def restore(r: Report, f: Cluster) -> None:
    f.nodes["n2"].create_tenant("acme")
    f.nodes["n2"].posthouse("backup", "create", f"{f.home}/backup")
    for node in f.nodes.values():
        node.kill9()
    for node in f.nodes.values():
        shutil.rmtree(node.data)
    f.tool("backup", "restore", "--from", f"{f.home}/backup", "--data", f.nodes["n2"].data)
    f["n1"].configure(f"cluster.seeds={f['n2'].cluster_address}")
    for node in f.nodes.values():
        node.begin()
    f.nodes["n2"].finish_start()
    r.check("the metadata is recovered", f.succeeds("n2", "metadata", "recover", "--yes"))
    for name in ("n1", "n3"):
        r.check(f"{name} is replaced", f.succeeds("n2", "node", "replace", name, "--allow-loss", "--yes"))
    f.expect("the restored node is ready", lambda: f.nodes["n2"].get("/readyz")[0] == 200)
    r.check("check says to repeat revocations", line(f, "n2", "restore").startswith("warning"))


def drained_disk(r: Report, f: Cluster) -> None:
    for name in ("n1", "n2", "n3"):
        f[name].restart(NO_FAILOVER)
    f.expect("without failover the cluster is at rest", lambda: not f.troubles(), 120)
    r.check("n3 is drained", f.succeeds("n1", "ring", "stage", "n3", "--state", "draining"))
    f.succeeds("n1", "ring", "apply", "--version", str(f.json("n1", "ring", "plan")["version"]))
    f.expect("its slots leave", lambda: f.json("n1", "ring", "show")["moving"] == 0, 120)
    f.nodes["n3"].kill9()
    shutil.rmtree(f.nodes["n3"].data)
    f.nodes["n3"].begin()
    f.expect("check finds the empty disk", lambda: line(f, "n1", "data").startswith("bad"))
    advice = next(row["do"] for row in f.json("n1", "check") if row["check"] == "data")
    r.check("and offers no --allow-loss", advice.endswith("posthouse node replace n3 --yes"), advice)
    r.check("that command succeeds", f.succeeds("n1", "node", "replace", "n3", "--yes"))
    f.expect("and the disk is accepted", lambda: line(f, "n1", "node") and not line(f, "n1", "data"))


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("check in outages")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for case in (quorum, node_down, restore, drained_disk):
        if a.only in ("", case.__name__):
            with Cluster(a, r, own_ca=True) as f:
                f.expect("the cluster is at rest", lambda: not f.troubles())
                case(r, f)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
