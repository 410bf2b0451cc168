#!/usr/bin/env python3
"""Takes each command of the manual's table of ended rights through every place and every way back.

The places are a skill, a parked job and a channel of the tenant acme, and a skill and a parked job at a peer. The ways
back are a node that was down, an old policy file, and a restore of the only node that has slots.
"""

# /// rows
# [ended-rights]
# shows = "each command that ends a right reaches every place, and nothing but its undo brings the right back"
# seconds = 900
# pages = true
# ///

import concurrent.futures
import contextlib
import dataclasses
import json
import os
import re
import shutil
import sys
import time
import uuid

from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.credentials import Root
from harness.issuer import AUDIENCE, Issuer
from harness.node import ROOT, Node, Report, arguments, poll
from harness.source_sdk import Ask, BlockingAgent, SkytaleError

# The manual's commands as this test runs them. Each tenant has one agent, ada.
# A tenant with {peer} lives at a cluster of its own.
COMMANDS = {
    "policy revoke AGENT": "policy revoke ada --root {root}",
    "policy revoke --credential FILE": "policy revoke --credential {credential} --root {root}",
    "policy revoke PARTNER": "policy revoke {tenant}/* --root {acme}",
    "policy deny": "policy deny {tenant}/* --skill {tenant} --root {acme}",
    "key revoke": "key revoke {key} --yes",
    "issuer rm": "issuer rm {tenant} {issuer}",
    "tenant suspend": "tenant suspend {tenant}",
    "tenant delete": "tenant delete {tenant} --yes",
    "channel revoke": "channel revoke acme/rooms/{tenant} {tenant}",
    "federation revoke": "federation revoke {tenant}/ada@{peer}",
    "federation unexport": "federation unexport acme/{tenant} {peer}",
    "federation rm": "federation rm {peer} --yes",
}
REACH_SECONDS = 5


@dataclasses.dataclass(frozen=True)
class Rights:
    """The columns of the table. `at_peers` None: the agent is itself a peer's."""

    calls: bool
    at_peers: bool | None
    channels: bool
    jobs: bool


def manual_table():
    section = (ROOT / "docs/operating/access.md").read_text().partition("## Ending a right")[2]
    words = {"end": False, "cancelled": False, "stay": True, "": None}
    rows = re.findall(r"^\| `([^`]+)` \|(.*)\|.*\|$", section.partition("\n## ")[0], re.M)
    return {command: Rights(*(words[cell.strip()] for cell in cells.split("|"))) for command, cells in rows}


def handler(call):
    if call.input == "ask" and call.answer is None:
        raise Ask("Go on?", bool)
    return "done"


def works(attempt):
    try:
        return bool(attempt())
    except (SkytaleError, TimeoutError):
        return False


class Site:
    """The cluster with the tenant acme, and a peer with the tenant shop."""

    def __init__(self, cluster, stack):
        self.cluster, self.stack = cluster, stack
        self.home = cluster["n1"]
        self.issuer = stack.enter_context(Issuer())
        (cluster.home / "jwks").write_text(json.dumps(self.issuer.jwks()))
        self.card = self.home.posthouse("federation", "card", "home", "--url", f"http://{self.home.http}").stdout
        self.away = self.add_peer("away")
        self.acme, self.shop = self.add_tenant(self.home, "acme"), self.add_tenant(self.away, "shop")
        self.host = self.open(self.acme.create("host", "--serve", "*"), "host")
        self.seller = self.open(self.shop.create("seller", "--serve", "*"), "seller")
        self.seller.skill("quote", requires_verified=False)(handler)
        self.seller.start()
        self.away.posthouse("federation", "export", "shop/quote", "home")

    def add_peer(self, name):
        node = self.stack.enter_context(Node(self.cluster.a.bin))
        self.home.posthouse("federation", "add", node.posthouse("federation", "card", name).stdout)
        node.posthouse("federation", "add", self.card)
        return node

    def add_tenant(self, node, name):
        node.create_tenant(name)
        return Root(self.cluster.a.bin, self.cluster.home, node.admin, f"http://{node.http}", name)

    def open(self, credential, folder):
        agent = BlockingAgent(credential=credential, data_dir=f"{self.cluster.home}/{folder}", requires_verified=False)
        return self.stack.enter_context(agent)


