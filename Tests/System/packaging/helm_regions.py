#!/usr/bin/env python3
"""Releases with the values of docs/operating/kubernetes-regions.md form exactly one cluster. Needs root."""

# /// rows
# [helm-regions]
# shows = "three releases form one cluster, and scale separately"
# tier = "proof"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 1800
# ///

import subprocess
import sys

from harness import release
from harness.pod import get
from harness.release import CHART, NAMESPACE, Release, blocks

REGIONS = ("eu", "us", "ap")
EU = "posthouse-eu-0"


def helm(r: Release, region: str, values: str = "") -> None:
    """Installs or upgrades a region, with one node unless the values say otherwise."""
    name = f"posthouse-{region}"
    ca = r.api.home / "cluster-ca"
    if not ca.exists():
        subprocess.check_output([r.programs / "posthouse", "tls", "init", "--dir", ca, "--name", "prod"])
    if not r.kubectl("get", "secret", f"{name}-ca", "--ignore-not-found"):
        r.kubectl("create", "secret", "generic", f"{name}-ca", f"--from-file={ca}")
    for index in range(3):
        r.kubelet.aliases[f"{name}-{index}.nodes.example.org"] = f"{name}-{index}.{NAMESPACE}.svc.cluster.local"
    options = ["--install", "--timeout=9m", "--values=-", f"--set=region.name={region},replicas=1", f"--set={values}"]
    r.api.run(
        "helm", "upgrade", name, CHART, "-n", NAMESPACE, *options, stdin=blocks("kubernetes-regions.md", "yaml")[0]
    )


def require_waiting(r: Release, name: str) -> None:
    def has_looked_often() -> bool:
        return name in r.pods and r.kubelet.bridge.answers[r.pods[name].address] >= 10

    r.require(f"{name} keeps looking for its seeds", has_looked_often)
    status, why = get(r.pods[name].address, 8081, "/startupz")
    r.report.check("it bootstraps nothing", status == 503 and "bootstrapping a" not in r.pods[name].log(), why)


def serves(r: Release, count: int) -> bool:
    if [pod.is_ready for pod in r.pods.values()] != [True] * count:
        return False
    return [node["ring"] == "serving" and node["slots"] > 0 for node in r.nodes(EU).values()] == [True] * count


def alone(r: Release) -> None:
    helm(r, "us")
    require_waiting(r, "posthouse-us-0")
    r.uninstall("posthouse-us")
    helm(r, "eu")
    r.require("the first region bootstraps without the others", lambda: serves(r, 1))
    pod = r.pods[EU]
    node = r.nodes(EU)[EU]
    host = f"{EU}.nodes.example.org"
    r.report.check(
        "its node advertises its region and name", (node["region"], node["address"]) == ("eu", f"{host}:7000")
    )
    r.require("the pod's service leads there", lambda: r.kubelet.bridge.resolve(host) == [pod.address])
    ca = pod.execute("cat", "/etc/posthouse/cluster/ca.pem").stdout
    r.report.check("it has the shared CA", ca == (r.api.home / "cluster-ca/ca.pem").read_text())
    helm(r, "eu", "region.bootstrap=false")
    r.report.check("region.bootstrap=false restarts no pod", not pod.is_deleted.is_set())
    r.stop(EU)
    r.wipe(EU)
    r.start(EU)
    require_waiting(r, EU)
    r.uninstall("posthouse-eu")


def together(r: Release) -> None:
    before = r.bootstraps()
    for region in reversed(REGIONS):
        helm(r, region)
    r.require("three regions form a cluster", lambda: serves(r, 3))
    for count in (3, 1):
        helm(r, "us", f"replicas={count}")
        r.require(f"one region scales to {count}, and the others stay", lambda n=count: serves(r, n + 2), 480)
    r.report.check("each has its node", {node["region"] for node in r.nodes(EU).values()} == set(REGIONS))
    r.report.check("one cluster was bootstrapped", r.bootstraps() == before + 1)
    r.uninstall(*(f"posthouse-{region}" for region in REGIONS))


if __name__ == "__main__":
    sys.exit(release.main("helm-regions", __doc__, {"alone": alone, "together": together}))
