#!/usr/bin/env python3
"""Policies and bans between two peer clusters over TLS: one command on each side admits a partner, one revokes an
agent while nine others work on, and operators' commands cancel or hold stored jobs.

`--away FOLDER --only bans` gives the guests' cluster the programs of another version.

A revoked agent neither calls nor serves at the peer."""

# /// rows
# [policy-peers]
# shows = "admitting and revoking between peers under load; operators' bans"
# seconds = 600
# ///

import contextlib
import json
import os
import sys
import time

from harness.busy_agent import BusyAgent
from harness.credentials import Root
from harness.node import Report, poll
from harness.package import raised, use_package
from harness.tls_peers import IMPORTED, SKILL, Peers, listed, new_key

QUOTE, REPORT = "acme/quote", "acme/report-daily"


class Tenant:
    def __init__(self, p, node, name):
        self.p, self.node = p, node
        self.root = Root(p.a.bin, p.home, node.admin, node.url, name)

    def credential(self, name, skills=()):
        return self.root.create(name, "--ca", self.node.authority, *(f"--serve={skill}" for skill in skills))

    def start(self, stack, name, *skills):
        return BusyAgent(stack, self.credential(name, skills), skills, self.p.a.pause)

    def policy(self, *words):
        self.node.posthouse("policy", *words, "--root", str(self.root.file))


def waiting(p, queue):
    return json.loads(p.host.posthouse("queue", "show", queue, "-o", "json").stdout)["waiting"]


def says(p, command, text, status=0):
    done = p.host.posthouse(*command.split(), check=False)
    holds = done.returncode == status and (text in done.stderr if text else not done.stderr)
    p.check(f"`{command}` says {text or 'nothing more'}", holds, "" if holds else done.stderr)


def admit(p, acme, globex):
    keys = {name: new_key(p.away, "globex", "--agent", name) for name in ("buyer-9", "intern")}
    acme.policy("admit", "globex@away/buyer-*", "--skill", "quote", "--fingerprint", globex.root.fingerprint)
    globex.policy("trust", "acme@host", acme.root.fingerprint)

    def finders():
        return [name for name, key in keys.items() if f"{QUOTE}@host" in listed(p.away, key)]

    # The peer may still list the withdrawn export, which was open to all its agents.
    p.within(5, "only the admitted agent finds the skill", lambda: finders() == ["buyer-9"])
    p.check("the rule is listed as an export", QUOTE in p.host.posthouse("federation", "exports").stdout)
    says(p, f"federation unexport {QUOTE} away", "policy deny", 6)
    return keys["buyer-9"]


def revoke(p, tenant, name, agent, witness):
    before = waiting(p, REPORT)
    began = time.monotonic()
    tenant.policy("revoke", name)
    command = time.monotonic() - began
    is_cancelled = poll(20, lambda: waiting(p, REPORT) == before - 1, 0.2)
    took = time.monotonic() - began
    detail = f"{took:.1f} s, of which the command took {command:.1f} s"
    p.check(f"the job of {name} is cancelled within 5 s", is_cancelled and took < 5, detail)
    p.check("the load goes on", poll(60, lambda: witness.texts("called", began + 8)))
    took = agent.last_work() - began
    p.check(f"{name} neither calls nor serves after 5 s", took < 5, f"{took:.1f} s")
    errors = agent.texts("failed", began)
    p.check("it is told why", errors and "key_revoked" in errors[-1], errors[-1:])


def policies(p):
    acme, globex = Tenant(p, p.host, "acme"), Tenant(p, p.away, "globex")
    with contextlib.ExitStack() as stack:
        shop, writer = acme.start(stack, "shop", "quote"), acme.start(stack, "writer", "report-daily")
        own = {"ada": acme.start(stack, "ada", "quote")} | {name: acme.start(stack, name) for name in ("al", "cy")}
        guests = {f"buyer-{n}": globex.start(stack, f"buyer-{n}") for n in range(5)}
        callers = own | guests
        for agent in own.values():
            agent.send("load", QUOTE)
        # The ban of an earlier export must not outlast a rule.
        for verb in ("export", "unexport"):
            p.host.posthouse("federation", verb, QUOTE, "away")
        buyer = admit(p, acme, globex)
        for agent in guests.values():
            agent.send("load", f"{QUOTE}@host")
        p.within(15, "the partner's agents call", lambda: all(one.texts("called") for one in guests.values()))
        is_busy = poll(60, lambda: all(one.texts("called") for one in callers.values()) and own["ada"].texts("served"))
        p.check("all agents work without a restart", is_busy, {n: a.texts("failed")[:1] for n, a in callers.items()})

        acme.policy("admit", "*", "--skill", "report-*", "--only", "--yes")
        acme.policy("admit", "globex@away/*", "--skill", "report-*")
        p.host.posthouse("queue", "pause", REPORT)
        for name, agent in callers.items():
            agent.submit(REPORT if name in own else f"{REPORT}@host", name)
        for tenant, name in ((acme, "ada"), (globex, "buyer-0")):
            revoke(p, tenant, name, callers.pop(name), guests["buyer-1"])
        p.host.posthouse("queue", "resume", REPORT)
        poll(30, lambda: set(writer.texts("served")) >= set(callers) and not waiting(p, REPORT), 0.2)
        p.check(
            "only the others' jobs start", sorted(writer.texts("served")) == sorted(callers), writer.texts("served")
        )
        now = time.monotonic()
        p.check("each other agent still calls", poll(40, lambda: all(a.texts("called", now) for a in callers.values())))
        failures = [text for agent in callers.values() for text in agent.texts("failed")]
        count = sum(len(agent.texts("called")) for agent in callers.values())
        p.check("none has failed a call", not failures, failures[:3] or f"{count} calls")
        p.check("none has stopped", all(one.process.poll() is None for one in (shop, writer, *callers.values())))

        acme.policy("deny", "globex@away/buyer-*", "--skill", "quote")
        p.within(5, "the export ends with its rule", lambda: f"{QUOTE}@host" not in listed(p.away, buyer))
        p.within(5, "and so do the calls", lambda: guests["buyer-1"].texts("failed"))


