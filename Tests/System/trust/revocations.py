#!/usr/bin/env python3
"""Nothing that was revoked returns without a warning. After a possible loss, what another node remembers is revoked
again and `posthouse check` warns. A clean election brings nothing back and warns of nothing.  --only CASES"""

# /// rows
# [revocations]
# shows = "nothing revoked returns without a warning, whatever is lost"
# seconds = 900
# ///

import json
import pathlib
import shutil
import sys

from harness import etcd
from harness.cluster import EMBEDDED, NO_FAILOVER, NODES, Cluster
from harness.cluster_views import line
from harness.issuer import AUDIENCE, Issuer
from harness.node import Node, Report, arguments, poll
from harness.traffic import publish_texts


class Scene:
    """Three nodes. `owner` has the peers' accounts and those of three tenants, with one of each revocable thing."""

    def __init__(self, r: Report, f: Cluster, case: str) -> None:
        self.r, self.f, self.case = r, f, case
        self.calm()
        self.owner = f.json("n1", "ring", "owner", "@away")["owner"]
        self.other, self.third = (name for name in NODES if name != self.owner)
        self.node = f.nodes[self.owner]
        self.tenant, self.suspended, self.deleted = (f.name_of(self.owner, "t") for _ in range(3))
        self.keys = {org: self.node.create_tenant(org) for org in (self.tenant, self.suspended, self.deleted)}
        self.stolen = f.json("n1", "key", "create", self.tenant)
        self.admin_token = f.json("n1", "admin", "token", "--name", "leaver")["token"]
        self.guest = f.name_of(self.other, "g")
        self.guest_token = self.node.token(self.node.create_tenant(self.guest))
        self.withdrawn, self.granted = (f.name_of(self.other, f"{self.tenant}/x/") for _ in range(2))
        self.do(*(f"channel grant {channel} {self.guest}" for channel in (self.withdrawn, self.granted)))
        with Issuer() as issuer:
            (f.home / "jwks").write_text(json.dumps(issuer.jwks()))
            self.issuer = issuer.url
        self.do(f"issuer add {self.tenant} {self.issuer} --jwks {f.home}/jwks --audience {AUDIENCE} --claim team=red")
        self.invite = self.call("POST", "/v1/channels/invites", {"channel": self.granted})
        self.call("POST", "/v1/agents", {"did": "did:key:leaver"})
        self.do("federation card host")
        for peer in ("away", "former"):
            with Node(f.a.bin) as node:
                self.node.posthouse("federation", "add", node.posthouse("federation", "card", peer).stdout)
        self.do(f"federation export {self.tenant}/work away")

    def do(self, *commands: str) -> None:
        for command in commands:
            if not self.f.succeeds(self.f.running()[0], *command.split()):
                raise RuntimeError(self.f.run(self.f.running()[0], *command.split()))

    def call(self, method: str, path: str, body: object = None) -> dict:
        status, answer = self.f.nodes[self.f.running()[0]].call(method, path, body, self.keys[self.tenant])
        if status >= 300:
            raise RuntimeError(answer)
        return answer

    def check(self, claim: str, holds: object, detail: object = "") -> None:
        self.r.check(f"{self.case}: {claim}", holds, "" if holds else detail)

    def calm(self) -> None:
        def is_calm() -> bool:
            rows = self.f.json("n1", "check")
            bad = [row for row in rows if row["check"] in ("members", "slots", "copies") and row["result"] != "ok"]
            return not bad and len(self.f.json("n1", "ring", "show")["nodes"]) == 3

        self.f.expect(f"{self.case}: the cluster is at rest", is_calm, 180)

    def apply(self, change: str) -> None:
        self.do(f"ring stage {change}")
        self.do(f"ring apply --version {self.f.json('n1', 'ring', 'plan')['version']}")

    def revoke(self) -> None:
        self.call("DELETE", f"/v1/channels/invites/{self.invite['id']}")
        self.call("DELETE", "/v1/agents/did:key:leaver")
        self.do(
            f"key revoke {self.stolen['key_id']} --yes",
            f"tenant suspend {self.suspended}",
            f"tenant delete {self.deleted} --yes",
            f"channel revoke {self.withdrawn} {self.guest}",
            f"issuer rm {self.tenant} {self.issuer}",
            f"federation unexport {self.tenant}/work away",
            "federation revoke a/bob@away",
            "federation revoke b@away",
            "federation revoke c@away",
            "federation admit c@away",
            "federation rm former --yes",
            "admin revoke leaver --yes",
        )

    def status(self, key: str) -> int:
        return self.f.nodes[self.other].get("/v1/account", key)[0]

    def may_use(self, channel: str) -> bool:
        return publish_texts(self.f.nodes[self.other].grpc, self.guest_token, channel, ["x"]) != ["forbidden"]

    def warning(self) -> str:
        return line(self.f, self.other, "restore")

    def restore(self) -> None:
        self.node.posthouse("backup", "create", f"{self.f.home}/backup")
        self.revoke()
        self.node.kill9()
        shutil.rmtree(self.node.data)
        self.f.tool("backup", "restore", "--from", f"{self.f.home}/backup", "--data", self.node.data)
        self.node.start()
        self.check("the admin token is refused at once", self.node.get("/metrics", self.admin_token)[0] != 200)

    def expect_revoked(self) -> None:
        def rows(command: str) -> list[dict[str, str]]:
            self.do(command)
            return self.f.json(self.other, *command.split())

        keys = {"key": self.stolen["api_key"], "suspended tenant": self.keys[self.suspended]}
        for name, key in (keys | {"deleted tenant": self.keys[self.deleted]}).items():
            first = poll(90, lambda key=key: (status := self.status(key)) != 503 and status, 0.01)
            self.check(f"the {name} is never accepted", first in (401, 403), first)
        self.check("another key is", poll(30, lambda: self.status(self.keys[self.tenant]) == 200))
        self.check("the other grant stands", poll(30, lambda: self.may_use(self.granted)))
        self.check("the grant stays withdrawn", not self.may_use(self.withdrawn))
        self.check("the issuer stays removed", rows(f"issuer ls {self.tenant}") == [])
        self.check("the invite stays revoked", self.call("GET", "/v1/channels/invites")["invites"] == [])
        self.check("the agent stays deregistered", self.call("GET", "/v1/agents")["agents"] == [])
        self.check("the export stays withdrawn", rows("federation exports") == [])
        self.check("the peer stays removed", "former" not in str(rows("federation ls")))
        states = {row["guest"]: row["state"] for row in rows("federation guests")}
        self.check("guests stay revoked", states == {"a/bob@away": "revoked", "b@away": "revoked"}, states)


