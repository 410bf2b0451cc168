#!/usr/bin/env python3
"""Agents on other platforms, installed from the files of `make release` into the beds of ops/dev/beds.

On each bed of --beds, a worker serves a native caller, and a caller calls a native worker, with credentials and over
TLS. Their node, which also owns their queues, is killed while each of them has a call running. On Windows, the official
MCP client also calls a skill through posthouse-mcp.exe."""

# /// rows
# [platforms]
# shows = "Windows, arm64, Deno and Bun call and serve through a failover; MCP"
# tier = "proof"
# needs = ["network", "module", "beds"]
# reads = ["Tests/System/packaging/without_node.py"]
# pages = true
# cores = 1.5
# seconds = 3600
# ///

import contextlib
import itertools
import os
import pathlib
import re
import signal
import sys
import tempfile
import time

from harness import beds
from harness.assistant import Assistant
from harness.credentials import Root
from harness.deployment import Deployment, Peer, deployed
from harness.node import ROOT, Report, arguments, poll

# Every agent lists this node first.
VICTIM = "n1"
SURVIVOR = "n2"
SECONDS = 300


class Stage:
    """A cluster with a native worker, and the agents of the beds."""

    def __init__(self, deployment: Deployment, programs: str) -> None:
        self.deployment = deployment
        self.gate = deployment.folder / "gate"
        self.stop = deployment.folder / "stop"
        admin = deployment.cluster[SURVIVOR].admin
        self._root = Root(programs, deployment.folder, admin, ",".join(deployment.urls))
        self.native = beds.Bed("", [sys.executable], variables=deployment.version.variables)
        self.skill = self.skill_of_victim("native")
        self.worker = self.start(self.native, "worker", self.skill)

    def skill_of_victim(self, stem: str) -> str:
        names = (f"{stem}-{number}" for number in itertools.count())
        return next(name for name in names if self.deployment.owner(name) == VICTIM)

    def credential(self, name: str, *options: str, has_ca: bool = True) -> str:
        return self._root.create(name, *["--ca", self.deployment.authority] * has_ca, *options)

    def start(self, bed: beds.Bed, role: str, skill: str, has_ca: bool = True) -> Peer:
        name = f"{role}{len(self.deployment.peers)}"
        credential = self.credential(name, *["--serve", skill] * (role == "worker"), has_ca=has_ca)
        variables = {"PATH": os.environ["PATH"], "POSTHOUSE_CREDENTIAL": credential, "POSTHOUSE_NEAREST": "false"}
        options = {"program": [*bed.runtime, bed.peer], "skill": skill, "gate": str(self.gate), "stop": str(self.stop)}
        self.deployment.peers.append(Peer(self.deployment.folder / name, role, options, variables | bed.variables))
        return self.deployment.peers[-1]

    def nodes_of(self, peer: Peer) -> set[str]:
        """The nodes to whose TLS ports the peer is connected. On Windows, a child of its process has the sockets."""

        names = {str(node.edge_port): name for name, node in self.deployment.cluster.nodes.items()}
        journal = str(peer.process.args[-2])
        processes = beds.run("ps", "-eww", "-o", "pid=,args=").splitlines()
        pids = {line.split()[0] for line in processes if journal in line}
        sockets = re.findall(r":(\d+) +users:(.*)", beds.run("ss", "-Htnp", "state", "established"))
        return {names[port] for port, users in sockets if port in names and pids & set(re.findall(r"pid=(\d+)", users))}

    def backends(self, skill: str) -> set[str]:
        workers = self.deployment.ask("queue", "workers", f"acme/{skill}") or []
        return {"wasm" if worker["version"].endswith(" wasm") else "native" for worker in workers}


def reaches(peer: Peer, event: str) -> bool:
    poll(SECONDS, lambda: peer.events(event) or peer.has_ended(), 0.2)
    return bool(peer.events(event))


class Trial:
    """The worker and the caller of one bed, and the native caller of that worker."""

    def __init__(self, report: Report, stage: Stage, name: str, bed: beds.Bed) -> None:
        self.report = report
        self.stage = stage
        self.name = name
        self.bed = bed
        self.skill = stage.skill_of_victim(name)
        self.worker = stage.start(bed, "worker", self.skill)
        if not (reaches(self.worker, "serving") and reaches(stage.worker, "serving")):
            raise RuntimeError(f"{name}: a worker does not start: {self.worker}; {stage.worker}")
        self.caller = stage.start(bed, "caller", stage.skill)
        self.native_caller = stage.start(stage.native, "caller", self.skill)

    def check(self, claim: str, condition: object, *details: object) -> None:
        self.report.check(f"{self.name}: {claim}", condition, "" if condition else details)

    def check_calls(self, when: str) -> None:
        self.check(f"it calls a native worker {when} the kill", reaches(self.caller, when), self.caller)
        is_served = reaches(self.native_caller, when)
        self.check(f"it serves a native caller {when} the kill", is_served, self.native_caller, self.worker)
        shown = self.stage.backends(self.skill)
        self.check(f"queue workers shows wasm {when} the kill", shown == {"wasm"}, shown)

    def check_start(self) -> None:
        self.check_calls("before")
        self.check("its worker holds a call", reaches(self.worker, "holding"), self.worker)
        for role, peer in {"worker": self.worker, "caller": self.caller}.items():
            facts = [(event["platform"], event["backend"]) for event in peer.events("open")]
            self.check(f"its {role} runs there on the module", facts == [(self.bed.platform, "wasm")], facts)
            nodes = self.stage.nodes_of(peer)
            self.check(f"its {role} uses only {VICTIM}, over TLS", nodes == {VICTIM}, nodes)

    def check_exit(self) -> None:
        peers = (self.worker, self.caller)
        poll(60, lambda: all(peer.has_ended() for peer in peers))
        self.check("both programs exit with 0", all(peer.process.poll() == 0 for peer in peers), *peers)


