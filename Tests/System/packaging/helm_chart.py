#!/usr/bin/env python3
"""The Helm chart on a real API server: the defaults, a load balancer, and each source of certificates. Needs root."""

# /// rows
# [helm-chart]
# shows = "the Helm chart: a load balancer, certificates, evictions"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 1200
# ///

import base64
import os
import re
import ssl
import subprocess
import sys
import tempfile

from harness import release
from harness.containers import GATEWAY, Container, Spec
from harness.node import ROOT
from harness.pod import get
from harness.release import FIRST, NAMESPACE, SERVICE, Release

AGENTS = """
import posthouse
with posthouse.BlockingAgent("worker") as worker, posthouse.BlockingAgent("caller") as caller:
    worker.skill("upper")(lambda call: call.input.upper())
    worker.start()
    print(caller.call("upper", "hello"))
"""


def served(r: Release) -> bytes:
    return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((r.pods[FIRST].address, 8443), timeout=20))


def call_a_skill(r: Release, url: str = f"https://{SERVICE}:8443") -> None:
    """Two agents use a service's name and the CA, as the chart's notes say."""
    home = r.kubelet.volume("data-agents")
    home.chmod(0o777)
    (home / "ca.pem").write_text(r.kubectl("exec", FIRST, "--", "cat", "/etc/posthouse/cluster/ca.pem"))
    environment = {
        "HOME": "/home",
        "PYTHONPATH": "/python",
        "POSTHOUSE_AGENT_LIBRARY": "/library/libposthouse_agent.so",
        "POSTHOUSE_URL": url,
        "POSTHOUSE_API_KEY": r.posthouse("tenant", "create", "acme")["api_key"],
        "POSTHOUSE_SKILL_SECRET": os.urandom(32).hex(),
        "SSL_CERT_FILE": "/home/ca.pem",
    }
    mounts = [(home, "/home", False), (ROOT / "python", "/python", True), (r.programs, "/library", True)]
    files = {"/etc/resolv.conf": f"nameserver {GATEWAY}\n"}
    command = ["python3", "-c", AGENTS]
    spec = Spec(r.kubelet.images["posthouse"], command, environment, "agents", 1000, [1000], mounts, files, None)
    Container(spec, r.kubelet.home, home / "log").process.wait(120)
    said = (home / "log").read_text()
    r.report.check("an agent calls a skill through the service, with TLS", "HELLO" in said, said[-600:])


def renew(r: Release) -> None:
    pods, before = r.pods, r.stored("secret/posthouse-nodes")["data"]
    r.kubectl("create", "job", "renewal", "--from=cronjob/posthouse-renew")
    r.require("the CronJob's job succeeds", lambda: r.stored("job/renewal")["status"].get("succeeded"))
    r.report.check("it keeps fresh certificates", r.stored("secret/posthouse-nodes")["data"] == before)
    r.helm("upgrade", "certificates.hosts={relay.example.org}")
    r.require("a running node shows its new certificate", lambda: b"relay.example.org" in served(r))
    r.report.check("no pod has restarted for it", r.pods == pods)


def defaults(r: Release) -> None:
    r.start(FIRST, after=3600)
    r.helm("install")
    r.report.check("an upgrade does not wait for a first pod that is down", r.helm("upgrade").returncode == 0)
    r.start(FIRST)
    r.require("the defaults give a cluster", lambda: r.is_settled(3))
    first, nodes = r.pods[FIRST], r.nodes()
    r.report.check("nodes know their zones", [node["zone"] for node in nodes.values()] == ["a", "b", "c"])
    r.report.check("they advertise their names", nodes[FIRST]["address"].startswith(f"{FIRST}.posthouse-nodes."))
    r.report.check("clients are told the pod's address", nodes[FIRST]["grpc"] == f"{first.address}:5443")
    r.report.check("the root is read-only", "Read-only" in first.execute("touch", "/file").stderr)
    r.report.check("metrics are closed", get(first.address, 8081, "/metrics")[0] == 404)
    call_a_skill(r)
    renew(r)

    def evict(name: str) -> int:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return r.api.request("POST", r.pods[name].path + "/eviction", eviction)[0]

    r.report.check("one pod may be evicted, and no second", [evict(FIRST), evict("posthouse-1")] == [201, 429])
    r.require("it returns", lambda: r.pods.get(FIRST, first) is not first and r.is_settled(3))
    r.api.run("helm", "uninstall", "posthouse", "-n", NAMESPACE)
    r.require("helm uninstall stops the pods", lambda: not r.pods)
    r.helm("install", "settings.disk.min_free=1000000GiB")
    r.require("installed again on full disks, the pods are ready for readers", lambda: r.is_ready(3))
    r.report.check("/readyz names the disk", "disk" in get(r.pods[FIRST].address, 8081, "/readyz")[1])
    r.require("the tenant is still there", lambda: r.posthouse("tenant", "show", "acme"))
    r.uninstall()


