#!/usr/bin/env python3
"""Deleting a tenant erases its channels and usage on all nodes, also over a crash; a later tenant gets none.
No erasure begins without a quorum, and none that a backup brings back touches a later tenant's channels."""

# /// rows
# [tenant-delete]
# shows = "a deleted tenant is erased, also over a crash, and never a later one"
# seconds = 900
# ///

import json
import pathlib
import shutil
import signal
import subprocess
import sys

import grpc
from harness.cluster import NO_FAILOVER, Cluster
from harness.node import Node, Report, Stubs, arguments, bearer, dial, poll
from harness.slim_raw import group
from harness.slim_wire import Name, SlimStream


def publish(node: Node, token: str, channels: list[str]) -> bool:
    messages, services = Stubs.channel()
    requests = (messages.PublishRequest(channel=channel, payload=b"secret") for channel in channels)
    with dial(node.grpc) as link:
        answers = services.ChannelServiceStub(link).Publish(requests, metadata=bearer(token), timeout=120)
        return sum(not answer.refusal.code for answer in answers) == len(channels)


def readable(node: Node, token: str, channels: list[str]) -> int:
    messages, services = Stubs.channel()
    count = 0
    with dial(node.grpc) as link:
        for channel in channels:
            call = services.ChannelServiceStub(link).Read(
                messages.ReadRequest(channel=channel), metadata=bearer(token), timeout=30
            )
            try:
                count += sum(1 for _ in call)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.NOT_FOUND:
                    raise
    return count


def fill(node: Node, org: str, count: int) -> list[str]:
    channels = [f"{org}/a/{number}" for number in range(count)]
    assert publish(node, node.token(node.create_tenant(org)), channels)
    return channels


def successor(report: Report, node: Node, org: str, channels: list[str]) -> None:
    key = node.create_tenant(org)
    token = node.token(key)
    report.check("the next tenant reads nothing", (count := readable(node, token, channels[::10])) == 0, count)
    report.check("it has no usage", (count := node.usage_messages(key)) == 0, count)
    report.check(
        "it publishes to the same names",
        publish(node, token, channels[:9]) and readable(node, token, channels[:9]) == 9,
    )
    report.check("and counts from zero", poll(10, lambda: node.usage_messages(key) == 9), node.usage_messages(key))


def alone(report: Report, node: Node) -> None:
    channels, kept = fill(node, "acme", 250), fill(node, "acme-2", 1)
    token = node.token(json.loads(node.posthouse("key", "create", "acme", "-o", "json").stdout)["api_key"])
    for family in "AB":
        with SlimStream(node.grpc, family, token) as app:
            app.own = Name.of("acme/a/app", 1)
            app.publish(group("acme/a/group", family), b"secret")
            prefix = f"slim-{family.lower()}:"
            is_listed = poll(10, lambda prefix=prefix: prefix in node.posthouse("channel", "ls", "-o", "name").stdout)
            report.check(f"the tenant has a group of SLIM {family}", is_listed)
    node.posthouse("tenant", "delete", "acme", "--yes")
    left = node.posthouse("channel", "ls", "-o", "name").stdout.split()
    report.check("a single node erases more than a page, and no other tenant's channel", left == kept, left[:3])
    successor(report, node, "acme", channels)


def erasure(fleet: Cluster, org: str) -> str:
    rows = fleet.json("n1", "tenant", "ls")
    return next((row.get("erasure", "") for row in rows or [] if row["tenant"] == org), "")


def on_disk(node: Node, org: str) -> set[str]:
    """The tenant's channels that the node owns."""
    return {name for name in node.posthouse("channel", "ls", "--here", "-o", "name").stdout.split() if org in name}


def cluster(report: Report, fleet: Cluster) -> None:
    n1, n2, n3 = fleet.nodes.values()
    org = fleet.name_of("n2", "t")
    channels = fill(n1, org, 30)
    shown = fleet.json("n1", "tenant", "delete", org, "--yes")
    report.check("the command waits for the erasure", shown.get("erasure") == "done", shown)
    successor(report, n1, org, channels)

    org = fleet.name_of("n2", "t")
    channels = fill(n1, org, 30)
    n3.process.send_signal(signal.SIGSTOP)
    command = [str(n2.programs / "posthouse"), "tenant", "delete", org, "--yes", "--admin-socket", n2.admin]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as deleting:
        poll(10, lambda: '"tenant.delete","subject":"' + org in pathlib.Path(n2.data, "audit.log").read_text())
        report.check(
            "the name is refused while a node has not answered",
            "being erased" in fleet.run("n2", "tenant", "create", org).stderr,
        )
        n2.kill9()
        deleting.kill()
    n3.process.send_signal(signal.SIGCONT)
    n2.start()

    fleet.expect("the erasure resumes after a crash", lambda: erasure(fleet, org) == "done", 120)
    fleet.expect("the cluster recovers", lambda: not fleet.troubles(), 300)
    successor(report, n1, org, channels)
    n2.kill9()
    report.check(
        "a replica that takes over has none of the old messages", poll(60, lambda: inherited(n1, channels[9:]))
    )


