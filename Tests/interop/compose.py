#!/usr/bin/env python3
"""The services of ops/compose form a cluster and keep it over `down` and `up`. Needs root."""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

from kit import kubernetes
from kit.containers import CONTAINERFILE, ENTRYPOINT, GATEWAY, Bridge, Container, Image, Spec
from kit.network import enter_own_network
from kit.node import ROOT, Report, arguments, poll


class Project:
    def __init__(self, programs: pathlib.Path, home: pathlib.Path) -> None:
        words = [
            kubernetes.PROGRAMS / "docker-compose",
            "-f",
            ROOT / "ops/compose/compose.yaml",
            "config",
            "--format=json",
        ]
        self.services = json.loads(subprocess.check_output(words, env={"HOME": str(home)}))["services"]
        self.home, self.log = home, home / "log"
        self.image = Image(home, programs / "posthoused", programs / "posthouse", str(shutil.which("etcd")))
        self.names: dict[str, list[str]] = {}
        self.bridge = Bridge(lambda name: self.names.get(name, []))

    def start(self, name: str) -> Container:
        service = self.services[name]
        net, address = self.bridge.attach()
        for alias in [name, *(service["networks"]["default"] or {}).get("aliases", [])]:
            self.names.setdefault(alias, []).append(address)
        user, group = map(int, service["user"].split(":"))
        mounts = [(self.home / one["source"], one["target"], one.get("read_only", False)) for one in service["volumes"]]
        for folder, _, _ in mounts:
            folder.mkdir(exist_ok=True)
            os.chown(folder, user, group)
        entrypoint = service["entrypoint"] or ENTRYPOINT
        environment = dict(re.findall(r"^ENV (\w+)=(.*)", CONTAINERFILE, re.M)) | service.get("environment", {})
        files, hostname = {"/etc/resolv.conf": f"nameserver {GATEWAY}\n"}, service.get("hostname", "any")
        files["/etc/posthouse/posthouse.toml"] = (ROOT / "ops/package/posthouse.toml").read_text()
        spec = Spec(
            self.image, entrypoint + service["command"], environment, hostname, user, [group], mounts, files, net
        )
        return Container(spec, self.home, self.log)


def up_and_down(report: Report, project: Project, verb: str) -> None:
    report.check("the certificates' service succeeds", project.start("certificates").process.wait(60) == 0)
    nodes = {name: project.start(name) for name in project.services if name != "certificates"}
    health = project.services["n1"]["healthcheck"]["test"][1:]
    published = ["{host_ip}:{published}".format(**project.services[name]["ports"][0]) for name in nodes]

    def is_up(node: Container) -> bool:
        listed = json.loads(node.run("posthouse", "node", "ls", "-o", "json").stdout or "[]")
        return node.run(*health).returncode == 0 and [one["grpc"] for one in listed] == published

    is_cluster = poll(120, lambda: all(map(is_up, nodes.values())), 1)
    said = "" if is_cluster else project.log.read_text()[-3000:]
    report.check("all are healthy, and list each other's published ports", is_cluster, said)
    report.check(
        f"tenant {verb}", poll(60, lambda: nodes["n2"].run("posthouse", "tenant", verb, "acme").returncode == 0, 1)
    )
    for node in nodes.values():
        node.signal(signal.SIGTERM)
    report.check("SIGTERM stops them", [node.process.wait(60) for node in nodes.values()] == [0, 0, 0])
    project.names.clear()


def main() -> int:
    a, report = arguments(__doc__), Report("compose")
    if not kubernetes.install():
        return report.skip("ops/dev/kubernetes cannot install docker-compose")
    if why := enter_own_network():
        return report.skip(why)
    with tempfile.TemporaryDirectory(prefix="posthouse-compose-") as home:
        project = Project(pathlib.Path(a.bin).resolve(), pathlib.Path(home))
        for verb in ("create", "show"):
            up_and_down(report, project, verb)
        report.check("one cluster was bootstrapped", project.log.read_text().count('"bootstrapping a cluster"') == 1)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
