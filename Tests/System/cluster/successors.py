#!/usr/bin/env python3
"""`node replace`, `node forget` and `ring apply` with failovers off: readers hear of a loss only where the followers
cannot prove that there is none, and `ring owner` shows the cause.

--only versions  instead, a cluster of 0.2.0 is upgraded and rolled back, and its cluster version follows"""

# /// rows
# [successors]
# shows = "forget and replace report a loss only where one is possible"
# seconds = 600
# [cluster-version]
# shows = "the cluster's version follows upgrades and rollbacks"
# args = "--only versions"
# area = "upgrades"
# needs = ["release 0.2.0"]
# seconds = 3600
# ///

import json
import pathlib
import sys

import grpc
from harness.cluster import EMBEDDED, NO_FAILOVER, NODES, Cluster
from harness.cluster_views import checks, whole
from harness.history import released
from harness.node import Publisher, Report, arguments, poll, read_channel

ALLOW = ("--allow-loss", "--yes")


def publish(c: Cluster, channel: str) -> int:
    """Returns the sequence of a new message, or 0."""
    publisher = Publisher(c["n1"].grpc, None)
    publisher.publish(channel, b"hello")
    publisher.finish()
    return max(publisher.acked.values(), default=0)


def used_channel(r: Report, c: Cluster, owner: str) -> str:
    r.check("all replicas are in sync", poll(120, lambda: whole(c), 0.2))
    channel = c.name_of(owner)
    r.check(f"a channel of {owner} takes its first message", publish(c, channel) == 1)
    return channel


def losses(c: Cluster, channel: str) -> list[int]:
    """Returns `lost_from` of each message."""
    try:
        return [one.lost_from for one in read_channel(c["n1"].grpc, None, channel, timeout=20)]
    except grpc.RpcError:
        return []


def check_election(r: Report, c: Cluster, channel: str, answer: dict | None, *, is_clean: bool) -> None:
    slots = answer["inherited"] if answer else 0
    r.check("the command counts the clean slots", slots > 1_000 and answer["clean"] == slots * is_clean, answer)
    cause = c.json("n1", "ring", "owner", channel)["cause"]
    wanted = "clean_election" if is_clean else "unclean_election"
    r.check(f"ring owner says {wanted}", cause == wanted, cause)
    r.check("the first message is there", poll(30, lambda: losses(c, channel), 0.2))
    sequence = publish(c, channel)
    r.check("the channel goes on", sequence == 2 if is_clean else sequence >= 1 << 40, sequence)
    found = losses(c, channel)
    r.check("readers hear of a loss only if one is possible", found == [0, 0 if is_clean else 2], found)


def give_up(r: Report, c: Cluster, *, is_clean: bool, by_plan: bool) -> None:
    channel = used_channel(r, c, "n2")
    last = used_channel(r, c, "n3")
    version = c.json("n1", "ring", "stage", "n3", "--weight", "50")["version"]
    c["n2"].wipe()
    refused = poll(30, lambda: "Nothing was changed" in c.run("n1", "node", "replace", "n2").stdout, 0.2)
    r.check("without --allow-loss no slot moves", refused and c.json("n1", "ring", "owner", channel)["owner"] == "n2")
    check_election(r, c, channel, c.json("n1", "node", "replace", "n2", *ALLOW), is_clean=is_clean)
    ring = c.json("n1", "ring", "show")
    r.check("the staged change is as it was", ring["staged"] and ring["version"] == version, ring)
    c["n2"].start()
    r.check("the node gets its slots back", poll(120, lambda: whole(c), 0.2))
    slot = c.json("n1", "ring", "owner", channel)
    r.check("by a hand-over", (slot["owner"], slot["cause"]) == ("n2", "hand_over"), slot)
    r.check("with both messages", len(losses(c, channel)) == 2)
    c.run("n1", "ring", "revert")
    c["n3"].kill9()
    if by_plan:
        version = c.json("n1", "ring", "stage", "n3", "--state", "gone")["version"]
        answer = c.json("n1", "ring", "apply", "--version", str(version), "--allow-loss")
    else:
        answer = c.json("n1", "node", "forget", "n3", *ALLOW)
    check_election(r, c, last, answer, is_clean=is_clean)


def versions(r: Report, c: Cluster, old: str, new: str) -> None:
    channels = [used_channel(r, c, node) for node in NODES]
    steps = [("n2", new), ("n3", new), ("n1", new), ("n3", old), ("n1", old), ("n1", new), ("n3", new)]
    running = dict.fromkeys(NODES, old)
    c.programs = pathlib.Path(new).resolve()

    def cluster_version(name: str) -> object:
        """Only the present `posthouse` prints it."""
        done = c.tool("ring", "show", "--here", "-o", "json", "--admin-socket", c[name].admin)
        return json.loads(done.stdout)["cluster_version"]

    for sequence, (node, programs) in enumerate(steps, 2):
        c[node].restart(programs=programs)
        running[node] = programs
        r.check("all replicas are in sync", poll(120, lambda: whole(c), 0.2))

        def follows() -> bool:
            shown = [cluster_version(name) for name in NODES]
            return not any(shown) if old in running.values() else all(shown)

        r.check("there is a cluster version only while no node is old", poll(30, follows, 0.2))
        found = [publish(c, channel) for channel in channels]
        r.check("all channels go on at their next sequence", found == [sequence] * 3, found)

    def agree() -> bool:
        slots = [c.json(name, "ring", "show", "--slots", "--here") for name in NODES]
        return bool(slots[0]) and slots[0] == slots[1] == slots[2]

    r.check("all nodes show the same causes", poll(30, agree, 0.2))


def main() -> int:
    a = arguments(__doc__ or "", only="")
    r = Report("successors")
    if a.only == "versions":
        old = str(released("0.2.0").programs)
        with Cluster(a, r, "auth=open", EMBEDDED, own_ca=True, programs=old) as c:
            versions(r, c, old, a.bin)
        with Cluster(a, r, "auth=open", own_ca=True, programs=old) as c:
            r.check("the metadata is in etcd", poll(90, lambda: checks(c, "n1")["metadata"]["result"] == "ok", 0.5))
            versions(r, c, old, a.bin)
        return r.finish()
    # An owner that acknowledges alone leaves its followers without a proof.
    for majority, by_plan in (("true", False), ("true", True), ("false", False)):
        with Cluster(a, r, "auth=open", EMBEDDED, NO_FAILOVER, f"cluster.majority={majority}", own_ca=True) as c:
            give_up(r, c, is_clean=majority == "true", by_plan=by_plan)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
