#!/usr/bin/env python3
"""etcd's members follow their nodes: process takeover, lost and damaged data, lost disks, backups, a forgotten founder,
drained nodes, a majority lost for good. Changes made at all nodes at once lose nothing, and etcd's history is
compacted."""

# /// rows
# [etcd-members]
# shows = "members over takeover, lost disks, backups, a lost majority"
# tier = "proof"
# seconds = 1200
# ///

import concurrent.futures
import os
import pathlib
import shutil
import signal
import sys

from harness import etcd
from harness.cluster import NODES, Cluster
from harness.node import Report, arguments
from harness.steady_use import Traffic
from harness.usage import lives


def data(f: Cluster, name: str) -> list[pathlib.Path]:
    """The folders with a member's data on this node."""
    return [one for one in pathlib.Path(f.nodes[name].data).glob("etcd/*") if one.is_dir()]


def expect_replaced(f: Cluster, name: str, old: list[pathlib.Path], why: str) -> None:
    f.expect(f"a member {why} is replaced", lambda: data(f, name) not in ([], old) and etcd.votes(f, *NODES))
    f.report.check("its old data is gone", len(data(f, name)) == 1)


def conflicts(r: Report, f: Cluster) -> None:
    def stage(name: str) -> list[int]:
        return [f.run(name, "ring", "stage", name, "--weight", str(101 + turn)).returncode for turn in range(50)]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        codes = [code for some in pool.map(stage, NODES) for code in some]
    weights = [node["weight"] for node in f.json("n1", "ring", "plan")["nodes"]]
    r.check("150 changes at three nodes at once succeed", set(codes) == {0} and weights == [150] * 3, weights)
    f.expect("the ring changes", lambda: etcd.ring_changes(f, *NODES))
    member = next(pathlib.Path(f.nodes["n1"].data).glob("etcd/*/member/snap/db"))
    r.check("etcd was compacted", b"finishedCompactRev" in member.read_bytes())


def takeover(r: Report, f: Cluster) -> None:
    node, member, old = f.nodes["n2"], etcd.member(f, "n2"), data(f, "n2")
    before = node.process
    node.extra.append("--takeover")
    node.start()
    node.extra.pop()
    r.check("a process that is taken over ends with its etcd", before.wait(30) == 0 and not lives(member))
    f.expect("the successor runs the same member", lambda: etcd.votes(f, *NODES) and data(f, "n2") == old)


def disks(r: Report, f: Cluster) -> None:
    shutil.rmtree((old := data(f, "n3"))[0])
    os.kill(etcd.member(f, "n3"), signal.SIGKILL)
    expect_replaced(f, "n3", old, "without its data")
    f.nodes["n2"].kill9()
    for log in (old := data(f, "n2"))[0].glob("member/wal/*.wal"):
        log.write_bytes(b"\x20" + bytes(7) + os.urandom(4096))
    f.nodes["n2"].start()
    expect_replaced(f, "n2", old, "with a damaged log")
    old = data(f, "n1")
    f.nodes["n1"].kill9()
    shutil.rmtree(f.nodes["n1"].data)
    f["n1"].configure("cluster.found_after=30s")
    f.nodes["n1"].start()
    f.expect(
        "node replace accepts the founder's empty disk",
        lambda: f.run("n2", "node", "replace", "n1", "--allow-loss", "--yes").returncode == 0 or data(f, "n1"),
    )
    expect_replaced(f, "n1", old, "on a lost disk")
    r.check("the cluster has kept its etcd", etcd.metadata(f, "n1")["generation"] == 1)


def folder(r: Report, f: Cluster) -> None:
    old = data(f, "n2")
    shutil.rmtree(old[0].parent)
    expect_replaced(f, "n2", old, "whose folder is deleted while it runs")
    for entry in (old := data(f, "n3"))[0].parent.iterdir():
        shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
    expect_replaced(f, "n3", old, "whose folder is emptied while it runs")
    f.nodes["n1"].kill9()
    f.expect("the two new members are a quorum", lambda: etcd.ring_changes(f, "n2", "n3"))


def retire(r: Report, f: Cluster, *names: str) -> None:
    """The manual's commands for removing nodes, each step for all of them before the next."""
    for name in names:
        r.check(f"{name} is drained", f.succeeds("n1", "node", "drain", name))
    for name in names:
        f.expect(f"{name} knows it", lambda n=name: f.json(n, "node", "show", n)["ring"] == "draining")
    for name in names:
        r.check(f"{name} agrees to stop", f.succeeds(name, "node", "drain", "--yes"))
        f.expect("and exits", lambda n=name: not f.nodes[n].running())
    for name in names:
        r.check(f"{name} is forgotten", f.succeeds("n1", "node", "forget", name, "--yes"))
        f.nodes.pop(name).close()


