#!/usr/bin/env python3
"""Three nodes of 0.3.0 on Debian 12's etcd 3.4 change to the tarball, back and forward, and then upgrade etcd.
Agents make calls over TLS all the time, and jobs and messages from before must be there at the end."""

# /// rows
# [release-upgrade]
# shows = "0.3.0 on etcd 3.4 to the tarball and back, under load"
# needs = ["network", "module", "release 0.3.0"]
# pages = true
# cores = 1
# seconds = 3600
# ///

import asyncio
import os
import pathlib
import shutil
import sys
import time

from harness.artifacts import artifact
from harness.cluster import NODES
from harness.cluster_views import checks, whole
from harness.debian import run
from harness.deployment import Deployment, deployed, until
from harness.history import Version, released
from harness.node import Report, arguments, poll
from harness.traffic import Producer, faults, go_on

SKILLS = ["first", "second", "third"]


class Operator:
    """Changes the cluster, and checks after each step that it is whole and that its agents get answers."""

    def __init__(self, report: Report, deployment: Deployment, old: Version) -> None:
        self.report = report
        self.deployment = deployment
        self.cluster = deployment.cluster
        self.stop_file = deployment.folder / "stop"
        self.callers = [
            deployment.start("caller", one, skills=SKILLS, stop_file=str(self.stop_file)) for one in (old, None)
        ]
        self.address = self.cluster["n1"].grpc
        self.producers = [
            Producer(self.address, self.cluster.name_of(node), number, self.token)
            for number, node in enumerate(NODES, 1)
        ]

    def token(self) -> str:
        for node in NODES:
            try:
                return self.cluster[node].token(self.deployment.key)
            except (OSError, RuntimeError):
                continue
        return ""

    def etcd_versions(self) -> list[str]:
        """The minor versions of the members' running programs."""
        children = run(
            "pgrep", "-f", "-P", ",".join(str(node.pid) for node in self.cluster.nodes.values()), "data-dir"
        ).stdout.split()
        return [run(f"/proc/{pid}/exe", "--version").stdout.split()[2][:3] for pid in children]

    def is_whole(self) -> bool:
        return whole(self.cluster) and all(checks(self.cluster, node)["metadata"]["result"] == "ok" for node in NODES)

    def check_serving(self, when: str, all_up: bool = True) -> None:
        is_whole = not all_up or poll(180, self.is_whole, 1)
        began = time.monotonic()

        def have_results() -> bool:
            return all(
                {line["skill"] for line in one.events("result", since=began)} == set(SKILLS) for one in self.callers
            )

        if not self.report.check(
            f"agents go on {when}", is_whole and poll(90, have_results, 1) and go_on(self.producers)
        ):
            raise RuntimeError(self.cluster.run("n1", "check").stdout)

    def restart(self, node: str, programs: pathlib.Path, name: str) -> None:
        self.cluster[node].restart(programs=programs)
        self.check_serving(f"after {node} has changed to {name}")

    def check_refusal(self, reason: str, node: str, *words: str) -> None:
        done = self.cluster.tool("metadata", "upgrade", *words, "--admin-socket", self.cluster[node].admin, check=False)
        self.report.check(
            f"etcd's upgrade is refused: {reason}", done.returncode and reason in done.stderr, done.stderr
        )

    def upgrade_nodes(self, old: pathlib.Path, new: pathlib.Path) -> None:
        self.cluster.programs = new
        self.restart("n1", new, "the tarball")
        self.check_refusal("n2 runs a Posthouse older", "n1", "--yes")
        self.check_refusal("the node runs a Posthouse older", "n2", "--yes")
        for node in NODES[1:]:
            self.restart(node, new, "the tarball")
        self.report.check("the upgraded nodes still run etcd 3.4", self.etcd_versions() == ["3.4"] * 3)
        line = checks(self.cluster, "n1")["etcd"]
        self.report.check(
            "check names the next step", line["result"] == "ok" and "metadata upgrade" in line["found"], line
        )
        for programs, name in ((old, "0.3.0"), (new, "the tarball")):
            for node in NODES:
                self.restart(node, programs, name)

    def upgrade_etcd(self) -> None:
        self.check_refusal("cannot roll back", "n1")
        self.cluster["n3"].stop()
        self.check_refusal("n3 does not answer", "n1", "--yes")
        self.cluster["n3"].start()
        self.check_serving("after the refusals")
        for turn in ("once", "again"):
            done = self.cluster.run("n2", "metadata", "upgrade", "--yes")
            is_done = done.returncode == 0 and self.etcd_versions() == ["3.5"] * 3
            self.report.check(f"metadata upgrade, run {turn}, ends with three members of 3.5", is_done, done.stderr)
        self.check_serving("after etcd's upgrade")
        self.report.check("it is the same etcd", self.cluster.json("n1", "metadata", "show")["generation"] == 1)
        self.report.check(
            "check has nothing left to say", poll(30, lambda: "etcd" not in checks(self.cluster, "n1"), 1)
        )
        self.cluster["n3"].kill9()
        self.check_serving("after kill -9 of n3", all_up=False)
        self.cluster["n3"].start()
        self.check_serving("after its return")

    def roll_back_late(self, old: pathlib.Path, new: pathlib.Path) -> None:
        """The manual's way back after etcd's upgrade."""
        os.environ["POSTHOUSE_CLUSTER_ETCD_PROGRAM"] = shutil.copy(
            new / "../lib/posthouse/etcd", self.deployment.folder
        )
        for node in NODES:
            self.restart(node, old, "0.3.0 with a copy of the bundled etcd")
        # The new member makes 0.3.0 rewrite the record, without the flag that it does not know.
        self.cluster["n3"].stop()
        shutil.rmtree(pathlib.Path(self.cluster["n3"].data, "etcd"))
        self.restart("n3", old, "a new member")
        for node in NODES:
            self.restart(node, new, "the tarball once more")
        is_flagged = poll(60, lambda: self.cluster.json("n3", "metadata", "show")["bundled"], 1)
        self.report.check("the nodes find that etcd is upgraded", is_flagged)
        del os.environ["POSTHOUSE_CLUSTER_ETCD_PROGRAM"]
        self.restart("n3", new, "the default etcd_program")

    def check_nothing_lost(self) -> None:
        self.stop_file.touch()
        for producer in self.producers:
            producer.over.set()
            producer.join(30)
        found = [fault for p in self.producers for fault in faults(self.address, p.channel, [p], [], self.token())]
        self.report.check("no message is lost, doubled or out of order", not found, found[:3] or "")
        self.report.check("the callers end in good order", [one.process.wait(150) for one in self.callers] == [0, 0])
        wrong = self.deployment.events("wrong")
        self.report.check("every call has the right result or error", not wrong, wrong[:3] or "")
        messages = sum(len(producer.acked) for producer in self.producers)
        self.report.number(f"{len(self.deployment.events('result'))} calls, {messages} messages")


