#!/usr/bin/env python3
"""A change of trust closes the open links of a node that has lost it, and fails no call otherwise: with an own CA, as
examples/compatibility/own-ca says, and in a managed cluster, whose credentials and cards get the new CA."""

# /// rows
# [cluster-trust]
# shows = "a change of trust closes open links, and fails no call"
# pages = true
# alone = true  # A forwarded sign-in has 5 s, which a starved machine can exceed.
# seconds = 1200
# ///

import collections
import concurrent.futures
import contextlib
import json
import logging
import os
import pathlib
import re
import shutil
import subprocess
import sys
import threading
import time

from harness.cluster import LAN, NODES, Cluster
from harness.credentials import decode
from harness.node import ROOT, poll
from harness.package import run_cases, use_package

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent  # noqa: E402

SKILLS = [f"echo{number}" for number in range(6)]
CLOSED = "closed a connection whose certificate is no longer trusted"
RELOADED = "certificate of the cluster reloaded"


class OwnCluster(Cluster):
    """Three nodes with certificates of `tls issue`. Each has a folder of its name in `home` as its cert_dir."""

    def start(self):
        self.tool("tls", "init", "--name=prod")
        for name in NODES:
            self.tool(
                "tls", "issue", f"--node={name}", f"--out=certs-{name}", f"--host={name}.example.org", "--days=90"
            )
            shutil.copytree(f"{self.home}/certs-{name}", f"{self.home}/{name}")
            self.add(name, f"cluster.cert_dir={self.home}/{name}")
        self.settle()

    def follow(self, procedure, names, after_step=lambda: None):
        """Runs the manual's blocks, with cp for scp, and waits for these nodes after each."""
        page = (ROOT / "examples/compatibility/own-ca/README.md").read_text()
        blocks = re.findall(rf"<!-- run: {procedure} on desk -->\n```bash\n(.*?)```", page, re.DOTALL)
        assert blocks, procedure
        for block in blocks:
            before = {name: self[name].log().count(RELOADED) for name in names}
            script = re.sub(r"scp (\S+) root@(\S+):/etc/posthouse/cluster/", r"cp \1 \2/", block)
            assert "root@" not in script, script
            script = script.replace("n1 n2 n3", " ".join(names))
            variables = os.environ | {"PATH": f"{self.programs}:{os.environ['PATH']}"}
            subprocess.run(["bash", "-ec", script], cwd=self.home, env=variables, check=True, stdout=subprocess.DEVNULL)
            assert poll(60, lambda seen=before: all(self[name].log().count(RELOADED) > seen[name] for name in names)), (
                block
            )
            after_step()

    def terms(self):
        shown = [json.loads(self.tool("tls", "show", f"{name}/node.pem", "-o", "json").stdout) for name in self.nodes]
        return [
            (one["node_id"], one["subject"], one["cluster"], one["hosts"], round(one["days_left"], -1)) for one in shown
        ]


@contextlib.contextmanager
def calling(case, cluster):
    """Calls skills that have one attempt, and signs in at each node without retries. Yields a wait for more calls."""
    served = [f"--serve={skill}" for skill in SKILLS]
    files = [pathlib.Path(cluster.credential("worker", *served)), pathlib.Path(cluster.credential("caller"))]
    key = cluster["n1"].create_tenant("plain")
    counts = collections.Counter()
    failures = []
    times = []
    done = threading.Event()

    def repeat(name):
        while not done.wait(0.02 if name in SKILLS else 0.1):
            began = time.monotonic()
            try:
                assert caller.call(name, "hello", timeout=60) == "hello" if name in SKILLS else cluster[name].token(key)
            except Exception as error:
                failures.append(f"{name} at {time.strftime('%T')} after {time.monotonic() - began:.1f} s: {error!r}")
            times.append((time.monotonic() - began, time.strftime("%T")))
            counts[name] += 1

    def go_on():
        before = counts.copy()
        assert poll(120, lambda: all(counts[name] > before[name] + 30 for name in names)), failures[:3]

    names = [*SKILLS, *cluster.nodes]
    with BlockingAgent(credential=files[0]) as worker, BlockingAgent(credential=files[1]) as caller:
        for skill in SKILLS:
            worker.skill(skill, description="Echoes.", attempts=1)(lambda call: time.sleep(0.03) or call.input)
        worker.start()
        with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
            pool.map(repeat, names)
            try:
                go_on()
                yield go_on
                go_on()
            finally:
                done.set()
    case.report.number(f"{case.name}: {len(times)} calls, the longest {max(times)[0]:.1f} s until {max(times)[1]}")
    case.same(f"{case.name}: no call fails", failures[:5], [])


