#!/usr/bin/env python3
"""Each procedure runs under calls on a cluster that is healthy, has a node down, or has a full disk (root).

--layout 3, 1+1+1 or 3+3+3   --conditions healthy,down,full   --procedures NAME,..."""

# /// rows
# [defaults]
# needs = ["root"]
# seconds = 1500
# ["degraded-3-{each}"]
# each = ["healthy", "down", "full"]
# shows = "every procedure in one region: {each}"
# args = "--layout 3 --conditions {each}"
# ["degraded-regions-{each}"]
# each = ["healthy", "down", "full"]
# shows = "every procedure in three regions of one node: {each}"
# args = "--layout 1+1+1 --conditions {each}"
# [degraded-twice]
# shows = "a full node hands its slots over while another node is down"
# args = "--layout 3 --conditions healthy --procedures shed"
# [degraded-nine]
# shows = "every procedure on nine nodes: healthy, down, full"
# args = "--layout 3+3+3"
# tier = "proof"
# alone = true
# seconds = 7200
# ///

import argparse
import contextlib
import json
import os
import re
import select
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from harness.cluster import LAN, Cluster
from harness.cluster_views import members
from harness.disks import sh
from harness.node import ROOT, Report, arguments, poll

REGIONS = ("eu", "us", "ap")
# The number of nodes, and the regions in which they take turns.
LAYOUTS = {"3": (3, ()), "1+1+1": (3, REGIONS), "3+3+3": (9, REGIONS)}
CONDITIONS = ("healthy", "down", "full")
# Commands are typed on ADMIN, and most of them change SUBJECT. SICK is down or has the full disk.
ADMIN, SUBJECT, SICK = "n1", "n2", "n3"
# Among nine nodes, this one is in the region of SICK.
NEIGHBOUR = "n6"
POOL_SLOTS = 4
AT_ONCE_SECONDS = 20
STEP_SECONDS = 240


class Failure(Exception):
    pass


class Refusal(Failure):
    """A command has exited with an error."""

    def __init__(self, done: subprocess.CompletedProcess[str], seconds: float) -> None:
        super().__init__(
            f"{' '.join(done.args[1:3])}: exit {done.returncode} in {seconds:.0f} s: {done.stderr}{done.stdout}"
        )
        self.message = done.stderr
        self.seconds = seconds