async def upgrade(report: Report, deployment: Deployment, old: Version, new: pathlib.Path) -> None:
    for version in (old, None):
        await deployment.serve(version, skills=SKILLS)
    absent = await deployment.serve(old, skills=["later"])
    absent.process.kill()
    await until(absent.has_ended)
    keys = [f"job-{number}" for number in range(20)]
    async with deployment.agent("director") as agent:
        for key in keys:
            await agent.submit("later", {"id": key}, key=key)
    operator = Operator(report, deployment, old)
    operator.check_serving("at nodes of 0.3.0")
    operator.upgrade_nodes(old.programs, new)
    operator.upgrade_etcd()
    await deployment.serve(skills=["later"])
    async with deployment.agent("director") as agent:
        results = [(await agent.handle("later", key).result(wait=60))[0] for key in keys]
    report.check("the jobs that waited through the upgrade get their results", results == keys)
    operator.roll_back_late(old.programs, new)
    operator.check_nothing_lost()


def main() -> int:
    a = arguments(__doc__)
    report = Report("release-upgrade")
    if not shutil.which("etcd") or "Version: 3.4." not in run("etcd", "--version", check=False).stdout:
        return report.skip("the etcd on PATH is not 3.4")
    tarball = artifact(a.bin, "tarball")
    old = released("0.3.0")
    with deployed(a, nodes=old) as deployment:
        run("tar", "-C", deployment.folder, "--strip-components=1", "-xf", tarball)
        asyncio.run(upgrade(report, deployment, old, deployment.folder / "bin"))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