def inherited(node: Node, channels: list[str]) -> bool:
    listed = node.posthouse("channel", "ls", "-o", "name", check=False)
    return listed.returncode == 0 and not set(listed.stdout.split()) & set(channels)


def without_quorum(report: Report, fleet: Cluster) -> None:
    n1, n2, n3 = fleet.nodes.values()
    org = fleet.name_of("n2", "t")
    fill(n1, org, 30)
    before = on_disk(n2, org)
    n1.kill9()
    n3.kill9()
    report.check("a deletion without a quorum fails", fleet.run("n2", "tenant", "delete", org, "--yes").returncode != 0)
    report.check("check names the stall", poll(40, lambda: "cannot erase" in fleet.run("n2", "check").stdout, 0.5))
    report.check("and nothing is erased", before and on_disk(n2, org) == before, len(on_disk(n2, org)))
    n1.start()
    n3.start()
    fleet.expect("the erasure begins with the quorum", lambda: erasure(fleet, org) == "done", 120)
    fleet.expect("the cluster recovers", lambda: not fleet.troubles(), 300)


def restored(report: Report, fleet: Cluster) -> None:
    n1, n2, n3 = fleet.nodes.values()
    org, backup = fleet.name_of("n2", "t"), f"{fleet.home}/backup"
    channels = fill(n1, org, 30)
    old = n1.token(fleet.json("n1", "key", "create", org)["api_key"])
    n3.kill9()
    shown = fleet.json("n2", "tenant", "delete", org, "--yes", "--timeout", "5s")
    report.check("the erasure waits for a node that is down", shown.get("erasure") == "pending", shown)
    n2.posthouse("backup", "create", backup)
    n3.start()
    fleet.expect("and ends when it is back", lambda: erasure(fleet, org) == "done", 120)
    later = n1.token(n1.create_tenant(org))
    assert publish(n1, later, channels)
    kept = sorted(on_disk(n1, org) | on_disk(n3, org))

    n2.kill9()
    report.check("while the tenant's node is down, the deleted tenant's token is refused", is_refused(n1, old, kept[0]))
    shutil.rmtree(n2.data)
    fleet.tool("backup", "restore", "--from", backup, "--data", n2.data)
    n2.start()
    fleet.expect("the replicas are newer", lambda: "backup resolve n2" in fleet.run("n1", "check").stdout)
    report.check("the backup is kept", fleet.succeeds("n1", "backup", "resolve", "n2", "--keep", "backup", "--yes"))
    n1.posthouse("ring", "stage", "n2", "--weight", "0")
    n1.posthouse("ring", "apply", "--version", str(fleet.json("n1", "ring", "plan")["version"]))
    fleet.expect("the tenant's slot moves", lambda: fleet.json("n1", "ring", "owner", org)["owner"] != "n2", 300)
    fleet.expect("the restored erasure ends as kept", lambda: erasure(fleet, org) == "kept", 60)
    report.check("the name is refused", "--keep-channels" in fleet.run("n1", "tenant", "create", org).stderr)
    token = n1.token(fleet.json("n1", "tenant", "create", org, "--keep-channels")["api_key"])
    report.check("the later tenant has its messages", kept and readable(n1, token, kept) == len(kept))


def is_refused(node: Node, token: str, channel: str) -> bool:
    try:
        readable(node, token, [channel])
    except grpc.RpcError:
        return True
    return False


def main() -> int:
    a = arguments(__doc__)
    report = Report("tenant-delete")
    with Node(a.bin, keep=a.keep) as node:
        alone(report, node)
    with Cluster(a, report) as fleet:
        fleet.expect("all slots are in place", lambda: not fleet.troubles(), 120)
        cluster(report, fleet)
    with Cluster(a, report, NO_FAILOVER, own_ca=True) as fleet:
        fleet.expect("all slots are in place", lambda: not fleet.troubles(), 120)
        without_quorum(report, fleet)
        restored(report, fleet)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