class Trial:
    """A cluster in one condition, with its agents."""

    def __init__(self, c: Cluster, layout: str, condition: str, volume: str) -> None:
        self.c = c
        self.condition = condition
        self.volume = volume
        self.is_degraded = False
        self.backup = ""
        self.jobs_in_backup = 0
        self.evicted = ""
        self.revision: int | None = None
        self.names = [f"n{number + 1}" for number in range(LAYOUTS[layout][0])]
        for name in self.names:
            if name == SICK:
                c.add(name, "disk.min_free=1GiB", data=f"{volume}/data")
            else:
                c.add(name)
        self.await_rest()
        self.first_ca = c.json(ADMIN, "tls", "replace-ca", "--status")["fingerprint"]

    # The agents

    @contextlib.contextmanager
    def under_calls(self) -> Iterator[None]:
        # The agents begin at the node that fails first, and so use the lanes of its region.
        first = SUBJECT if self.condition == "healthy" else SICK
        urls = ",".join(self.c[name].url for name in sorted(self.names, key=lambda name: name != first))
        environment = {
            "HOME": str(self.c.home),
            "PYTHONPATH": str(ROOT / "Tests/System"),
            "POSTHOUSE_CREDENTIAL_FILE": self.c.credential("agent", "--serve", "*"),
            "POSTHOUSE_URL": urls,
            "POSTHOUSE_NEAREST": "false",
        }
        with open(self.c.home / "agents.log", "w") as log:
            self.load = subprocess.Popen(
                [sys.executable, "-m", "harness.procedure_load", "--bin", str(self.c.programs)],
                env=os.environ | environment,
                cwd=self.c.home,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        try:
            self.agents("count")
            yield
        finally:
            self.load.kill()
            self.load.wait()

    def agents(self, *command: object) -> Any:
        """Runs a method of procedure_load.Load."""
        print(json.dumps(command), file=self.load.stdin, flush=True)
        answer = select.select([self.load.stdout], [], [], 400)[0] and self.load.stdout.readline()
        if not answer:
            raise Failure(f"the agents do not answer: {(self.c.home / 'agents.log').read_text()[-800:]}")
        return json.loads(answer)

    def audit(self, excuse: str = "") -> str:
        """Requires that no job is lost, and that no call has failed since the last audit, except with this text."""
        found = self.agents("audit")
        failures = [text for text in found["failures"] if not (excuse and excuse in text)]
        if failures or found["lost"] or not found["calls"]:
            raise Failure(f"calls have failed, or jobs are lost: {found}")
        return f"{found['calls']} calls, the slowest {found['slowest']:.1f} s"

    # The cluster

    def type_in(self, *words: str) -> str:
        began = time.monotonic()
        done = self.c[ADMIN].posthouse(*words, check=False, seconds=400)
        if done.returncode:
            raise Refusal(done, time.monotonic() - began)
        return done.stdout

    def expect(self, claim: str, condition: Callable[[], object]) -> None:
        if not poll(STEP_SECONDS, condition, 2):
            raise Failure(f"not true after {STEP_SECONDS} s: {claim}: {self.c.run(ADMIN, 'check').stdout}")

    def slots(self, name: str) -> int | None:
        return next((node["slots"] for node in self.c.json(ADMIN, "node", "ls") or [] if node["name"] == name), None)

    def is_at_rest(self) -> bool:
        """Whether only what the condition explains keeps `check --wait` from passing."""
        # The later questions cost the nodes more, so they wait until the ring has stopped changing.
        earlier = self.revision
        self.revision = (self.c.json(ADMIN, "ring", "show") or {}).get("revision")
        lines = self.revision == earlier and self.c.json(ADMIN, "check")
        if not isinstance(lines, list):
            return False
        watched = {"data", "recovery", "members", "copies"} | ({"metadata"} if self.condition == "full" else set())
        findings = [line["found"] for line in lines if line["check"] in watched and line["result"] != "ok"]
        if any(set(re.findall(r"\bn\d+\b", text)) != {SICK} for text in findings):
            return False
        slots = self.c.json(ADMIN, "ring", "show", "--slots")
        return isinstance(slots, list) and all(slot["moving_to"] in (None, SICK) for slot in slots)

    def await_rest(self) -> None:
        if self.is_degraded:
            self.expect("the cluster is at rest", self.is_at_rest)
        else:
            self.type_in("check", "--wait", f"{STEP_SECONDS}s")

    def degrade(self) -> None:
        if self.condition == "healthy" or self.is_degraded:
            return
        self.is_degraded = True
        if self.condition == "down":
            self.c[SICK].kill9()
            self.expect("the node is known to be down", lambda: members(self.c, ADMIN).get(SICK) == "dead")
        else:
            self.fill_disk()
        self.expect("its slots have left", lambda: self.slots(SICK) in range(POOL_SLOTS + 1))
        self.await_rest()
        # A full node refuses jobs until it has handed its slots over, as docs/operating/runbooks/disk.md says.
        self.audit(excuse="disk.min_free" if self.condition == "full" else "")

    def fill_disk(self) -> None:
        self.resize(f"{shutil.disk_usage(self.volume).used + (900 << 20)}")

    def resize(self, size: str) -> None:
        sh("mount", "-o", f"remount,size={size}", self.volume)

    def heal(self) -> None:
        """Does what a refusal advises: starts the node, or frees space."""
        self.is_degraded = False
        self.resize("32g")
        if not self.c[SICK].running():
            self.c[SICK].start()
        self.await_rest()

    def refill(self, name: str) -> None:
        self.expect(f"{name} is known to be down", lambda: members(self.c, ADMIN).get(name) in ("dead", "unknown"))
        self.c.rejoin(name)
        if name == SICK:
            self.is_degraded = False
        self.expect(f"{name} has its share again", lambda: (self.slots(name) or 0) > POOL_SLOTS)
        self.await_rest()

    # The procedures

    def back_up(self) -> None:
        jobs = self.agents("count") + 10
        # A job that runs during the backup becomes a dead letter after the restore, so the last ones do not count.
        self.expect("jobs wait in their queues", lambda: self.agents("count") > jobs + 10)
        target = f"{self.c.home}/backup"
        self.type_in("cluster", "backup", target, *(["--without", SICK] if self.condition == "down" else []))
        self.c.tool("backup", "verify", target)
        self.backup = target
        self.jobs_in_backup = jobs

    def replace_ca(self) -> None:
        found = json.loads(self.type_in("tls", "replace-ca", "-o", "json"))
        if found["replacing"] or found["fingerprint"] == self.first_ca:
            raise Failure(f"the CA is not replaced: {found}")

    def replace_disk(self) -> None:
        # Of three nodes, only the one that is down can lose its disk and leave a quorum.
        name = SUBJECT if self.condition != "down" else NEIGHBOUR if NEIGHBOUR in self.names else SICK
        self.c[name].wipe()
        self.refill(name)

    def evict(self) -> None:
        self.evicted = SICK if self.condition == "down" else SUBJECT
        found = json.loads(self.type_in("node", "evict", self.evicted, "--yes", "-o", "json"))
        if not found["forgotten"] or found["ca_problem"] or found["signing_key_problem"]:
            raise Failure(f"the eviction is incomplete: {found}")
        self.c[self.evicted].kill9()
        if self.condition == "full" and len(self.names) == 3:
            # The full node inherits each slot whose last write only it has, and then keeps it: degraded-twice shows
            # that fault every time. Here it may refuse calls until it has space, and must lose none.
            self.resize("32g")
            self.expect("the node has space", lambda: self.c.json(SICK, "status")["ready"])
            self.audit(excuse="disk.min_free")

    def restore(self) -> None:
        """Loses all disks, and restores the backup that was made in this condition."""
        if not self.backup:
            self.back_up()
        for node in self.c.nodes.values():
            node.kill9()
        for node in self.c.nodes.values():
            node.wipe()
        self.agents("forgive", self.jobs_in_backup)
        self.resize("32g")
        self.evicted = ""
        self.is_degraded = self.condition == "down"
        restored = [self.c[name] for name in self.names if not (self.is_degraded and name == SICK)]
        for node in restored:
            self.c.tool("backup", "restore", "--from", self.backup, "--node", node.name, "--data", node.data)
        for node in restored:
            node.begin()
        for node in restored:
            node.finish_start(120)
        if self.is_degraded:
            self.expect(
                "the metadata is recovered", lambda: not self.c.run(ADMIN, "metadata", "recover", "--yes").returncode
            )
        self.await_rest()
        # Calls that were under way when the disks were lost may fail.
        if lost := self.agents("audit", True)["lost"]:
            raise Failure(f"jobs of the backup are lost: {lost}")
        if self.is_degraded:
            self.refill(SICK)

    def add(self) -> None:
        name = self.c.add(f"n{len(self.names) + 1}").name
        self.expect(f"{name} has its share", lambda: (self.slots(name) or 0) > POOL_SLOTS)
        self.await_rest()

    def drain(self) -> None:
        self.type_in("node", "drain", SUBJECT)
        self.expect(f"{SUBJECT} owns no slot", lambda: self.slots(SUBJECT) == 0)
        self.await_rest()

    def shed(self) -> None:
        self.c[SUBJECT].kill9()
        self.expect("the slots have failed over", lambda: self.slots(SUBJECT) in range(POOL_SLOTS + 1))
        self.fill_disk()
        if not poll(AT_ONCE_SECONDS, lambda: self.slots(SICK) in range(POOL_SLOTS + 1), 2):
            raise Failure("the full node still owns its slots")


@dataclass(frozen=True)
class Procedure:
    run: Callable[[Trial], None]
    # The command may refuse at once, if it names the sick node and completes once that node is healthy.
    may_be_refused: bool = False


# Each procedure leaves a cluster that suits the next one. The restore undoes the eviction.
PROCEDURES = {
    "backup": Procedure(Trial.back_up),
    "ca": Procedure(Trial.replace_ca, may_be_refused=True),
    "disk": Procedure(Trial.replace_disk),
    "evict": Procedure(Trial.evict),
    "restore": Procedure(Trial.restore),
    "add": Procedure(Trial.add),
    "drain": Procedure(Trial.drain, may_be_refused=True),
    "shed": Procedure(Trial.shed),
}
# The last one brings its own faults.
USUAL = list(PROCEDURES)[:-1]


@contextlib.contextmanager
def formed(a: argparse.Namespace, r: Report, condition: str) -> Iterator[Trial]:
    with contextlib.ExitStack() as stack:
        volume = stack.enter_context(tempfile.TemporaryDirectory(prefix="ph-volume-"))
        sh("mount", "-t", "tmpfs", "-o", "size=32g", "tmpfs", volume)
        stack.callback(sh, "umount", "--lazy", volume)
        c = stack.enter_context(Cluster(a, r, LAN, "loops=1", nodes=0, regions=LAYOUTS[a.layout][1]))
        trial = Trial(c, a.layout, condition, volume)
        stack.enter_context(trial.under_calls())
        yield trial


def carry_out(procedure: Procedure, trial: Trial) -> str:
    """Returns how the procedure has ended."""
    trial.degrade()
    outcome = "completes"
    try:
        procedure.run(trial)
    except Refusal as refusal:
        is_helpful = SICK in refusal.message and refusal.seconds < AT_ONCE_SECONDS
        if not (procedure.may_be_refused and trial.is_degraded and is_helpful):
            raise
        trial.heal()
        procedure.run(trial)
        outcome = f"completes after the remedy for: {refusal}"
    return f"{trial.audit()}; {outcome}"


def run_row(a: argparse.Namespace, r: Report, condition: str, names: list[str]) -> None:
    """Reuses a cluster until a procedure fails, or needs a node that was evicted."""
    with contextlib.ExitStack() as stack:
        trial = None
        for name in names:
            if trial is None or (trial.evicted and name != "restore"):
                stack.close()
                trial = stack.enter_context(formed(a, r, condition))
            began = time.monotonic()
            try:
                outcome = carry_out(PROCEDURES[name], trial)
            except (Failure, RuntimeError) as error:
                outcome = str(error)
                trial = None
            r.check(f"{a.layout}, {condition}: {name}", trial, f"{time.monotonic() - began:.0f} s; {outcome}")


def main() -> int:
    a = arguments(__doc__, layout="1+1+1", conditions=",".join(CONDITIONS), procedures=",".join(USUAL))
    conditions = a.conditions.split(",")
    names = a.procedures.split(",")
    if unknown := {a.layout} - set(LAYOUTS) | set(conditions) - set(CONDITIONS) | set(names) - set(PROCEDURES):
        sys.exit(f"unknown: {', '.join(sorted(unknown))}")
    r = Report("degraded")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for condition in conditions:
        run_row(a, r, condition, [name for name in PROCEDURES if name in names])
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