def connections(cluster, name):
    """Returns the established connections between a node and the other nodes, as pairs of addresses."""
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]

    def of(node):
        sockets = set()
        for descriptor in pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                sockets.add(os.readlink(descriptor))
        return {(row[1], row[2]) for row in rows if row[3] == "01" and f"socket:[{row[9]}]" in sockets}

    return of(cluster[name]) & {
        pair[::-1] for other in cluster.running() if other != name for pair in of(cluster[other])
    }


def check_cut_off(case, cluster, before, reason):
    case.report.number(f"{case.name}: n3 had {len(before)} connections")
    case.check("every connection of n3 is closed", before and poll(30, lambda: not before & connections(cluster, "n3")))
    refusal = re.compile(f"a handshake between nodes failed.*{reason}")
    case.check(
        f"new ones are refused as {reason}", poll(60, lambda: refusal.search(cluster["n1"].log() + cluster["n2"].log()))
    )


def own_ca(case):
    cluster = case.enter_context(OwnCluster(ARGUMENTS, case.report, LAN, nodes=0, own_ca=True))
    cluster.start()
    terms = cluster.terms()
    with calling(case, cluster) as go_on:
        cluster.follow("renew-own", ["n1"], go_on)
        case.check("a renewal closes no link", not any(CLOSED in node.log() for node in cluster.nodes.values()))
        before = connections(cluster, "n1")
        cluster.follow("replace-own-ca", list(cluster.nodes), go_on)
        case.check(
            "no link of the old CA remains", before and poll(30, lambda: not before & connections(cluster, "n1"))
        )
    case.same("the certificates say what they said", cluster.terms(), terms)
    cluster.restart_all()
    case.same("all nodes start again", len(cluster.running()), 3)
    seen = []
    cluster.follow("replace-own-ca", ["n1", "n2"], lambda: seen.append(connections(cluster, "n3")))
    check_cut_off(case, cluster, seen[0] | seen[1], "other_authority")


def managed(case):
    cluster = case.enter_context(Cluster(ARGUMENTS, case.report, LAN))
    partner = case.enter_context(Cluster(ARGUMENTS, case.report, nodes=1))
    n1 = cluster["n1"]
    card = n1.json("federation", "card", "acme.example")["card"]
    n1.posthouse("federation", "add", partner["n1"].json("federation", "card", "globex.example")["card"])

    def holders(*words):
        shown = n1.json("tls", "replace-ca", *words)
        return shown["old_ca_credentials"], shown["unknown_ca_credentials"], shown["old_ca_peers"]

    def renew(name, *words, at=n1):
        """Returns whether the renewed credential has exactly the cluster's CA."""
        file = pathlib.Path(cluster.home, f"{name}.cred")
        at.posthouse(
            "credential", "renew", str(file), "--root", cluster.root, "--out", str(file), "--timeout=60s", *words
        )
        return "".join(decode(file.read_text()).authority_pem.split()) == "".join(
            pathlib.Path(n1.authority).read_text().split()
        )

    def adopted(count):
        texts = (record.getMessage() for record in case.log.records if record.levelno == logging.INFO)
        return sum("uses its renewed credential" in text for text in texts) >= count

    with calling(case, cluster) as go_on:
        cluster.credential("idle")
        cluster.credential("proxied", "--url=https://127.0.0.1:1")
        case.check(
            "another cluster of the same name does not change a credential's CA", renew("idle", at=partner["n1"])
        )
        named = ["acme/caller", "acme/idle", "acme/worker"]
        case.same("replace-ca names the holders of the old CA", holders(), (named, 0, ["globex.example"]))
        go_on()
        case.check("a new CA closes no link", not any(CLOSED in node.log() for node in cluster.nodes.values()))
        case.check("an offline renewal keeps the CA", not renew("caller", "--offline"))
        case.check("and counts as unknown", poll(60, lambda: holders("--status")[1] == 1, 1), holders("--status"))
        case.check("a renewal embeds the present CA", renew("caller") and renew("worker"))
        case.check("running agents adopt it", poll(60, lambda: adopted(3)))
    case.check("the card gets the new CA", n1.json("federation", "card")["card"] != card)
    case.same(
        "which the peer may lack", n1.json("tls", "replace-ca", "--status")["unknown_ca_peers"], ["globex.example"]
    )
    cluster.restart_all()
    case.same("after a restart, only the unrenewed credential is named", holders("--status"), (["acme/idle"], 0, []))
    before = connections(cluster, "n3")
    n1.posthouse("node", "evict", "n3", "--yes")
    check_cut_off(case, cluster, before, "not_in_roster")


if __name__ == "__main__":
    sys.exit(run_cases("cluster-trust", ARGUMENTS, [own_ca, managed]))
