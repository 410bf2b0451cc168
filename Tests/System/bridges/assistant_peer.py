#!/usr/bin/env python3
"""The official MCP client searches 2,000 skills of ten tenants at a peer cluster, over TLS. It starts a
long call, is killed, and gets one result in a new home, while the skill's worker is redeployed.

--nodes 3    the peer has three nodes
--skills N   fewer skills, in hundreds"""

# /// rows
# [defaults]
# cores = 1.5
# [assistant-peer]
# shows = "an assistant searches a peer's 2,000 skills; a long call"
# seconds = 1500
# [assistant-nodes]
# shows = "an assistant searches a peer of three nodes"
# args = "--nodes 3 --skills 100"
# seconds = 900
# ///

import asyncio
import itertools
import json
import pathlib
import sys

from harness.assistant import KIT, START, Assistant, Program, server_command, tool_worker
from harness.credentials import Root
from harness.node import Report, poll
from harness.package import use_package
from harness.tls_peers import Peers

TENANTS = "aviation banking chemistry dairy energy forestry geology hotel insurance jewellery".split()
VERBS = "approve archive audit classify compare encrypt forecast print summarise translate".split()
THINGS = """permit budget certificate complaint contract drawing email invoice lease licence manual
order patent payslip photo quote receipt report survey timetable""".split()
TARGET = "forestry/audit-permit@host"
# This JSON has more than three bytes for each token, so fewer bytes are fewer than 2,000 tokens.
DEFINITION_BYTES = 3_000
WORKER = """
import asyncio, pathlib, sys, posthouse
version, journal = sys.argv[1:]

def note(event):
    with open(journal, "a") as file:
        print(event, version, file=file)

with posthouse.BlockingAgent() as agent:
    @agent.skill("audit-permit", description="Audits a permit for the forestry trade.")
    async def audit(call: posthouse.Call[str]) -> str:
        note("began")
        while not pathlib.Path(journal + ".go").exists():
            await asyncio.sleep(0.05)
        note("finished")
        return f"{call.input} is sound, says {version}"

    agent.serve(grace=1)
"""


def things_of(p):
    return THINGS[: int(p.a.skills) // (len(TENANTS) * len(VERBS))]


def root_of(p, node, tenant):
    return Root(p.a.bin, p.home, node.admin, node.url, tenant)


def export(p, key, skill):
    def is_exported():
        return p.host.call("POST", "/v1/exports", {"skill": skill, "peer": "away"}, key)[0] < 300

    assert poll(START, is_exported), f"cannot export {skill}"


async def publish(p, tenant, guests):
    """Serves and exports 200 skills, whose records outlast the worker. Returns its root and its credential."""
    from posthouse import Agent

    key = p.host.create_tenant(tenant)
    root = root_of(p, p.host, tenant)
    credential = root.create("worker", "--serve", "*", "--trust", f"globex@away={guests.fingerprint}")
    async with Agent(credential=credential, authority=p.host.authority) as agent:
        for verb, thing in itertools.product(VERBS, things_of(p)):
            description = f"Can {verb} a {thing} for the {tenant} trade."
            agent.skill(f"{verb}-{thing}", description=description, input_schema={"type": "string"})(str)
            export(p, key, f"{tenant}/{verb}-{thing}")
        await asyncio.wait_for(agent.start(), START)
    print(f"     assistant-peer: {tenant} has published its skills", flush=True)
    return root, credential


def count_verified(agent):
    page = agent.search(limit=100)
    found = list(page)
    while page.next_page_token:
        page = agent.search(limit=100, page_token=page.next_page_token)
        found += page
    return sum(one.is_verified for one in found)


def searches(p, assistant):
    size = len(json.dumps(list(assistant.tools().values()), separators=(",", ":")))
    p.check("the tool definitions are small", size < DEFINITION_BYTES, f"{size} bytes")
    wrong = [
        tenant
        for tenant, verb, thing in zip(TENANTS, VERBS, itertools.cycle(things_of(p)[::2]), strict=False)
        if assistant.search(f"please {verb} our {tenant} {thing}s")[:1] != [f"{tenant}/{verb}-{thing}@host"]
    ]
    p.check("words find the right skill of each tenant first", not wrong, wrong)
    shown = assistant.text("posthouse_describe", skill=assistant.search("auditing of forestry permits")[0])
    p.check("its schema is shown", TARGET in shown and '"input_schema": {"type": "string"}' in shown)


def long_call(p, first, new_assistant, credential):
    journal = pathlib.Path(p.home, "journal")
    variables = {"CREDENTIAL": credential, "AUTHORITY": p.host.authority}
    old = Program(p, [sys.executable, "-c", WORKER, "v1", journal], variables)
    handle = first.start(TARGET, "permit 7")
    p.check("the long call runs", poll(START, journal.exists))
    first.kill()
    Program(p, [sys.executable, "-c", WORKER, "v2", journal], variables)
    old.process.terminate()
    old.process.wait(START)
    second = new_assistant()
    p.check("the restarted assistant sees it go on", handle in second.text("posthouse_result", handle=handle, wait=0))
    journal.with_suffix(".go").touch()
    results = [second.text("posthouse_result", handle=handle, wait=60) for _ in range(2)]
    p.check("and gets the result, also twice", results == ["permit 7 is sound, says v2"] * 2, results)
    events = journal.read_text().splitlines()
    p.check("the call has finished once", events == ["began v1", "began v2", "finished v2"], events)


def both_commands(p):
    root = root_of(p, p.host, "acme")
    variables = {"CREDENTIAL": root.create("desk", "--serve", "desk-*"), "AUTHORITY": p.host.authority}
    for _ in range(2):
        tool_worker(p, variables, "desk", "--", sys.executable, "-P", KIT / "faulty_mcp_server.py", p.home).serving()
    assistant = Assistant(p, server_command("--skill", "desk-*"), variables | {"CREDENTIAL": root.create("assistant")})
    poll(START, lambda: "acme__desk-book" in assistant.tools())
    p.check("an assistant reaches a replicated MCP server", assistant.text("acme__desk-book") == "book")


def main():
    a, report = use_package(__doc__, nodes="1", skills="2000"), Report("assistant-peer")
    from posthouse import BlockingAgent

    with Peers() as p:
        p.open(a, report, is_cluster=a.nodes != "1")
        guests = root_of(p, p.away, "globex")
        tenants = {tenant: asyncio.run(publish(p, tenant, guests)) for tenant in TENANTS}
        trust = [f"--trust={tenant}@host={root.fingerprint}" for tenant, (root, _) in tenants.items()]
        credential = guests.create("assistant", *trust)
        with BlockingAgent(credential=credential, authority=p.away.authority) as agent:
            p.check(
                f"the peer has {a.skills} verified skills",
                poll(START, lambda: count_verified(agent) == int(a.skills), 1),
            )

        def new_assistant():
            variables = {"CREDENTIAL": credential, "AUTHORITY": p.away.authority}
            return Assistant(p, server_command("--tools", "catalogue"), variables)

        first = new_assistant()
        searches(p, first)
        long_call(p, first, new_assistant, tenants["forestry"][1])
        both_commands(p)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
