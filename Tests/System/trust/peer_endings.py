#!/usr/bin/env python3
"""What a credential creates at peers ends with it, in a cluster whose tenants are on other nodes than its peers'
accounts: guests' tokens, exports, and the grants of a tenant whose name is given away."""

# /// rows
# [peer-endings]
# shows = "guests' tokens, exports and grants end with their makers, on three nodes"
# pages = true
# seconds = 400
# ///

import contextlib
import json
import signal
import sys

from harness.cluster import Cluster
from harness.issuer import AUDIENCE, Issuer
from harness.node import Node, Report, arguments, poll
from harness.sign_in import Watch, exchange


class Peers:
    """The cluster `host` of three nodes, and `away` of one."""

    def __init__(self, fleet, away):
        self.fleet, self.away, self.check = fleet, away, fleet.report.check
        cards = [
            node.posthouse("federation", "card", name).stdout
            for node, name in ((fleet.nodes["n1"], "host"), (away, "away"))
        ]
        away.posthouse("federation", "add", cards[0])
        fleet.nodes["n1"].posthouse("federation", "add", cards[1])
        self.owner = fleet.json("n1", "ring", "owner", "@away")["owner"]
        self.home, self.asked = (name for name in fleet.nodes if name != self.owner)
        self.node = fleet.nodes[self.asked]
        self.tenant = fleet.name_of(self.home, "acme")
        self.key = self.node.create_tenant(self.tenant)

    def new_key(self, *words):
        return self.fleet.json(self.asked, "key", "create", self.tenant, *words)

    def export(self, skill, key):
        return self.node.call("POST", "/v1/exports", {"skill": f"{self.tenant}/{skill}", "peer": "away"}, key)[0]

    def exported(self):
        return [row["skill"].split("/")[1] for row in self.node.get("/v1/exports", self.key)[1].get("exports", [])]


def assertion(node, peer, key, agent="bob"):
    made = node.call("POST", "/v1/assertions", {"peer": peer, "agent": agent}, key)[1]
    return made["token"], made["tenant"]


def tokens(p):
    token = p.node.call("POST", "/v1/tokens", {"ttl_seconds": 60}, p.key)[1]["token"]
    for kind, maker in (("token", token), ("key", p.new_key("--ttl", "60s")["api_key"])):
        proof, tenant = assertion(p.node, "away", maker)
        life = p.away.call("POST", "/v1/tokens", {"tenant": tenant}, proof)[1]["expires_in"]
        p.check(f"a guest's token ends with its {kind}", life <= 60, life)


def revoked_at_home(p):
    room = "hosts/team/room"
    p.away.create_tenant("hosts")

    def visitor():
        tenant = p.fleet.name_of(p.home, "visitor")
        key = p.node.create_tenant(tenant)
        p.away.posthouse("channel", "grant", room, f"{tenant}@host")
        return tenant, key

    def watch(key, agent="bob"):
        return Watch(p.away, exchange(p.away, *assertion(p.node, "away", key, agent))[1], room)

    def revoke(key, *words):
        stream, spare = watch(key), assertion(p.node, "away", key)
        p.check("a guest reads a channel", not stream.end_within(1.5), stream.error)
        notes = p.node.posthouse(*words).stderr
        command = " ".join(words[:2])
        p.check(f"`{command}` at home closes its stream", "key_revoked" in stream.end_within(5), stream.error)
        p.check("the peer has confirmed that", "onfirmed" not in notes, notes)
        p.check("and refuses an earlier assertion", exchange(p.away, *spare)[0] == 401)

    tenant, key = visitor()
    bystander = watch(key, "al")
    leaked = p.fleet.json(p.asked, "key", "create", tenant)["api_key"]
    revoke(leaked, "key", "revoke", leaked, "--yes")
    with Issuer() as issuer:
        (p.fleet.home / "jwks").write_text(json.dumps(issuer.jwks()))
        rule = ("--jwks", f"{p.fleet.home}/jwks", "--audience", AUDIENCE, "--claim", "team=red")
        p.node.posthouse("issuer", "add", tenant, issuer.url, *rule)
        revoke(exchange(p.node, issuer.token("bob"), tenant)[1], "issuer", "rm", tenant, issuer.url)
    p.check("another agent of the tenant reads on", not bystander.end_within(0), bystander.error)
    revoke(key, "tenant", "suspend", tenant)
    p.node.posthouse("tenant", "resume", tenant)
    revoke(key, "tenant", "delete", tenant, "--yes")

    tenant, key = visitor()
    stream = watch(key)
    p.away.process.send_signal(signal.SIGSTOP)
    try:
        notes = p.node.posthouse("tenant", "suspend", tenant).stderr
    finally:
        p.away.process.send_signal(signal.SIGCONT)
    p.check("a stalled peer is named", "Not confirmed by @away" in notes, notes)
    p.check("and closes the stream when it continues", "key_revoked" in stream.end_within(10), stream.error)


