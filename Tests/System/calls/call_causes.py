#!/usr/bin/env python3
"""`posthouse queue` tells five causes of a slow or failed call apart, for the operator and for the skills' tenant.

--nodes 3  over TLS instead: two replicas with empty homes, of which one is frozen, and then a stalled node"""

# /// rows
# [defaults]
# cores = 1
# [call-causes]
# shows = "posthouse queue tells five causes apart, also for a tenant"
# seconds = 300
# [call-causes-cluster]
# shows = "a frozen replica, seen from three nodes"
# args = "--nodes 3"
# seconds = 420
# ///

import argparse
import re
import signal
import sys

import grpc
from harness.causes import CALLS, ENDLESS, SKILLS, Causes
from harness.cluster import NODES, stopped
from harness.credentials import Root
from harness.deployment import deployed
from harness.lazy_package import posthouse
from harness.node import Node, Report, arguments, bearer, dial, poll
from harness.queue_operator import NOT_FOUND, REFUSED, Viewer, as_tenant

QUEUES = {cause: f"acme/{skill}" for cause, skill in SKILLS.items()}
FAILING = QUEUES["failing_handler"]
FROZEN = QUEUES["frozen_worker"]
UNREACHABLE = 5


def five_causes(report: Report, viewer: Viewer, failed_id: str) -> None:
    def same(what: str, found: object, wanted: object) -> None:
        report.check(f"{viewer.name}: {what}", found == wanted, "" if found == wanted else found)

    def listed() -> dict[str, str]:
        return {row["cause"]: row["queue"] for row in viewer.json("ls")}

    poll(40, lambda: listed() == QUEUES, 0.5)
    same("ls has each cause", listed(), QUEUES)
    for cause, queue in QUEUES.items():
        verdicts = re.findall(r"^(Cause: [a-z ]+|No problem)", viewer.run("show", queue).stdout, re.MULTILINE)
        same(
            f"show names {cause}",
            verdicts[:1],
            ["No problem" if cause == "ok" else f"Cause: {cause.replace('_', ' ')}"],
        )
    good, bad = (viewer.json("show", queue) for queue in (QUEUES["ok"], FAILING))
    same("outcomes", [(one["succeeded"], one["errored"]) for one in (good, bad)], [(CALLS, 0), (0, CALLS)])
    report.check("the time running covers the handler's 20 ms", good["ran"]["mean_ms"] >= 15, good["ran"])

    workers = viewer.json("workers", FAILING)
    same("workers", [(one["state"], one["slots"], one["errors"]) for one in workers], [("healthy", 16, CALLS)])
    report.check("with a name, a version and a time", all(workers[0][key] for key in ("name", "version", "last_seen")))
    failed = viewer.json("calls", FAILING, "--outcome", "failed", "--limit", "3")
    same("a filter and a limit", [one["state"] for one in failed], ["errored"] * 3)
    same("the newest call is first", failed[0]["id"], failed_id)
    same("no call has succeeded", viewer.json("calls", FAILING, "--outcome", "succeeded"), [])
    same("the id in an error gives the timeline", viewer.events(failed_id), ["submitted", "leased", "finished"])
    text = viewer.run("call", failed_id, "--queue", FAILING).stdout
    report.check("with the worker, and without the error's text", workers[0]["name"] in text and "model's" not in text)
    unknown = [viewer.run(*words).returncode for words in (("call", "0" * 32), ("calls", "acme/none"))]
    same("an unknown call or queue is not found", unknown, [NOT_FOUND] * 2)


def never_served(report: Report, causes: Causes, viewers: list[Viewer]) -> None:
    try:
        causes.caller.call("transalte", 0, timeout=3)
    except posthouse.PosthouseError as error:
        call_id = error.call_id
    for viewer in viewers:
        names = [row["queue"] for row in viewer.json("ls", "--unserved")]
        report.check(f"{viewer.name}: a misspelt skill is listed", names == ["acme/transalte"], names)
        report.check("and shown", viewer.json("show", "acme/transalte")["cause"] == "no_worker")
        report.check("its call is found", viewer.json("call", call_id)["queue"] == "acme/transalte")


def limited_credentials(report: Report, programs: str, node: Node, causes: Causes, failed_id: str) -> None:
    node.create_tenant("acm")
    other = Root(programs, causes.folder, node.admin, f"http://{node.http}", "acm")
    for name, root, options, visible in [
        ("another tenant", other, [], []),
        ("a key that only calls", causes.root, ["--publish", "acme/skills/*"], []),
        ("another skill's worker", causes.root, ["--serve", SKILLS["ok"]], [QUEUES["ok"]]),
    ]:
        viewer = as_tenant(programs, name, root, root.create("limited", *options))
        names = [row["queue"] for row in viewer.json("ls")]
        report.check(f"{name} lists only what it may serve", names == visible, names)
        lines = [(verb, FAILING) for verb in ("show", "workers", "calls")]
        lines += [("show", "acme/none"), ("call", failed_id, "--queue", FAILING), ("call", failed_id)]
        codes = [viewer.run(*words).returncode for words in lines]
        report.check("is refused the rest, and does not find the call", codes == [REFUSED] * 5 + [NOT_FOUND], codes)


