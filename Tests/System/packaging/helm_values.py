#!/usr/bin/env python3
"""The chart refuses wrong values, and a real API server accepts the objects of right ones. Needs root."""

# /// rows
# [helm-values]
# shows = "the chart's objects are valid, and wrong values are refused"
# tier = "proof"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 900
# ///

import json
import subprocess
import sys
import tomllib

import yaml
from harness import release
from harness.node import ROOT
from harness.pod import Object
from harness.release import CHART, NAMESPACE, Release, blocks

DIGEST = "sha256:" + "5a" * 32
INGRESS = "ingress.enabled=true,ingress.controller=haproxy,ingress.hosts={a.test},"
BACKUP = "backup.enabled=true,backup.size=1Gi,"
REGION = (
    "region.name=eu,region.first=eu,region.seeds.eu={a.test:7000},region.seeds.us={b.test:7000},"
    "advertise=ip,certificates.clusterName=prod,"
)
WRONG = {
    "replicas=2": "replicas",
    "replica=5": "replica",
    "persistence.size=much": "size",
    "image.repository=": "image.repository is required",
    "image.digest=5a5a": "image/digest",
    "settings.cluster.expect=1": "the chart sets cluster.expect",
    "certificates.source=secret": "secretName is required",
    "certificates.source=cert-manager,replicas=10": "certManager.nodes",
    "alerts.enabled=true": "requires serviceMonitor",
    r"commonLabels.app\.kubernetes\.io/name=x": "the chart sets app.kubernetes.io/name",
    "serviceAccount.annotations.a=b": "requires serviceAccount.create",
    "service.loadBalancerSourceRanges={10.0.0.0/8}": "does not apply to the type ClusterIP",
    "loadBalancer.enabled=true": "loadBalancer.hosts is required",
    "loadBalancer.hosts={https://a.test}": "loadBalancer/hosts",
    "podServices.enabled=true": "requires region.host",
    "networkPolicy.enabled=true,serviceMonitor.enabled=true": "would block Prometheus",
    "networkPolicy.clients={10.0.0.0/8}": "networkPolicy/clients",
    INGRESS + "ingress.controller=": "ingress.controller is required",
    INGRESS + "ingress.secretName=a": "requires ingress.tls=terminate",
    INGRESS + "ingress.hosts={10.0.0.1}": "requires names",
    "backup.enabled=true": "space for 4 copies",
    BACKUP + "backup.keep=0": "backup/keep",
    BACKUP + "backup.schedule=daily": "not a cron schedule",
    BACKUP + "backup.existingClaim=a": "do not apply to backup.existingClaim",
    "region.name=eu": "region.seeds is required",
    REGION + "region.first=ue": "region.first must be one of",
    REGION + "region.name=us": "name the release posthouse-us",
    REGION + "region.seeds.us={b.test}": "region/seeds/us",
    REGION + "advertise=hostname": "must reach each pod",
    REGION + "advertise=hostname,region.host=a.test": "must contain {node}",
    REGION + "certificates.clusterName=": "clusterName is required",
    REGION + "certificates.source=cert-manager": "set certificates.certManager.issuerRef",
    REGION + "certificates.source=job": "create secret generic posthouse-ca",
    REGION + "certificates.source=secret,certificates.secretName=a,networkPolicy.enabled=true": "would block the other",
}


def wrong_values(r: Release) -> None:
    chart = yaml.safe_load(open(f"{CHART}/Chart.yaml"))
    version = (ROOT / "VERSION").read_text().strip()
    r.report.check("the chart has the project's version", chart["version"] == chart["appVersion"] == version)
    lint = r.api.run("helm", "lint", "--strict", CHART, "--set=image.repository=x", check=False)
    r.report.check("helm lint finds nothing", lint.returncode == 0, lint.stdout if lint.returncode else "")
    r.require("the namespace is set up", lambda: r.stored("configmaps")["items"])
    for value, words in WRONG.items():
        done = r.helm("install", value, check=False)
        is_refused = done.returncode != 0 and words in done.stderr
        r.report.check(f"{value.split(',')[-1]} is refused", is_refused, "" if is_refused else done.stderr[-300:])


