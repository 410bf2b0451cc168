#!/usr/bin/env python3
"""An approval climbs from a LangGraph agent in one cluster, through a Pydantic AI agent in a peer cluster, to the
official MCP client, over TLS. Every worker and node is killed while the person thinks.

--python FILE  a Python that has the frameworks; without it, ops/dev/mcp_venv installs one"""

# /// rows
# [climbing-approval]
# shows = "an approval across two clusters outlives every process"
# seconds = 600
# ///

import json
import os
import pathlib
import subprocess
import sys
import uuid

from harness.assistant import KIT, START, Program
from harness.credentials import Root
from harness.node import ROOT, Report
from harness.package import use_package
from harness.scripted_model import ScriptedModel
from harness.tls_peers import Peers, holders

# The arguments of the tool that needs the approval, and so of the question, have this text.
SECRET = f"card-{uuid.uuid4().hex}"
# A skill's description is no secret of the relays.
PUBLIC = f"public-{uuid.uuid4().hex}"


def show(p, python):
    acme = Root(p.a.bin, p.home, p.host.admin, p.host.url, "acme")
    globex = Root(p.a.bin, p.home, p.away.admin, p.away.url, "globex")
    credentials = {
        "desk": acme.create("desk", "--ca", p.host.authority, "--serve=book"),
        "planner": globex.create("planner", "--ca", p.away.authority, "--serve=plan"),
        "person": globex.create("person", "--ca", p.away.authority),
    }
    admission = ["globex@away/planner", "--skill", "book", "--fingerprint", globex.fingerprint]
    p.host.posthouse("policy", "admit", *admission, "--root", str(acme.file))
    p.away.posthouse("policy", "trust", "acme@host", acme.fingerprint, "--root", str(globex.file))
    model = ScriptedModel()
    booking = model.script(calls=[("reserve", {}), ("charge", {"card": SECRET})])
    planning = model.script(calls=[[("compare", {}), ("book", {"input": booking.prompt})]])
    journal = pathlib.Path(p.folder(), "journal")
    journal.touch()

    def start(role, *words):
        command = [python, "-m", "harness.climbing_programs", role, *words]
        path = os.pathsep.join([os.environ["PYTHONPATH"], str(KIT.parent)])
        return Program(p, command, {"CREDENTIAL": credentials[role]}, PYTHONPATH=path, LANGSMITH_TRACING="false")

    def start_workers():
        return [start(role, model.url, journal, PUBLIC).serving() for role in ("desk", "planner")]

    workers = start_workers()
    person = start("person", planning.prompt)
    question = person.process.stdout.readline()
    if not p.check("the MCP client is asked for the approval", SECRET in question, question.strip() or person.log()):
        return
    p.check("the card is not charged yet", sorted(journal.read_text().split()) == ["compare", "reserve"])

    nodes = [*p.fleet.nodes.values(), p.away]
    for one in workers:
        one.kill()
    for node in nodes:
        node.kill9()
    p.check("no relay's disk has the question", not holders(nodes, SECRET))
    found = holders(nodes, PUBLIC)
    p.check("the same search finds a description on every disk", len(found) == len(nodes), found)
    for node in nodes:
        node.begin()
    for node in nodes:
        node.finish_start(START)
    start_workers()

    rest, _ = person.process.communicate("yes\n", 240)
    lines = [json.loads(one) for one in rest.splitlines()]
    p.check(
        "there is one result, and no other question", lines == [{"result": f"charged {SECRET}"}], lines or person.log()
    )
    effects = sorted(journal.read_text().split())
    p.check("each tool has run once", effects == ["charge", "compare", "reserve"], effects)
    requests = [len(booking.requests), len(planning.requests)]
    p.check("no model was asked again", requests == [3, 2], requests)
    for node in nodes:
        node.kill9()
    p.check("nor has any disk the result", not holders(nodes, SECRET))


def main():
    a = use_package(__doc__, python="")
    report = Report("climbing-approval")
    line = [ROOT / "ops/dev/mcp_venv", "frameworks"]
    if not (python := a.python or subprocess.run(line, stdout=subprocess.PIPE, text=True).stdout.strip()):
        return report.absent("the frameworks cannot be installed")
    with Peers() as peers:
        peers.open(a, report, is_cluster=True)
        peers.worker.kill()
        os.environ["XDG_CONFIG_HOME"] = peers.folder()
        show(peers, python)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