def clean(s: Scene) -> None:
    """A restored node beside two current replicas."""
    s.f.expect("etcd has three voters", lambda: etcd.votes(s.f, *NODES))
    s.restore()
    s.expect_revoked()
    s.check("check does not warn", line(s.f, s.other, "node") and not s.warning(), s.warning())


def rollback(s: Scene) -> None:
    """The operator keeps the backup. A revocation may have reached no other node, so there must be a warning."""
    s.restore()
    s.check("the key is not accepted before the decision", s.status(s.stolen["api_key"]) != 200)
    s.f.expect("check names the decision", lambda: "backup resolve" in line(s.f, s.other, "rollback"))
    s.do(f"backup resolve {s.owner} --keep backup --yes")
    s.expect_revoked()
    s.check("check warns", s.warning().startswith("warning"))


def snapshot(s: Scene) -> None:
    """An older directory is accepted, with one replica."""
    s.apply("--replicas 1")
    s.node.terminate(30)
    shutil.copytree(s.node.data, s.f.home / "snapshot")
    s.node.start()
    s.revoke()
    s.node.terminate(30)
    shutil.rmtree(s.node.data)
    shutil.move(s.f.home / "snapshot", s.node.data)
    s.node.start()
    s.do(f"node replace {s.owner} --allow-loss --yes")
    s.expect_revoked()
    s.check("check warns", "admin confirm" in s.warning(), s.warning())
    s.f[s.owner].restart()
    s.check("also after a restart", poll(10, s.warning))
    s.apply(f"{s.owner} --state draining")
    s.f.expect("the slots move", lambda: s.f.json(s.other, "ring", "show")["moving"] == 0, 180)
    s.node.terminate(30)
    s.check("and at the slots' next owners", poll(10, s.warning))
    partial = s.f.run(s.other, "admin", "confirm", "--yes")
    s.check(
        "a confirmation names the node that is down", partial.returncode == 5 and s.owner in partial.stderr, partial
    )
    s.f[s.other].restart()
    s.check("and ends the warning at the others", line(s.f, s.other, "node") and not s.warning(), s.warning())


