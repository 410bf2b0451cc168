#!/usr/bin/env python3
"""A policy reaches every node, and outlasts restarts, failovers and restores.  --only CASES"""

# /// rows
# [policy-storage]
# shows = "policies reach all nodes, and outlast failovers and restores"
# seconds = 900
# [policy-versions]
# shows = "a policy reaches a node of 0.3.0 with its upgrade"
# args = "--only mixed"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 600
# ///

import argparse
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
from typing import Any

from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.cluster_views import line, settled
from harness.credentials import Root, decode
from harness.history import released
from harness.node import Node, Report, Successive, arguments, poll


class Tenant:
    """A tenant with a root, and a credential for each of three agents."""

    def __init__(self, node: Node, name: str) -> None:
        self.name = name
        self.key = node.create_tenant(name)
        self.token = node.token(self.key)
        self.root = Root(str(node.programs), node.home, node.admin, f"http://{node.http}", name)
        self.keys = {agent: decode(self.root.create(agent)).api_key for agent in ("ada", "bob", "job-*")}

    def policy(self, node: Node, *words: str, offline: bool = False) -> dict[str, Any]:
        done = node.posthouse("policy", *words, "--root", str(self.root.file), "-o", "json", offline=offline)
        return json.loads(done.stdout)

    def serial(self, node: Node) -> int | None:
        """The serial in the node's own replica."""
        return node.get("/v1/policy", self.token)[1].get("serial")

    def is_revoked(self, node: Node, agent: str) -> bool:
        return node.get("/v1/account", self.keys[agent])[1].get("code") == "key_revoked"

    def explain(self, node: Node, agent: str, key: str = "") -> dict[str, Any]:
        return node.get(f"/v1/policy/explain?skill={self.name}/quote&agent={agent}", key or self.key)[1]


def restore(node: Node) -> str:
    """Starts the node on its backup, and returns the output of the command."""
    node.kill9()
    shutil.rmtree(node.data)
    command = [node.programs / "posthouse", "backup", "restore", "--from", f"{node.home}/backup", "--data", node.data]
    output = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True, timeout=120)
    node.start()
    return output


def has_restored(node: Node) -> bool:
    entries = pathlib.Path(node.data, "audit.log").read_text().splitlines()
    return any("policy.apply" in entry and '"restore"' in entry and "ada" in entry for entry in entries)


def findings(node: Node) -> str:
    return node.posthouse("check", "-o", "json", check=False).stdout


def single(a: argparse.Namespace, r: Report) -> None:
    with Node(a.bin) as node:
        t = Tenant(node, "acme")
        r.check("a new tenant has no policy", node.get("/v1/policy", t.key) == (200, {"policy": None, "serial": 0}))
        first = t.policy(node, "revoke", "job-*")
        r.check("the first policy revokes a pattern's key", len(first["revoked_keys"]) == 1, first)
        r.check("a token names the serial", node.call("POST", "/v1/tokens", key=t.key)[1].get("policy_serial") == 1)
        node.posthouse("backup", "create", f"{node.home}/backup")
        t.policy(node, "revoke", "ada")
        newest = {"policy": node.get("/v1/policy", t.token)[1]["policy"]}
        r.check("explain names the revocation", "revokes acme/ada" in t.explain(node, "ada")["rule"])
        r.check("and allows another agent", t.explain(node, "bob")["allowed"])
        r.check("but answers no bound key", t.explain(node, "bob", t.keys["bob"]).get("code") == "forbidden")

        output = restore(node)
        r.check("a backup has its policy", t.serial(node) == 1 and not t.is_revoked(node, "ada"))
        warnings = (output, node.log(), findings(node))
        r.check("the restore, the log and check name the remedy", all("policy push" in text for text in warnings))
        offer = node.call("PUT", "/v1/policy", newest, t.keys["bob"])
        r.check("an agent's offer revokes again", offer[0] == 200 and t.is_revoked(node, "ada"), offer[0])
        r.check("and is audited as a restore", poll(5, lambda: has_restored(node)))
        restore(node)
        node.terminate()
        t.policy(node, "push", offline=True)
        node.start()
        r.check("a push to the stopped node does so too", t.serial(node) == 2 and t.is_revoked(node, "ada"))
        t.policy(node, "rotate", "quote")
        r.check("check names an unfinished rotation", "policy activate" in findings(node))
        with Successive(a, node.data, node.admin, ["--takeover"]) as successor:
            answer = successor.call("POST", "/v1/tokens", key=t.key)[1]
            r.check("a hot restart keeps the policy", answer.get("policy_serial") == 3)