def accepted(r: Release, region: str, values: str = "") -> dict[str, Object]:
    """The objects of all the manual's values together, as the API server would store them."""
    options = [f"--set=region.name={region},networkPolicy.regions[0].ipBlock.cidr=10.0.0.0/8", f"--set={values}"]
    pages = ("kubernetes.md", "kubernetes-regions.md")
    for number, text in enumerate(text for page in pages for text in blocks(page, "yaml")):
        path = r.api.home / f"values-{number}.yaml"
        path.write_text(text)
        options.append(f"--values={path}")
    rendered = r.api.run("helm", "template", f"posthouse-{region}", CHART, "-n", NAMESPACE, *options).stdout
    strict = "--server-side --dry-run=server --validate=strict --warnings-as-errors -o json -f -".split()
    items = json.loads(r.kubectl("apply", *strict, stdin=rendered))["items"]
    return {one["kind"] + one["metadata"]["name"].removeprefix(f"posthouse-{region}"): one for one in items}


def check_names(r: Release, found: dict[str, Object]) -> None:
    check = r.report.check
    settings = tomllib.loads(found["ConfigMap"]["data"]["posthouse.toml"])
    hosts = [f"{prefix}relay.example.org" for prefix in ("", "eu.", "us.", "ap.")]
    check("nodes advertise the agents' names", settings["public"]["edges"] == [f"{host}:443" for host in hosts])
    options = found["Job-issue"]["spec"]["template"]["spec"]["initContainers"][0]["args"][2:]
    issue = [r.programs / "posthouse", "tls", "cluster", "--out=issued", "-o", "json", *options]
    issued = subprocess.check_output(issue, cwd=r.api.home, text=True)
    check("the certificates have them", all(issued.count(f'"{host}"') == 3 for host in [*hosts, "agents.example.org"]))
    (node,) = found["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    edge = next(one["name"] for one in node["ports"] if settings["edge_tls"].endswith(f":{one['containerPort']}"))
    public = [(one["port"], one["targetPort"]) for one in found["Service-public"]["spec"]["ports"]]
    check("the load balancer leads to the edge listener alone", public == [(443, edge)])
    backend = found["Ingress"]["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"]["name"]
    targets = {one["name"]: one["targetPort"] for one in found["Service"]["spec"]["ports"]}
    check("so does the Ingress", targets[backend] == edge)
    rules = {rule["ports"][0]["port"]: rule.get("from") for rule in found["NetworkPolicy"]["spec"]["ingress"]}
    check("the policy has a rule for each port", set(rules) == {one["containerPort"] for one in node["ports"]})
    check("only the edge is open to everybody", [port for port, peers in rules.items() if not peers] == [9443])


def right_values(r: Release) -> None:
    check = r.report.check
    found = accepted(r, "eu", f"image.digest={DIGEST},commonLabels.team=a,podLabels.team=a,serviceAccount.create=true")
    check_names(r, found)
    specs = [one["spec"].get("jobTemplate", one)["spec"] for one in found.values() if "spec" in one]
    pods = [spec["template"] for spec in specs if "template" in spec]
    check(
        "all have the common label", all(one["metadata"]["labels"]["team"] == "a" for one in [*found.values(), *pods])
    )
    nodes = found["StatefulSet"]["spec"]
    check("no immutable field has it", "team" not in json.dumps([nodes["selector"], nodes["volumeClaimTemplates"]]))
    images = {
        one["image"] for pod in pods for key in ("containers", "initContainers") for one in pod["spec"].get(key, [])
    }
    check("the digest pins the image", [one.partition("@")[2] for one in images if "kubectl" not in one] == [DIGEST])
    account = found["ServiceAccount"]["metadata"]["name"]
    check("nodes have their account", nodes["template"]["spec"]["serviceAccountName"] == account)
    check("unready pods may go", found["PodDisruptionBudget"]["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow")
    shared = accepted(r, "us", "backup.size=,backup.existingClaim=all,networkPolicy.restrictEgress=true")
    check("a shared claim needs no template", len(shared["StatefulSet"]["spec"]["volumeClaimTemplates"]) == 1)
    later = accepted(
        r, "eu", "region.bootstrap=false,ingress.controller=other,ingress.tls=passthrough,ingress.secretName="
    )
    expected = [one["ConfigMap"]["data"]["expect"] for one in (found, shared, later)]
    check("only the first region bootstraps, until that is turned off", expected == ["3", "0", "0"], expected)


if __name__ == "__main__":
    sys.exit(release.main("helm-values", __doc__, {"wrong": wrong_values, "right": right_values}))