class Subject:
    """An agent that has all rights, and the command that ends some of them."""

    def __init__(self, site, tenant, title, line, expected):
        self.site, self.tenant, self.title, self.expected = site, tenant, title, expected
        self.is_guest = "{peer}" in line
        peer = f"at-{tenant}"
        self.node = site.add_peer(peer) if self.is_guest else site.home
        self.root = site.add_tenant(self.node, tenant)
        self.credential = self.root.create("ada", *(self.trust_issuer() if "{issuer}" in line else []))
        self.words = line.format(
            tenant=tenant,
            peer=peer,
            root=self.root.file,
            acme=site.acme.file,
            credential=self.root.save(self.credential),
            key=self.root.show(self.credential)["key_id"],
            issuer=site.issuer.url,
        ).split()
        suffix = "@home" if self.is_guest else ""
        self.skill, self.room = f"acme/{tenant}{suffix}", f"acme/rooms/{tenant}{suffix}"
        self.name = f"{tenant}@{peer}" if self.is_guest else tenant
        site.host.skill(tenant, callers=["*"], requires_verified=False)(handler)
        if self.is_guest:
            site.home.posthouse("federation", "export", f"acme/{tenant}", peer)
        else:
            admit = ["admit", f"{tenant}/*", "--skill", tenant, "--fingerprint", self.root.fingerprint, "--only"]
            site.home.posthouse("policy", *admit, "--yes", "--root", str(site.acme.file))

    def trust_issuer(self):
        rule = ["--jwks", f"{self.site.cluster.home}/jwks", "--audience", AUDIENCE, "--claim", "sub=ada"]
        self.node.posthouse("issuer", "add", self.tenant, self.site.issuer.url, *rule, "--agent", "ada")
        return "--token-file", self.root.save(self.site.issuer.token("ada", 3_000))

    def begin(self):
        self.agent = self.site.open(self.credential, self.tenant)
        self.channel = self.site.host.create_channel(f"acme/rooms/{self.tenant}")
        self.joined = self.agent.join_channel(self.room, self.channel.invite_verified(tenant=self.name))
        self.parked = {skill: self.agent.submit(skill, "ask") for skill in self.skills()}
        for job in (*self.parked.values(), self.agent.submit(self.skill, "ask")):
            job.question(wait=60)

    def skills(self):
        return [self.skill] + ([] if self.is_guest else ["shop/quote@away"])

    def approves(self):
        """Whether its answer takes effect, here and at the peer."""
        return [works(lambda job=job: job.result(wait=15, on_question=lambda _: True)) for job in self.parked.values()]

    def reads(self, seconds):
        text = uuid.uuid4().bytes
        self.channel.send(text, timeout=60)
        # After a restore, a member first hears that messages may be missing.
        return poll(seconds, lambda: works(lambda: self.joined.receive(timeout=1) == text), 0.2)

    def has_job(self):
        return self.site.home.json("queue", "show", f"acme/{self.tenant}")["asking"] > 0

    def rights(self):
        """Waits longer for a right that should stay than for one that should have ended."""
        here, *there = (
            works(lambda skill=skill, stays=stays: self.agent.call(skill, "", timeout=60 if stays else 4))
            for skill, stays in zip(self.skills(), (self.expected.calls, self.expected.at_peers), strict=False)
        )
        reads = works(lambda: self.reads(60 if self.expected.channels else 4))
        return Rights(here, there[0] if there else None, reads, self.has_job())

    def rights_of_new_process(self, node):
        """The same after a restart of the agent, which signs in at this node unless it is a peer's."""
        self.agent.close()
        url = f"http://{(self.node if self.is_guest else node).http}"
        folder = f"{self.site.cluster.home}/{self.tenant}"
        self.agent = BlockingAgent(credential=self.credential, url=url, data_dir=folder, requires_verified=False)
        if not works(lambda: self.site.stack.enter_context(self.agent)):
            return Rights(False, None if self.is_guest else False, False, self.has_job())
        with contextlib.suppress(SkytaleError):
            self.joined = self.agent.open_channel(self.room)
        return self.rights()


def give_all_slots_to_n1(cluster):
    for change in ("--replicas 1", "n2 --state draining", "n3 --state draining"):
        cluster["n1"].posthouse("ring", "stage", *change.split())
    cluster["n1"].posthouse("ring", "apply", "--version", str(cluster.json("n1", "ring", "plan")["version"]))
    cluster.expect("n1 has all slots", lambda: cluster.json("n1", "ring", "show")["moving"] == 0, 240)


def restore(cluster, backup):
    node = cluster["n1"]
    node.kill9()
    shutil.rmtree(node.data)
    cluster.tool("backup", "restore", "--from", backup, "--data", node.data)
    node.start()
    cluster.expect("the restored node serves", lambda: node.run("key", "ls", "acme").returncode == 0)


def run(report, site, subjects):
    cluster, home = site.cluster, site.home
    pool = site.stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(subjects)))

    def expect(occasion, probe, wanted=lambda one: one.expected):
        for one, found in zip(subjects, pool.map(probe, subjects), strict=True):
            report.check(f"{one.title}: {occasion}", found == wanted(one), "" if found == wanted(one) else found)

    site.host.start()
    list(pool.map(Subject.begin, subjects))
    old_file = site.acme.save(home.posthouse("policy", "show", "acme").stdout)
    backup = f"{cluster.home}/backup"
    home.posthouse("backup", "create", backup)
    cluster["n3"].kill9()
    for one in subjects[1:]:
        done = home.run(*one.words)
        report.check(
            f"{one.title}: it names the node that is down", "n3" in done.stderr and not done.returncode, done.stderr
        )
    time.sleep(REACH_SECONDS)
    expect("its reach is as in the manual", Subject.rights)
    expect(
        "answers count like calls",
        Subject.approves,
        lambda one: [one.expected.calls, one.expected.at_peers][: len(one.skills())],
    )

    cluster["n3"].start()
    expect("the node that was down agrees", lambda one: one.rights_of_new_process(cluster["n3"]))
    stale = home.run("policy", "apply", old_file, "--yes", "--root", str(site.acme.file))
    report.check(
        "an old file is refused with its difference", stale.returncode and "admits" in stale.stderr, stale.stderr
    )
    restore(cluster, backup)
    expect("a restore brings nothing back", lambda one: one.rights_of_new_process(home))


def main():
    a, report = arguments(__doc__), Report("ended rights")
    table = manual_table()
    report.check("the manual has the same commands", list(table) == list(COMMANDS), list(table))
    with Cluster(a, report, EMBEDDED, NO_FAILOVER, own_ca=True) as cluster, contextlib.ExitStack() as stack:
        os.environ["XDG_CONFIG_HOME"] = str(cluster.home)
        give_all_slots_to_n1(cluster)
        site = Site(cluster, stack)
        subjects = [Subject(site, "control", "no command", "", Rights(True, True, True, True))]
        for number, (title, line) in enumerate(COMMANDS.items()):
            subjects.append(Subject(site, f"case{number}", title, line, table[title]))
        run(report, site, subjects)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
