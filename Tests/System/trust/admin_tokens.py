#!/usr/bin/env python3
"""Admin tokens in a cluster: their life, names, read-only access, revocation while a node is down, and the audit log.
Also the warnings about `allow_redacted`."""

# /// rows
# [admin-tokens]
# shows = "admin tokens: life, read-only access, revocation, the audit log"
# seconds = 240
# ///

import json
import pathlib
import subprocess
import sys

from harness.cluster import Cluster
from harness.node import Node, Report, SkytaleStream, arguments, poll


def remote(node: Node, token: str, *words: str) -> subprocess.CompletedProcess[str]:
    line = [str(node.programs / "posthouse"), *words, "-o", "json", "--address", node.grpc, "--admin-token", token]
    return subprocess.run(line, capture_output=True, text=True, timeout=60)


def opens(node: Node, token: str) -> bool:
    return node.get("/metrics", token)[0] == 200


def entries_of(fleet: Cluster, action: str) -> list[dict]:
    texts = (pathlib.Path(node.data, "audit.log").read_text() for node in fleet.nodes.values())
    entries = (json.loads(line) for text in texts for line in text.splitlines())
    return [entry for entry in entries if entry["action"] == action]


def audited(fleet: Cluster, action: str) -> list[tuple[str, str]]:
    return [(entry["actor"], entry["subject"]) for entry in entries_of(fleet, action)]


def details(report: Report, fleet: Cluster) -> None:
    by = entries_of(fleet, "channel.delete")[0]["by"]
    report.check("a forwarded change names its origin", by["node"] == "n1" and by["address"].startswith("127."), by)
    report.check("a ring change is staged", fleet.succeeds("n2", "ring", "stage", "n1", "--weight", "7"))
    name = "nodes.n1.weight"

    def weights() -> list[dict]:
        return [found for one in entries_of(fleet, "cluster.call") if (found := one.get("values", {}).get(name))]

    report.check("a ring change has its values", poll(5, weights) and weights()[0]["new"] == "7", weights())


def read_only(report: Report, fleet: Cluster) -> None:
    n2 = fleet.nodes["n2"]
    token = fleet.json("n1", "admin", "token", "--name", "prometheus", "--read-only", "--ttl", "365d")["token"]
    report.check(
        "a read-only token opens metrics and the console",
        opens(n2, token) and n2.get("/console/state", token)[0] == 200,
    )
    reads = ["status", "tenant ls", "key ls acme", "channel ls", "node ls", "ring show", "admin ls", "usage"]
    report.check(
        "it reads", not (failed := [line for line in reads if remote(n2, token, *line.split()).returncode]), failed
    )
    changes = [
        "tenant create x",
        "tenant suspend acme",
        "key create acme",
        "admin token --read-only",
        "node drain --yes",
        "admin revoke prometheus --yes",
        "signing-key rotate --yes",
        "channel delete acme/a/b --yes",
        "ring stage n1 --weight 2",
        f"backup create {fleet.home}/backup",
    ]
    passed = [line for line in changes if "read-only" not in remote(n2, token, *line.split()).stderr]
    report.check("it changes nothing", not passed, passed)


def auditing(report: Report, fleet: Cluster, key: str) -> None:
    n1 = fleet.nodes["n1"]
    made = fleet.json("n1", "admin", "token", "--name", "alice")
    actor, channel = f"admin-token:{made['id']}:alice", fleet.name_of("n2", "acme/a/")
    stream = SkytaleStream(n1.grpc, n1.token(key))
    stream.publish(channel, b"hello")
    poll(20, lambda: fleet.run("n1", "channel", "show", channel).returncode == 0)
    stream.close()
    fleet.run("n1", "channel", "tail", channel)
    report.check(
        "reading a channel is recorded", poll(5, lambda: audited(fleet, "channel.read") == [("operator", channel)])
    )
    fleet.run("n1", "channel", "repair", channel, "1", "1", "--yes")
    report.check("a repair is recorded", poll(5, lambda: audited(fleet, "channel.repair") == [("operator", channel)]))
    remote(n1, made["token"], "channel", "delete", channel, "--yes")
    remote(n1, made["token"], "tenant", "create", org := fleet.name_of("n2", "t"))
    report.check(
        "the owner's audit log names the token",
        poll(
            5,
            lambda: (
                (actor, org) in audited(fleet, "tenant.create")
                and audited(fleet, "channel.delete") == [(actor, channel)]
            ),
        ),
    )


def revoking(report: Report, fleet: Cluster) -> None:
    n1, n2, n3 = fleet.nodes.values()
    first, other = (fleet.json("n1", "admin", "token", "--ttl", "10m") for _ in range(2))
    second = json.loads(remote(n2, first["token"], "admin", "token", "--ttl", "30d").stdout)
    report.check("a token expires with the one that made it", second["expires"] == first["expires"], second["expires"])
    report.check(
        "every node lists both",
        poll(10, lambda: {first["id"], second["id"]} <= {row["id"] for row in fleet.json("n3", "admin", "ls")}),
    )
    n3.kill9()
    done = fleet.run("n2", "admin", "revoke", first["id"], "--yes")
    report.check("a revocation names the node that is down", done.returncode == 5 and "n3" in done.stderr, done.stderr)
    tokens = first["token"], second["token"], other["token"]
    report.check(
        "it revokes the token and what it made, and no other",
        all([opens(node, token) for token in tokens] == [False, False, True] for node in (n1, n2)),
    )
    n3.start()
    report.check("the node learns of it when it is back", poll(10, lambda: not opens(n3, first["token"])))
    fleet.run("n3", "admin", "revoke", "prometheus", "--yes")
    for node in (n1, n2, n3):
        node.kill9()
    n3.start()
    report.check("and persists it", [opens(n3, token) for token in tokens] == [False, False, True])


def redacted(report: Report, programs: str) -> None:
    """Nothing listens off loopback here: `--check` opens no port."""

    def warns(address: str) -> bool:
        line = [f"{programs}/posthoused", "--check", "--http", address, "--insecure", "--set", "allow_redacted=true"]
        return "allow_redacted" in subprocess.run(line, capture_output=True, text=True, timeout=30, check=True).stderr

    report.check(
        "--check warns of allow_redacted off loopback only", warns("0.0.0.0:8080") and not warns("127.0.0.1:8080")
    )


def main() -> int:
    a = arguments(__doc__)
    report = Report("admin-tokens")
    redacted(report, a.bin)
    with Cluster(a, report) as fleet:
        fleet.expect("all slots are in place", lambda: not fleet.troubles(), 120)
        key = fleet.nodes["n1"].create_tenant("acme")
        read_only(report, fleet)
        auditing(report, fleet, key)
        details(report, fleet)
        revoking(report, fleet)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