def successors(p):
    rooms = []
    for name in p.fleet.nodes:
        tenant = p.fleet.name_of(name, "team")
        p.node.create_tenant(tenant)
        rooms.append(f"{tenant}/team/room")

    def grant_and_watch(token):
        for room in rooms:
            p.node.posthouse("channel", "grant", room, "globex@away")
        streams = [Watch(p.node, token, room) for room in rooms]
        p.check("a guest reads by a grant of each node", not any(one.end_within(0.5) for one in streams))
        return streams

    streams = grant_and_watch(exchange(p.node, *assertion(p.away, "host", p.away.create_tenant("globex")))[1])
    p.away.posthouse("tenant", "delete", "globex", "--yes")
    status, token = exchange(p.node, *assertion(p.away, "host", p.away.create_tenant("globex")))
    p.check("a later tenant of the name signs in at its first try", status == 200, "" if status == 200 else token)
    errors = [Watch(p.node, token, room).end_within(5) for room in rooms]
    p.check("it has none of the grants", all("forbidden" in error for error in errors), errors)
    p.check("the earlier tenant's streams are closed", all(one.end_within(5) for one in streams))
    grant_and_watch(token)


def skills(p):
    made = p.new_key("--agent", "al")
    key = made["api_key"]
    p.node.posthouse("key", "skills", made["key_id"], "--serve", "quote")
    listed = p.node.get(f"/v1/keys/{made['key_id']}/skills", p.key)[1]
    p.check("the tenant reads a key's skills", listed == {"skills": ["quote"]}, listed)
    statuses = [p.export(skill, key) for skill in ("quote", "payroll")]
    p.check("the key exports only those", statuses == [200, 403], statuses)
    paths = [f"/v1/exports/away/{p.tenant}%2F{skill}" for skill in ("quote", "payroll")]
    statuses = [p.node.call("DELETE", path, key=key)[0] for path in paths]
    p.check("and withdraws only those", statuses == [200, 403], statuses)


def exports(p):
    keys = {"plain": p.new_key(), "brief": p.new_key("--ttl", "1h"), "bound": p.new_key("--agent", "al")}
    p.check("keys export skills", {p.export(skill, key["api_key"]) for skill, key in keys.items()} == {200})
    for skill in ("plain", "brief"):
        p.node.posthouse("key", "revoke", keys[skill]["key_id"], "--yes")
    p.check("an expiring key's export ends with it", poll(5, lambda: p.exported() == ["plain", "bound"], 0.3))
    p.fleet.nodes[p.owner].kill9()
    p.fleet.succeeds(p.asked, "key", "revoke", keys["bound"]["key_id"], "--yes")
    p.check("a bound key's too, during a failover", poll(90, lambda: p.exported() == ["plain"], 0.5))


def main():
    a, report = arguments(__doc__), Report("peer-endings")
    with contextlib.ExitStack() as stack:
        fleet = stack.enter_context(Cluster(a, report))
        fleet.expect("the cluster can lose a node", lambda: not fleet.troubles(), 180)
        peers = Peers(fleet, stack.enter_context(Node(a.bin)))
        for part in (tokens, revoked_at_home, successors, skills, exports):
            part(peers)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
