#!/usr/bin/env python3
"""Agents commit all at once over three real nodes, round after round: new keys, members that come, go and come back.
Each epoch has one commit, all agents end in one group, nobody starves and no message is lost; then the same while nodes
are killed with -9 and come back. 20 agents and 3 rounds (ci), 50 agents and 200 rounds (proof).

Faulty members are not covered."""

# /// rows
# [mls-race]
# shows = "agents commit all at once over three nodes, also while nodes are killed"
# programs = ["agentproof"]
# cores = 1
# seconds = 240
# full = 7200
# http3 = true
# ///

import argparse
import json
import random
import shutil
import subprocess
import sys
import threading
import time
import urllib.request

from harness.cluster import EMBEDDED, Cluster
from harness.disks import state_folder
from harness.node import Report, _die_with_parent, arguments

NODES = ["n1", "n2", "n3"]


def tenant(cluster: Cluster) -> tuple[str, str]:
    """API key, and a JWT for a day."""
    answer = cluster.json("n1", "tenant", "create", "acme")
    assert answer, "no tenant"
    key = answer["api_key"]
    request = urllib.request.Request(
        f"http://{cluster['n1'].http}/v1/tokens", data=b'{"ttl_seconds": 86400}', method="POST"
    )
    request.add_header("Authorization", f"Bearer {key}")
    request.add_header("Content-Type", "application/json")
    with urllib.request.urlopen(request, timeout=10) as reply:
        return key, json.loads(reply.read())["token"]


class Killer(threading.Thread):
    """Kills one node after the other with -9, and brings each back."""

    def __init__(self, cluster: Cluster, pause: float) -> None:
        super().__init__(daemon=True)
        self.cluster, self.pause = cluster, pause
        self.over = threading.Event()
        self.kills = 0

    def run(self) -> None:
        while not self.over.wait(self.pause * random.uniform(0.5, 1.5)):
            node = NODES[self.kills % len(NODES)]
            self.cluster[node].kill9()
            self.kills += 1
            time.sleep(random.uniform(0, 0.5))
            self.cluster[node].start()

    def end(self) -> None:
        self.over.set()
        self.join(120)


def race(
    report: Report,
    a: argparse.Namespace,
    cluster: Cluster,
    tokens: tuple[str, str],
    what: str,
    agents: int,
    rounds: int,
) -> None:
    state = state_folder()
    places = ";".join(f"{node.grpc},{node.http}" for node in cluster.nodes.values())
    command = [f"{a.bin}/agentproof", "race", "--nodes", places, "--key", tokens[0], "--jwt", tokens[1]]
    command += ["--agents", str(agents), "--rounds", str(rounds), "--state", state, "--channel", f"acme/race/{what}"]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, preexec_fn=_die_with_parent)
    killer = Killer(cluster, 0.5 if a.counts == "ci" else 10) if what == "kills" else None
    lines: list[str] = []
    assert process.stdout
    for line in process.stdout:
        lines.append(line.strip())
        if line.startswith("ROUND") and (a.counts == "ci" or len(lines) % 10 == 0):
            print(f"     {line.strip()}", flush=True)
        if killer and line.startswith("READY"):
            killer.start()
    status = process.wait()
    if killer:
        killer.end()
        report.check("nodes were killed meanwhile", killer.kills > 0, f"{killer.kills} kills")
        report.check("and have all started again", len(cluster.running()) == len(NODES))
    done = lines[-1] if lines else "nothing was said"
    found = sum(line.startswith("ROUND") for line in lines)
    report.check(f"{what}: {agents} agents, one group after each round", status == 0 and found == rounds, done)
    if status == 0:
        report.number(f"{what}: {done.removeprefix('DONE ')}")
    if not a.keep:
        shutil.rmtree(state, ignore_errors=True)


def main() -> int:
    a = arguments(__doc__, agents=0, rounds=0, only="calm,kills")
    report = Report("agents that race")
    agents = a.agents or (20 if a.counts == "ci" else 50)
    rounds = a.rounds or (3 if a.counts == "ci" else 200)
    with Cluster(a, report, EMBEDDED) as cluster:
        tokens = tenant(cluster)
        for what in a.only.split(","):
            race(report, a, cluster, tokens, what, agents, rounds)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