def bans(p):
    export = f"federation export {SKILL} away"
    p.host.posthouse(*export.split())
    p.host.posthouse("queue", "pause", SKILL)
    cases = [
        ("federation revoke globex/bob@away", "federation admit globex/bob@away", {"bob"}),
        (f"{export} --caller acme", export, {"bob", "eve"}),
        (f"{export} --description Again", export, set()),
        (f"federation unexport {SKILL} away", export, set(p.keys)),
        ("tenant suspend @away", "tenant resume @away", set()),
        ("federation rm away --yes", f"federation add {p.cards['away']}", set(p.keys)),
    ]
    for command, undo, losers in cases:
        for name, key in p.keys.items():
            with p.agent(p.away, key, name) as agent:
                agent.submit(IMPORTED, "a")
        left = len(p.keys) - len(losers)
        says(p, command, "")
        p.within(5, f"{left} jobs are left", lambda left=left: waiting(p, SKILL) == left)
        p.host.posthouse("queue", "resume", SKILL)
        if "suspend" in command:
            with p.agent(p.host, p.acme, "al") as agent:
                p.check("they wait while others run", agent.call(SKILL, "a") == "A" and waiting(p, SKILL) == left)
            says(p, command, "Nothing was revoked")
        for words in (undo, export):
            p.host.posthouse(*words.split())
        for name, key in p.keys.items():
            with p.agent(p.away, key, name) as agent:
                error = raised(agent.call, IMPORTED, "a", timeout=30)
                p.check(f"{name} calls again", not error, error or "")
        p.check("no job waits", poll(10, lambda: not waiting(p, SKILL), 0.2))
        p.host.posthouse("queue", "pause", SKILL)
    p.host.posthouse("queue", "resume", SKILL)


def tenants(p):
    p.serve(p.host, p.acme, "open", callers=["*"])
    p.host.posthouse("queue", "pause", "acme/open")
    for _ in range(2):
        with p.agent(p.host, p.host.create_tenant("hooli"), "al") as agent:
            agent.submit("acme/open", "a")
        says(p, "tenant suspend hooli", "")
        p.check("a suspended tenant's job stays", not poll(2, lambda: waiting(p, "acme/open") != 1, 0.2))
        says(p, "tenant delete hooli --yes", "")
        p.within(5, "a deleted tenant's job is cancelled", lambda: not waiting(p, "acme/open"))
    new_key(p.host, "acme", "--label", "credential")
    key = p.host.posthouse("key", "ls", "acme", "-o", "name").stdout.split()[-1]
    says(p, f"key revoke {key} --yes", "policy revoke")
    says(p, f"key revoke {key} --yes", "Nothing was revoked")
    says(p, "federation revoke globex/bbo@away", "spelled as meant")
    says(p, "federation revoke globex/bbo@away", "Nothing was revoked")


def failover(p):
    p.host.posthouse("federation", "export", SKILL, "away")
    p.host.posthouse("federation", "revoke", "globex/bob@away")
    p.owner.kill9()
    p.check("a guest calls after the failover", poll(120, lambda: not raised(call, p, "eve"), 1))
    says(p, "federation revoke globex/eve@away", "Not confirmed by n")
    p.host.posthouse("federation", "admit", "globex/bob@away")
    p.check("the new owner lifts the old owner's ban", not raised(call, p, "bob"))


def call(p, name):
    with p.agent(p.away, p.keys[name], name) as agent:
        return agent.call(IMPORTED, "a", timeout=10)


def main():
    a, report = use_package(__doc__, pause=0.05, away=""), Report("policy-peers")
    parts = [part for part in (policies, bans, tenants, failover) if not a.only or part.__name__ in a.only.split(",")]
    with Peers() as peers:
        peers.open(a, report, is_cluster=failover in parts, away_programs=a.away)
        os.environ["XDG_CONFIG_HOME"] = peers.folder()
        for part in parts:
            part(peers)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