def check_unknown_ca(report: Report, stage: Stage, name: str, bed: beds.Bed) -> None:
    caller = stage.start(bed, "caller", stage.skill, has_ca=False)
    is_refused = not reaches(caller, "before") and caller.process.poll() == 1 and "certificate" in caller.log()
    report.check(f"{name}: without the CA, it refuses the node", is_refused, "" if is_refused else caller)


def check_assistant(report: Report, stage: Stage, bed: beds.Bed) -> None:
    wine, python = bed.runtime
    command = [str(wine), str(python.with_name("posthouse-mcp.exe")), "--wait", "80"]
    variables = {name.removeprefix("POSTHOUSE_"): value for name, value in bed.variables.items()}
    with contextlib.ExitStack() as stack:
        assistant = Assistant(stack, command, variables | {"CREDENTIAL": stage.credential("assistant")})
        found = assistant.search("native")
        report.check("windows: the MCP client finds a skill", found == [f"acme/{stage.skill}"], found)
        result = assistant.call("posthouse_start", skill=f"acme/{stage.skill}", input="grüß dich\n🌍")
        is_right = result.get("structuredContent") == {"result": ["grüß dich\n🌍", "end"]}
        report.check("windows: and calls it through posthouse-mcp.exe", is_right, result)
        assistant.process.stdin.close()
        assistant.process.wait(60)
        report.check("windows: the server logs no traceback", "Traceback" not in assistant.log(), assistant.log())


def check_failover(report: Report, stage: Stage, installed: dict[str, beds.Bed]) -> None:
    for name, bed in installed.items():
        check_unknown_ca(report, stage, name, bed)
    trials = [Trial(report, stage, name, bed) for name, bed in installed.items()]
    for trial in trials:
        trial.check_start()
    is_holding = poll(60, lambda: len({event["call"] for event in stage.worker.events("holding")}) == len(trials))
    report.check("the native worker holds a call of each bed", is_holding)
    report.check("queue workers tells it from the module", stage.backends(stage.skill) == {"native"})

    os.kill(stage.deployment.cluster[VICTIM].pid, signal.SIGKILL)
    stage.gate.touch()
    for trial in trials:
        trial.check_calls("after")
    if "windows" in installed:
        check_assistant(report, stage, installed["windows"])
    stage.stop.touch()
    for trial in trials:
        trial.check_exit()


def install(report: Report, name: str, home: pathlib.Path, programs: str) -> beds.Bed:
    began = time.monotonic()
    home.mkdir()
    bed = beds.BEDS[name][0](home, programs)
    if bed.peer.suffix == ".py":
        # This first run also fills the cache, before any node competes for the processor.
        bed.variables.setdefault("POSTHOUSE_CACHE_DIR", str(home / "cache"))
        beds.run(*bed.runtime, "-P", ROOT / "Tests/System/packaging/without_node.py", **bed.variables)
    report.number(f"{name} installed in {time.monotonic() - began:.0f} s")
    return bed


def main() -> int:
    a = arguments(__doc__, beds=",".join(beds.BEDS))
    if unknown := set(a.beds.split(",")) - set(beds.BEDS):
        sys.exit(f"no such bed: {', '.join(sorted(unknown))}; there are {', '.join(beds.BEDS)}")
    report = Report("platforms")
    installed = {}
    with tempfile.TemporaryDirectory(prefix="posthouse-beds-") as folder:
        for name in a.beds.split(","):
            if beds.is_installed(*beds.BEDS[name][1]):
                installed[name] = install(report, name, pathlib.Path(folder, name), a.bin)
            else:
                report.skip_part(f"{name} (ops/dev/beds has not installed it into {beds.FOLDER})")
        if not installed:
            return report.skip("no bed is installed")
        with deployed(a) as deployment:
            # The MCP server inherits this environment, and has to choose its back end by itself.
            for variable in ("POSTHOUSE_AGENT_LIBRARY", "POSTHOUSE_AGENT_MODULE", "POSTHOUSE_BACKEND", "PYTHONPATH"):
                os.environ.pop(variable, None)
            check_failover(report, Stage(deployment, a.bin), installed)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
