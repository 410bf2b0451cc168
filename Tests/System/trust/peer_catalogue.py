#!/usr/bin/env python3
"""Two peers over TLS, `host` of three nodes and `away` of one: an export carries its skill's record, and after each
change exactly the agents that may call the skill find it.

--only A,B  some of the parts. Without `failover`, `host` has one node. With `older_peer`, `away` runs version 0.2.0"""

# /// rows
# [peer-catalogue]
# shows = "guests find exactly the exports that they can call, over TLS"
# seconds = 600
# [peer-versions]
# shows = "exports to and from a peer of 0.2.0"
# args = "--only older_peer"
# area = "upgrades"
# needs = ["release 0.2.0"]
# seconds = 3600
# [peers-wasm]
# shows = "the module is a guest"
# args = "--backend wasm --only verification,suspension"
# needs = ["module"]
# seconds = 300
# ///

import json
import sys
import time

from harness.credentials import Root
from harness.history import released
from harness.node import Report, poll
from harness.package import use_package
from harness.tls_peers import SKILL, Peers, listed, new_key

EVERYBODY = {"bob", "eve", "ida"}
# Too large for gossip.
SCHEMA = {"type": "string", "description": "long " * 20_000}


def exported(node, key, skill):
    return [row["skill"] for row in node.get(f"/v1/peers?skill={skill}", key)[1]["skills"]]


def records(p):
    def shown():
        return listed(p.away, p.globex).get("acme/sum@host", {})

    p.host.posthouse("federation", "export", "acme/sum", "away")
    p.within(5, "/v1/peers has an export that nobody has served", lambda: exported(p.away, p.globex, "sum"))
    p.check("the catalogue does not", not shown())
    first = p.serve(p.host, p.acme, "sum", description="Adds numbers", input_schema=SCHEMA, callers=["neighbour"])
    p.within(5, "a worker's record reaches the peer", lambda: shown().get("workers") == 1)
    p.check("the skill's callers at home do not", "neighbour" not in json.dumps(shown()))
    with p.agent(p.away, p.globex, "al") as agent:
        found = agent.search("number")[0]
        p.check("a word finds it", (found.tenant, found.description) == ("acme@host", "Adds numbers"), found)
        p.check("its large schema is fetched", agent.describe(found).input_schema == SCHEMA)
        p.check("the result can be called", agent.call(found, "a") == "A")
    first.kill()
    p.within(3, "a killed worker shows, and the skill stays", lambda: shown().get("workers") == 0)
    for options, text in (({"description": "Sums"}, "Sums"), ({"listed": False}, None), ({"description": "A"}, "A")):
        worker = p.serve(p.host, p.acme, "sum", **options)
        p.within(5, f"the peer follows {options}", lambda text=text: shown().get("description") == text)
        worker.kill()
    poll(10, lambda: shown().get("workers") == 0)
    p.host.posthouse("queue", "delete", "acme/sum", "--yes")
    p.within(5, "a deleted queue is not found", lambda: not shown())


def verification(p):
    root = Root(p.a.bin, p.home, p.host.admin, p.host.url)
    p.serve(p.host, None, "sign", root.create("worker", "--serve", "sign"), description="Signs contracts")
    p.host.posthouse("federation", "export", "acme/sign", "away", "--description", "Unsigned")
    p.within(5, "a certified worker's skill is imported", lambda: "acme/sign@host" in listed(p.away, p.globex))
    with p.agent(p.away, p.globex, "al") as agent:
        p.check("it is unverified without its tenant's root", not agent.search("contracts")[0].verified)
        agent.trust_tenant("acme@host", root.fingerprint)
        found = agent.search("contracts")[0]
        p.check(
            "with the root it is, and has the signed text", found.verified and found.description == "Signs contracts"
        )