def shrinking(r: Report, f: Cluster) -> None:
    """From five nodes to one. Only the first has a weight, so no slot has to move."""
    for name in ("n2", "n3", "n4", "n5"):
        f.add(name, "cluster.weight=0")
        if name == "n3":
            f.expect("the first three vote", lambda: etcd.votes(f, *NODES))
    for leaving, staying in ((("n2", "n3"), ("n1", "n4", "n5")), (("n4",), ("n1", "n5")), (("n5",), ("n1",))):
        retire(r, f, *leaving)
        f.expect(f"the voters are {', '.join(staying)}", lambda names=staying: etcd.votes(f, *names))
        f.expect("the ring changes", lambda names=staying: etcd.ring_changes(f, *names))
    f["n1"].restart()
    f.expect(
        "the last node restarts with its etcd",
        lambda: etcd.votes(f, "n1") and etcd.metadata(f, "n1")["generation"] == 1,
    )


def backups(r: Report, f: Cluster) -> None:
    def restore(*names: str) -> None:
        for name in names:
            f.nodes[name].kill9()
        for name in names:
            shutil.rmtree(f.nodes[name].data)
            f.tool("backup", "restore", "--from", f"{f.home}/{name}-backup", "--data", f.nodes[name].data)
            f.nodes[name].begin()
        for name in names:
            f.nodes[name].finish_start()

    key = f.nodes["n1"].create_tenant("acme")
    for name in NODES:
        f.nodes[name].posthouse("backup", "create", f"{f.home}/{name}-backup")
    old = data(f, "n2")
    restore("n2")
    expect_replaced(f, "n2", old, "on a restored node")
    restore(*NODES)
    f.expect(
        "three restored nodes make a new etcd",
        lambda: etcd.votes(f, *NODES) and etcd.metadata(f, "n1")["generation"] == 2,
    )
    f.expect("the ring changes", lambda: etcd.ring_changes(f, *NODES))
    with Traffic(f, key) as traffic:
        f.expect("the restored tenant is served", lambda: traffic.rounds >= 3)


def forgetting(r: Report, f: Cluster) -> None:
    f.add("n4")
    f.expect(
        "a node without a member changes the ring", lambda: etcd.ring_changes(f, "n4") and not etcd.member(f, "n4")
    )
    r.check("the founder is forgotten", f.succeeds("n4", "node", "forget", "n1", "--allow-loss", "--yes"))
    f.expect("the fourth node takes its place in etcd", lambda: etcd.votes(f, "n2", "n3", "n4"))
    f.expect("the founder changes nothing", lambda: etcd.stage(f, "n1").returncode != 0)
    f.expect("and gives up its member", lambda: not etcd.member(f, "n1") and not data(f, "n1"))
    r.check("it is taken in again", f.succeeds("n3", "node", "join", "n1"))
    f.expect("and changes the ring", lambda: etcd.ring_changes(f, "n1"))


def recovery(r: Report, f: Cluster) -> None:
    refused = f.run("n3", "metadata", "recover", "--yes")
    r.check("an etcd that works is not recovered", refused.returncode == 6, refused.stderr)
    for name in ("n1", "n2"):
        f.nodes[name].kill9()
    f.expect("without two of three, check names the way out", lambda: "metadata recover" in str(etcd.finding(f, "n3")))
    r.check("which wants to be confirmed", f.run("n3", "metadata", "recover").returncode != 0)
    done = f.run("n3", "metadata", "recover", "--yes")
    r.check("the last node recovers the metadata", done.returncode == 0, done.stderr)
    f.expect("and changes the ring", lambda: etcd.ring_changes(f, "n3"))
    for name in ("n1", "n2"):
        f.nodes[name].begin()
    for name in ("n1", "n2"):
        f.nodes[name].finish_start()
    f.expect(
        "an old majority that returns joins the new etcd",
        lambda: etcd.votes(f, *NODES) and {etcd.metadata(f, name)["generation"] for name in NODES} == {2},
    )
    f.expect("all go by one map", lambda: etcd.ring_changes(f, *NODES))


def last_node(r: Report, f: Cluster) -> None:
    """The manual's commands for two lost machines."""
    key = f.nodes["n3"].create_tenant("acme")
    f.expect("all copies are whole", lambda: all(row["result"] == "ok" for row in f.json("n3", "check")))
    for name in ("n1", "n2"):
        f.nodes[name].kill9()
    r.check("the last node recovers", f.succeeds("n3", "metadata", "recover", "--yes"))
    for name in ("n1", "n2"):
        r.check(f"and forgets {name}", f.succeeds("n3", "node", "forget", name, "--allow-loss", "--yes"))
    f.expect("it has the tenant", lambda: f.nodes["n3"].call("POST", "/v1/tokens", key=key)[0] // 100 == 2)
    f.add("n4")
    f.add("n5")
    f.expect("two new nodes make etcd whole", lambda: etcd.votes(f, "n3", "n4", "n5"))


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("etcd members")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for steps in ((conflicts, takeover, disks), (folder,), (backups,), (recovery, forgetting), (last_node,)):
        if wanted := [step for step in steps if a.only in ("", step.__name__)]:
            with Cluster(a, r, own_ca=True) as f:
                for step in wanted:
                    step(r, f)
    if a.only in ("", "shrinking"):
        with Cluster(a, r, nodes=1) as f:
            shrinking(r, f)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