def survivor(s: Scene) -> None:
    """Two disks are lost, and the third node was down at the revocation."""
    s.f.expect("etcd has three voters", lambda: etcd.votes(s.f, *NODES))
    s.f.nodes[s.other].kill9()
    s.do(f"key revoke {s.stolen['key_id']} --yes")
    for name in (s.owner, s.third):
        s.f.nodes[name].kill9()
    s.f.nodes[s.other].start()
    s.do("metadata recover --yes", *(f"node forget {name} --allow-loss --yes" for name in (s.owner, s.third)))
    s.check("the key is back", poll(60, lambda: s.status(s.stolen["api_key"]) == 200))
    s.check("and check warns", s.warning().startswith("warning"))


def node_state(s: Scene) -> None:
    """What each node stores outside its slots."""
    path = next(pathlib.Path(s.f.nodes["n1"].data).glob("signing*"))
    old_keys = path.read_bytes()
    s.f.nodes[s.other].terminate(30)
    s.do(f"channel revoke {s.withdrawn} {s.guest}")
    s.f.nodes[s.third].terminate(30)
    s.f.nodes[s.other].start()
    s.check("a node learns of a withdrawal although another is down", poll(20, lambda: not s.may_use(s.withdrawn), 0.5))
    s.check("the other grant stands", s.may_use(s.granted))
    s.f.nodes[s.third].start()

    s.do(*["signing-key rotate --yes"] * 2)
    new_keys = path.read_bytes()
    s.f.nodes["n1"].terminate(30)
    path.write_bytes(old_keys)
    s.f.nodes["n1"].start()
    s.check("a host with older signing keys takes the newer ones", poll(15, lambda: path.read_bytes() == new_keys))
    s.check(
        "so an old token stays invalid", all(n.get("/v1/account", s.guest_token)[0] == 401 for n in s.f.nodes.values())
    )


def torn_tail(r: Report, node: Node) -> None:
    """A single node gives up the end of its log."""

    def warns() -> bool:
        return any(
            row["check"] == "restore" for row in json.loads(node.posthouse("check", "-o", "json", check=False).stdout)
        )

    node.create_tenant("acme")
    stolen = json.loads(node.posthouse("key", "create", "acme", "-o", "json").stdout)
    node.kill9()
    node.start()
    r.check("torn_tail: a crash gives no warning", not warns())
    node.create_tenant("marker")
    node.posthouse("key", "revoke", stolen["key_id"], "--yes")
    node.kill9()
    for segment in pathlib.Path(node.data).glob("log/*.log"):
        segment.write_bytes(segment.read_bytes().replace(b"marker", b"damage"))
    node.environment["POSTHOUSE_ARCHIVE_ACCEPT_TORN_TAIL"] = "true"
    node.start()
    r.check("torn_tail: the key is back", node.get("/v1/account", stolen["api_key"])[0] == 200)
    r.check("torn_tail: check and the log warn", warns() and "may be good again" in node.log())
    r.check(
        "torn_tail: a confirmation requires --yes",
        node.posthouse("admin", "confirm", check=False).returncode and warns(),
    )
    node.posthouse("admin", "confirm", "--yes", check=False)
    node.terminate()
    node.start()
    r.check("torn_tail: a confirmation lasts", not warns())


def main() -> int:
    a = arguments(__doc__, only="torn_tail,clean,rollback,snapshot,survivor,node_state")
    r = Report("revocations after a loss")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    wanted = a.only.split(",")
    if "torn_tail" in wanted:
        with Node(a.bin) as node:
            torn_tail(r, node)
    for case in (clean, rollback, snapshot, survivor, node_state):
        settings = () if case in (clean, survivor) else (EMBEDDED, NO_FAILOVER)
        if case.__name__ in wanted:
            with Cluster(a, r, *settings, own_ca=True) as f:
                case(Scene(r, f, case.__name__))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