def tokens(report: Report, node: Node, key: str) -> None:
    # A GetQueueRequest, whose only field is the name.
    request = bytes([0x0A, len(FAILING)]) + FAILING.encode()

    def status(token: str | None, service: str = "InspectionService") -> str:
        with dial(node.grpc) as channel:
            try:
                channel.unary_unary(f"/posthouse.v1.{service}/GetQueue")(request, metadata=bearer(token), timeout=20)
            except grpc.RpcError as error:
                return dict(error.trailing_metadata())["posthouse-code"]
        return "ok"

    spare = node.call("POST", "/v1/keys", {}, key)[1]
    revoked = node.token(spare["api_key"])
    node.call("DELETE", f"/v1/keys/{spare['id']}", key=key)
    narrow = node.call("POST", "/v1/keys", {"scopes": ["usage"]}, key)[1]["api_key"]
    for code, token in [("unauthorized", None), ("key_revoked", revoked), ("forbidden", narrow)]:
        report.check(f"a bad token gets {code}", status(token) == code)
    valid = node.token(key)
    report.check("a tenant's token does not open the operator's service", status(valid, "AdminService") == "forbidden")
    report.check("a flood is limited", poll(20, lambda: status(valid) == "rate_limited", 0))
    report.check("and the tenant is answered again", poll(20, lambda: status(valid) == "ok", 0.3))


def one_node(report: Report, a: argparse.Namespace) -> None:
    with Node(a.bin, keep=a.keep) as node:
        key = node.create_tenant("acme")
        with Causes(a.bin, node.admin, f"http://{node.http}") as causes:
            causes.plant()
            failed_id = causes.errors[-1].call_id
            viewers = [
                Viewer(a.bin, "operator", "--admin-socket", node.admin),
                as_tenant(a.bin, "tenant", causes.root, causes.worker_credential),
            ]
            for viewer in viewers:
                five_causes(report, viewer, failed_id)
            never_served(report, causes, viewers)
            limited_credentials(report, a.bin, node, causes, failed_id)
            tokens(report, node, key)


def frozen_replica(report: Report, causes: Causes, viewers: list[Viewer]) -> str:
    """Freezes the replica that has a call, and returns that call's id."""
    first = causes.serve(SKILLS["frozen_worker"])
    causes.submit("frozen_worker", 1, ENDLESS)
    first.wait_for("holding")
    second = causes.serve(SKILLS["frozen_worker"])
    first.process.send_signal(signal.SIGSTOP)
    second.wait_for("holding")
    call_id = viewers[0].json("calls", FROZEN)[0]["id"]
    for viewer in viewers:
        report.check(f"{viewer.name} names the cause", viewer.json("show", FROZEN)["cause"] == "frozen_worker")
        workers = {one["id"]: one for one in viewer.json("workers", FROZEN)}
        report.check("the replicas have different names", len({one["name"] for one in workers.values()}) == 2)
        events = viewer.json("call", call_id)["events"]
        steps = [(one["kind"], workers[one["worker_id"]]["state"]) for one in events if one["worker_id"]]
        wanted = [("leased", "silent"), ("lease_lost", "silent"), ("leased", "healthy")]
        report.check("the timeline leads from the silent replica to the healthy one", steps == wanted, steps)
    return call_id


def three_nodes(report: Report, a: argparse.Namespace) -> None:
    with deployed(a) as site:
        nodes = site.cluster.nodes
        with Causes(a.bin, nodes["n1"].admin, ",".join(site.urls), "--ca", site.authority) as causes:
            viewers = [Viewer(a.bin, name, "--admin-socket", nodes[name].admin) for name in NODES]
            tenant = as_tenant(a.bin, "tenant", causes.root, causes.worker_credential)
            call_id = frozen_replica(report, causes, [*viewers, tenant])
            owner = site.owner(SKILLS["frozen_worker"])
            asked, silent = (viewer for viewer in viewers if viewer.name != owner)
            with stopped(site.cluster[silent.name].pid):
                done = asked.run("call", call_id)
            is_partial = done.returncode == UNREACHABLE and FROZEN in done.stdout and silent.name in done.stderr
            report.check("beside a stalled node, the call is shown and the node is named", is_partial, done.stderr)


def main() -> int:
    a = arguments(__doc__, nodes=1)
    report = Report("call-causes" if a.nodes == 1 else "call-causes-cluster")
    (one_node if a.nodes == 1 else three_nodes)(report, a)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