def rights(p):
    export = f"federation export {SKILL} away"
    for node, command, allowed in [
        (p.host, export + " --caller globex", {"bob", "eve"}),
        (p.host, export, EVERYBODY),
        (p.host, "federation revoke globex/eve@away", {"bob", "ida"}),
        (p.host, "federation revoke globex@away", {"ida"}),
        (p.host, "federation admit globex@away", {"bob", "ida"}),
        (p.host, "federation admit globex/eve@away", EVERYBODY),
        (p.host, "tenant suspend @away", set()),
        (p.host, "tenant resume @away", EVERYBODY),
        (p.away, "tenant suspend @host", set()),
        (p.away, "tenant resume @host", EVERYBODY),
        (p.away, "federation rm host --yes", set()),
        (p.away, f"federation add {p.cards['host']}", EVERYBODY),
        (p.host, "federation rm away --yes", set()),
        (p.host, f"federation add {p.cards['away']}", set()),
        (p.host, export, EVERYBODY),
        (p.host, f"federation unexport {SKILL} away", set()),
    ]:
        node.posthouse(*command.split())
        p.expect(command[:56], allowed)
    brief = new_key(p.host, "acme", "--ttl", "6s")
    expiry = time.monotonic() + 6
    p.host.call("POST", "/v1/exports", {"skill": SKILL, "peer": "away"}, brief)
    p.within(5, "the export of an expiring key is found", p.finders)
    p.within(expiry + 5 - time.monotonic(), "it expires with the key", lambda: not p.finders())


def suspension(p):
    p.host.posthouse("federation", "export", SKILL, "away")
    p.expect("exported", EVERYBODY)
    p.host.posthouse("tenant", "suspend", "acme")
    p.expect("the skill's tenant is suspended", set())
    p.worker.kill()
    p.host.posthouse("tenant", "resume", "acme")
    p.within(5, "it is found again without a worker", lambda: p.finders() == EVERYBODY)


def failover(p):
    token = p.host.token(p.acme)
    p.host.posthouse("federation", "export", SKILL, "away")
    for skill in ("stays", "goes"):
        p.serve(p.away, p.globex, skill, input_schema=SCHEMA)
        p.away.posthouse("federation", "export", f"globex/{skill}", "host")
    both = {"globex/stays@away", "globex/goes@away"}
    nodes = p.fleet.nodes.values()
    p.within(5, "every node has the imports", lambda: all(both <= set(listed(node, token)) for node in nodes))
    p.owner.kill9()
    p.away.posthouse("federation", "unexport", "globex/goes", "host")
    seen = []

    def has_followed():
        seen.append(listed(p.host, token))
        return "globex/goes@away" not in seen[-1]

    p.within(90, "the new owner drops an export that was withdrawn meanwhile", has_followed)
    p.check("the other import was found all the time", all("globex/stays@away" in names for names in seen))
    path = "/v1/skills/globex/stays@away"
    p.within(
        5, "its schema comes through the new owner", lambda: p.host.get(path, token)[1].get("input_schema") == SCHEMA
    )
    p.fleet.succeeds(p.fleet.running()[0], "federation", "export", SKILL, "away", "--caller", "acme")
    p.within(10, "the peer follows the new owner's exports", lambda: p.finders() == {"ida"})


def older_peer(p):
    p.host.posthouse("federation", "export", SKILL, "away")
    p.within(5, "version 0.2.0 reads the exports", lambda: exported(p.away, p.globex, "translate") == [SKILL])
    p.check("its agent calls the skill", p.calls("bob", True))
    p.serve(p.away, p.globex, "shout")
    name, other = "globex/shout@away", p.host.create_tenant("other")
    export = ("federation", "export", "globex/shout", "host", "--caller", "acme", "--description", "Capital letters")
    p.away.posthouse(*export)
    p.within(5, "its export is in the catalogue", lambda: name in listed(p.host, p.acme))
    p.check("only for the export's callers", name not in listed(p.host, other))
    with p.agent(p.host, p.acme, "al") as agent:
        found = agent.describe(agent.search("capital")[0])
        p.check("it has the export's text", (found.description, found.verified) == ("Capital letters", False), found)
        p.check("the result can be called", agent.call(found, "a") == "A")
    for command, is_found in [
        ("tenant suspend @host", False),
        ("tenant resume @host", True),
        ("federation unexport globex/shout host", False),
    ]:
        p.away.posthouse(*command.split())
        p.within(5, command, lambda is_found=is_found: (name in listed(p.host, p.acme)) == is_found)


def main():
    a, report = use_package(__doc__), Report("peer-catalogue")
    parts = [records, verification, rights, suspension, failover]
    if a.only:
        named = {part.__name__: part for part in (*parts, older_peer)}
        parts = [named[name] for name in a.only.split(",")]
    old = str(released("0.2.0").programs) if older_peer in parts else None
    with Peers() as peers:
        peers.open(a, report, is_cluster=failover in parts, away_programs=old)
        for part in parts:
            part(peers)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