def cluster(a: argparse.Namespace, r: Report) -> None:
    if not shutil.which("etcd"):
        return r.skip_part("the failover: no etcd")
    with Cluster(a, r) as f:
        n1, n2, n3 = f.nodes.values()
        t = Tenant(n1, f.name_of("n1", "t"))
        r.check("all nodes confirm a policy", t.policy(n2, "revoke", "job-*")["unconfirmed"] == [])
        r.check("and have it at once", [t.serial(node) for node in (n1, n2, n3)] == [1, 1, 1])
        r.check("any node explains", "revokes" in t.explain(n3, "job-7")["rule"])
        n3.kill9()
        r.check("a node that is down is named", t.policy(n2, "revoke", "ada")["unconfirmed"] == ["n3"])
        r.check("also by check", poll(30, lambda: "n3" in line(f, "n2", "policies"), 1))
        n3.start()
        r.check("it catches up", poll(30, lambda: t.serial(n3) == 2 and not line(f, "n2", "policies"), 1))
        f.expect("the replicas are in sync", lambda: not f.troubles(), 300)
        os.kill(n1.pid, signal.SIGSTOP)
        try:
            r.check("a token reads the policy while the owner is silent", t.serial(n2) == 2)
            r.check("the new owner has the revocation", poll(90, lambda: t.is_revoked(n2, "ada"), 0.5))
            last = t.policy(n3, "revoke", "bob")
            r.check("and continues the serials", (last["serial"], last["unconfirmed"]) == (3, ["n1"]), last)
        finally:
            os.kill(n1.pid, signal.SIGCONT)
        r.check("the former owner catches up", poll(60, lambda: t.serial(n1) == 3, 0.5))


def rollback(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, EMBEDDED, NO_FAILOVER, nodes=2, own_ca=True) as f:
        n1, n2 = f.nodes.values()
        t = Tenant(n1, f.name_of("n2", "t"))
        n2.posthouse("backup", "create", f"{n2.home}/backup")
        t.policy(n1, "revoke", "ada")
        restore(n2)
        f.expect("check names the decision", lambda: "backup resolve" in line(f, "n1", "rollback"))
        r.check("the backup is kept", f.succeeds("n1", "backup", "resolve", "n2", "--keep", "backup", "--yes"))
        first = poll(90, lambda: (status := n2.get("/v1/account", t.keys["ada"])[0]) != 503 and status)
        r.check("the revoked agent is never accepted", first in (401, 403), first)
        r.check("the owner takes the policy back", poll(30, lambda: has_restored(n2)) and t.serial(n2) == 1)
        n1.posthouse("tenant", "delete", t.name, "--yes")
        r.check("the name is used again", f.succeeds("n1", "tenant", "create", t.name))
        t.token = n1.token(f.json("n1", "key", "create", t.name)["api_key"])
        r.check("without the policy", [t.serial(n1), t.serial(n2)] == [0, 0])


def mixed(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, EMBEDDED, NO_FAILOVER, nodes=0, own_ca=True) as f:
        n1 = f.add("n1", programs=released("0.3.0").programs)
        n2 = f.add("n2")
        t = Tenant(n2, poll(120, lambda: settled(f, ("n1", "n2")), 1) and f.name_of("n2", "t"))
        r.check("an older node does not confirm", t.policy(n2, "revoke", "ada")["unconfirmed"] == ["n1"])
        r.check("but refuses the revoked key", t.is_revoked(n1, "ada"))
        r.check("check names it", poll(20, lambda: "older version on n1" in line(f, "n2", "policies"), 1))
        f["n1"].restart()
        r.check("it starts with a replica of the policy's row", poll(30, lambda: t.is_revoked(n1, "ada")))
        n1.programs = n2.programs
        f["n1"].restart()
        r.check("and has the policy once upgraded", poll(30, lambda: t.serial(n1) and not line(f, "n2", "policies"), 1))


def main() -> int:
    a = arguments(__doc__, only="single,cluster,rollback")
    r = Report("storage of policies")
    with tempfile.TemporaryDirectory() as os.environ["XDG_CONFIG_HOME"]:
        for case in (single, cluster, rollback, mixed):
            if case.__name__ in a.only.split(","):
                case(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