def outside(r: Release) -> None:
    """Nothing maps ports here, so the load balancer has the port of the pods."""
    r.helm("install", "replicas=1,loadBalancer.enabled=true,loadBalancer.hosts={relay.test},loadBalancer.port=9443")
    r.kubelet.aliases["relay.test"] = f"posthouse-public.{NAMESPACE}.svc.cluster.local"
    r.require("the load balancer has a pod", lambda: r.is_settled(1) and r.kubelet.bridge.resolve("relay.test"))
    call_a_skill(r, "https://relay.test:9443")
    script = "cd /run/posthouse && posthouse root create acme && posthouse credential create a --root acme.root --out a"
    done = r.pods[FIRST].execute("sh", "-c", script + " && posthouse credential show a")
    r.report.check("a new credential has that address", "https://relay.test:9443" in done.stdout, done.stderr)
    r.uninstall()


def define(r: Release, group: str, *kinds: str) -> None:
    """Defines an operator's kinds, without their schemas."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    for kind in kinds:
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        spec = {"group": group, "scope": "Namespaced", "names": names, "versions": versions}
        body = {"metadata": {"name": f"{names['plural']}.{group}"}, "spec": spec}
        r.api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body)
    r.kubectl("wait", "--for=condition=Established", "crd", "--all")


def issue(r: Release) -> None:
    """Stands in for cert-manager with an intermediate CA: signs each Certificate, and stores its Secret."""
    with tempfile.TemporaryDirectory() as folder:

        def sign(name: str, signer: str, *extensions: str) -> list[bytes]:
            words = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN={name}".split()
            words += ["-CA", f"{signer}.pem", "-CAkey", f"{signer}.key"] if signer else []
            words += [word for one in extensions for word in ("-addext", one)]
            words += ["-out", f"{name}.pem", "-keyout", f"{name}.key"]
            subprocess.run(["openssl", *words], cwd=folder, check=True, capture_output=True)
            return [open(f"{folder}/{name}.{ending}", "rb").read() for ending in ("pem", "key")]

        root, middle = sign("root", "")[0], sign("middle", "root")[0]
        for spec in (one["spec"] for one in r.stored("certificates")["items"] if "isCA" not in one["spec"]):
            names = ",".join([f"URI:{uri}" for uri in spec["uris"]] + [f"DNS:{name}" for name in spec["dnsNames"]])
            usages = ",".join(usage.replace(" auth", "Auth") for usage in spec["usages"] if " auth" in usage)
            extensions = f"subjectAltName={names}", f"extendedKeyUsage={usages}", "basicConstraints=CA:FALSE"
            certificate, key = sign(spec["commonName"], "middle", *extensions)
            files = {"ca.crt": root, "tls.crt": certificate + middle, "tls.key": key}
            data = {name: base64.b64encode(content).decode() for name, content in files.items()}
            r.api.create(f"{r.kubelet.base}/secrets", {"metadata": {"name": spec["secretName"]}, "data": data})


def operators(r: Release) -> None:
    define(r, "cert-manager.io", "Certificate", "Issuer")
    define(r, "monitoring.coreos.com", "ServiceMonitor", "PrometheusRule")
    ports = "service.quic=true,service.registry=true,tls.secretName=posthouse-8-tls"
    r.helm("install", "certificates.source=cert-manager,serviceMonitor.enabled=true,alerts.enabled=true", ports)
    issue(r)
    r.require("certificates as cert-manager issues them give a cluster", lambda: r.is_settled(3))
    r.report.check("clients see the certificate of tls.secretName", b"posthouse-8" in served(r))
    monitor = r.stored("servicemonitor/posthouse")["spec"]
    selector = ",".join(f"{key}={value}" for key, value in monitor["selector"]["matchLabels"].items())
    (service,), (endpoint,) = r.stored("services", "-l", selector)["items"], monitor["endpoints"]
    port = next(one["port"] for one in service["spec"]["ports"] if one["name"] == endpoint["port"])
    scraped = get(r.pods[FIRST].address, port, endpoint["path"])[1]
    r.report.check("the ServiceMonitor leads to metrics", "posthouse_ready 1" in scraped)
    rules = [rule for group in r.stored("prometheusrule/posthouse")["spec"]["groups"] for rule in group["rules"]]
    scope = f'{{namespace="{NAMESPACE}",service="{service["metadata"]["name"]}"'
    count = len(re.findall("- alert:", (ROOT / "ops/prometheus/rules.yml").read_text()))
    r.report.check("every alert is limited to the release", [scope in rule["expr"] for rule in rules] == [True] * count)

    names = ",".join(r.pods)
    r.api.run("helm", "uninstall", "posthouse", "-n", NAMESPACE)
    r.require("helm uninstall stops the pods", lambda: not r.pods)
    words = ["tls", "cluster", "--nodes", names, "--out", "own"]
    subprocess.run([r.programs / "posthouse", *words], cwd=r.api.home, check=True, capture_output=True)
    r.kubectl("create", "secret", "generic", "own", f"--from-file={r.api.home}/own")
    r.helm("install", "certificates.source=secret,certificates.secretName=own")
    r.require("the volumes go on with a Secret of `tls cluster` and another CA", lambda: r.is_settled(3))
    r.uninstall()


if __name__ == "__main__":
    sys.exit(release.main("helm-chart", __doc__, {"defaults": defaults, "outside": outside, "operators": operators}))
