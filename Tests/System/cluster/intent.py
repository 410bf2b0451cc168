#!/usr/bin/env python3
"""A cluster grows to three regions, is drained below its intent, and shrinks on purpose. `check` judges each step."""

# /// rows
# [intent]
# shows = "regions at a join, and warnings below the intended replicas and regions"
# cores = 1
# seconds = 900
# ///

import os
import shutil
import subprocess
import sys

from harness.cluster import EMBEDDED, LAN, Cluster
from harness.cluster_views import checks
from harness.node import Report, arguments

report = Report("intent")


def at_terminal(c: Cluster, answer: str, *words: str) -> tuple[int, str]:
    """Returns the exit code of `posthouse` and its standard error."""
    terminal, other = os.openpty()
    os.write(terminal, f"{answer}\n".encode())
    command = [str(c.programs / "posthouse"), *words]
    done = subprocess.run(command, stdin=other, stdout=subprocess.DEVNULL, stderr=other, timeout=120)
    os.close(other)
    screen = os.read(terminal, 65536).decode()
    os.close(terminal)
    return done.returncode, screen


def everywhere(c: Cluster, check: str, result: str, words: str = "") -> bool:
    lines = [checks(c, name).get(check, {"result": "absent", "found": ""}) for name in c.running()]
    return all(line["result"] == result and words in line["found"] for line in lines)


def regions(c: Cluster) -> dict[str, str]:
    return {node["name"]: node["region"] for node in c.json("eu1", "ring", "show")["nodes"]}


def growth(c: Cluster) -> None:
    c.add("eu1", "cluster.region=eu")
    c.join(c.node("us1"), c.token("--region", "us"))
    c.join(c.node("ap1", "cluster.region=ap"), c.token("--region", "us"))
    c.settle()
    wanted = {"eu1": "eu", "us1": "us", "ap1": "ap"}
    report.check("a token carries a region, and the machine's own wins", regions(c) == wanted, regions(c))
    c.expect("three regions are green", lambda: everywhere(c, "failover", "ok") and everywhere(c, "regions", "ok"))


def mistakes(c: Cluster) -> None:
    node = c.node("eu2")
    join = ["cluster", "join", c.token(), "--no-start", *node.options()]
    for options, question in (([], "has no --region"), (["--region", "ue"], "the new region ue")):
        code, screen = at_terminal(c, "no", *join, *options)
        report.check(f"a terminal is asked: {question}", code == 4 and question in screen, screen)
    warning = c.tool(*join).stderr
    report.check(
        "a script joins with the same token, and is warned", "warning: eu2 has no --region" in warning, warning
    )
    c.nodes["eu2"] = node.start()
    c.expect("check names the node", lambda: everywhere(c, "regions", "warning", "no region is set on eu2"))
    c.settle()


def lose_metadata(c: Cluster) -> None:
    """Starts all nodes without their etcd, as after a restore."""
    nodes = [c[name] for name in c.running()]
    for node in nodes:
        node.kill9()
    for node in nodes:
        shutil.rmtree(f"{node.data}/etcd", ignore_errors=True)
        node.start()
    report.check("the metadata is recovered", c.succeeds("eu1", "metadata", "recover", "--yes"))
    c.settle()


def shrinking(c: Cluster) -> None:
    warning = c.run("eu1", "node", "drain", "ap1").stderr
    report.check("a drain warns of its region", "the intended region ap" in warning, warning)
    c.run("eu1", "node", "drain", "eu2")
    report.check("maintenance can go on", c.run("eu1", "check", "--wait", "3m").returncode == 0)
    for name in ("ap1", "eu2"):
        report.check(f"{name} agrees to stop", c.succeeds(name, "node", "drain", "--yes"))
        c.nodes.pop(name).close()
        report.check(f"{name} is forgotten", c.succeeds("eu1", "node", "forget", name, "--yes"))
    c.restart_all()
    c.expect("the replicas are still missed", lambda: everywhere(c, "failover", "warning", "2 of 3 intended"))
    c.expect("and so is the region", lambda: everywhere(c, "regions", "warning", "the intended region ap"))
    lose_metadata(c)
    c.expect("also after the metadata is lost", lambda: everywhere(c, "regions", "warning", "the intended region ap"))
    advised = checks(c, "us1")["failover"]["do"].rpartition(": posthouse ")[2].split()
    for _ in range(2):
        report.check("the advised resize succeeds", c.run("us1", *advised).returncode == 0, advised)
    c.expect("two nodes are green now", lambda: everywhere(c, "failover", "ok") and everywhere(c, "regions", "ok"))
    c.add("sa1", "cluster.region=sa")
    intent = c.json("us1", "ring", "show")["intent"]
    report.check("a third node raises the intent", intent == {"replicas": 3, "regions": ["eu", "sa", "us"]}, intent)


def embedded(c: Cluster) -> None:
    c.expect("a pair intends three replicas", lambda: everywhere(c, "failover", "warning", "2 of 3 intended"))
    c.run("n2", "cluster", "resize", "n1,n2")
    c.restart_all()
    c.expect("both nodes hear of the embedded store's intent", lambda: everywhere(c, "failover", "ok", "2 replicas"))


def main() -> int:
    a = arguments(__doc__)
    with Cluster(a, report, LAN, nodes=0) as c:
        for part in (growth, mistakes, shrinking):
            part(c)
    with Cluster(a, report, EMBEDDED, nodes=2) as c:
        embedded(c)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
