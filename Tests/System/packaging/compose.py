#!/usr/bin/env python3
"""The three nodes of ops/compose under podman: calls survive the loss of one, and `down` and `up`. Needs root."""

# /// rows
# [compose]
# shows = "the Compose file under podman: calls survive the loss of a node"
# tier = "proof"
# needs = ["root", "network", "module"]
# pages = true
# cores = 1.5
# seconds = 2400
# ///

import json
import shutil
import subprocess
import sys

from harness import kubernetes
from harness.artifacts import artifact
from harness.node import ROOT, Report, arguments, poll
from harness.outside import Outside, create_credential, is_healthy
from harness.podman import Podman, unavailable

FILE = ROOT / "ops/compose/compose.yaml"
NODES = [f"posthouse_n{number}_1" for number in (1, 2, 3)]
URLS = "http://127.0.0.1:8080,http://127.0.0.1:8081,http://127.0.0.1:8082"


def posthouse(engine: Podman, *words: str) -> subprocess.CompletedProcess[str]:
    return engine.run("podman", "exec", NODES[1], "posthouse", *words, check=False)


def up(report: Report, engine: Podman) -> int:
    """Returns how many nodes have bootstrapped a cluster."""
    engine.run("podman-compose", "--in-pod=false", "up", "--no-build", "--detach")

    def is_up() -> bool:
        listed = [one["grpc"] for one in json.loads(posthouse(engine, "node", "ls", "-o", "json").stdout or "[]")]
        return listed == [f"127.0.0.1:{5000 + i}" for i in range(3)] and all(is_healthy(engine, node) for node in NODES)

    is_cluster = poll(240, is_up, 2)
    log = engine.run("podman", "logs", *NODES).stderr
    report.check(
        "all are healthy, and list each other's published ports", is_cluster, "" if is_cluster else log[-3000:]
    )
    return log.count('"bootstrapping a cluster"')


def check_redundant(report: Report, engine: Podman) -> None:
    good = poll(240, lambda: posthouse(engine, "check").returncode == 0, 2)
    report.check("posthouse check finds no problem", good, "" if good else posthouse(engine, "check").stdout)


def check_cluster(report: Report, engine: Podman, outside: Outside) -> None:
    report.check("one cluster is bootstrapped", up(report, engine) == 1)
    for node in NODES:
        engine.podman("exec", node, "posthouse", "backup", "create", "/var/backups/posthouse/first")
    check_redundant(report, engine)
    engine.podman("exec", NODES[0], "posthouse", "tenant", "create", "acme")
    credential = create_credential(engine, NODES[0], URLS)
    with outside.worker(CREDENTIAL=credential):
        outside.check_call("a call from the host", "--key=first", CREDENTIAL=credential)
        # Each node dies in turn, so one of them owns the queue.
        for node in NODES:
            engine.podman("kill", node)
            outside.check_call(f"a call without {node}", CREDENTIAL=credential)
            report.check(
                "which has stayed down", engine.podman("inspect", "--format={{.State.Running}}", node) == "false"
            )
            engine.podman("start", node)
            check_redundant(report, engine)
    engine.podman("stop", "--time=60", *NODES)
    report.check("SIGTERM stops them with 0", engine.podman("wait", *NODES).split() == ["0"] * 3)
    engine.run("podman-compose", "--in-pod=false", "down")
    report.check("after down and up it is the same cluster", up(report, engine) == 0)
    outside.check_call("it has the first result, without a worker", "--key=first", CREDENTIAL=credential)
    backups = [engine.podman("exec", node, "ls", "/var/backups/posthouse") for node in NODES]
    report.check("and the backups", backups == ["first"] * 3, backups)


def main() -> int:
    a = arguments(__doc__)
    report = Report("compose")
    if why := unavailable():
        return report.skip(why)
    if kubernetes.install():
        done = subprocess.run([kubernetes.PROGRAMS / "docker-compose", "-f", FILE, "config", "--quiet"], check=False)
        report.check("Docker Compose accepts the file", done.returncode == 0)
    else:
        report.skip_part("Docker Compose's validation (ops/dev/kubernetes cannot install it)")
    with Podman() as engine:
        engine.load(artifact(a.bin, "image"))
        shutil.copy(FILE, engine.folder)
        check_cluster(report, engine, Outside(report, engine, a.bin))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
