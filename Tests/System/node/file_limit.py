#!/usr/bin/env python3
"""More clients connect to a node than it may have open files. It refuses the surplus and says so, goes on writing, and
stays reachable for operators and for other nodes."""

# /// rows
# [file-limit]
# shows = "more clients than open files: the surplus is refused, the node goes on"
# seconds = 180
# ///

import contextlib
import re
import resource
import socket
import sys

from harness.cluster import Cluster
from harness.http2 import PREFACE, SETTINGS, frame
from harness.node import Publisher, Report, arguments, poll

LIMIT = 512
# More than a segment of the log, so that the node has to open files.
MESSAGES, MESSAGE_BYTES = 80, 900_000


def flood(stack: contextlib.ExitStack, address: str) -> None:
    host, port = address.rsplit(":", 1)
    for _ in range(LIMIT + 50):
        client = stack.enter_context(socket.create_connection((host, int(port)), timeout=10))
        with contextlib.suppress(OSError):
            client.sendall(PREFACE + frame(SETTINGS, 0, 0))


def replicates(f: Cluster, name: str) -> bool:
    """Whether another node has replicas of this one's slots."""
    return any(node["name"] == name and node["copies_whole"] for node in f.json(name, "ring", "show")["nodes"])


def main() -> int:
    a = arguments(__doc__)
    r = Report("file limit")
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with Cluster(a, r, nodes=1) as f, contextlib.ExitStack() as clients:
        node = f["n1"]
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (LIMIT, LIMIT))
        token = node.token(node.create_tenant("acme"))
        publisher = Publisher(node.grpc, token, window=4)
        publisher.publish("acme/team/room", b"first")
        poll(10, lambda: publisher.acked)
        flood(clients, node.grpc)
        flood(clients, node.registry)
        if not r.check("the log says so", poll(5, lambda: "refused at the limit on open files" in node.log())):
            return r.finish()
        lines = {row["check"]: row for row in f.json("n1", "check")}
        r.check("check answers, and names the limit", f"{LIMIT} open files" in lines["files"]["found"])
        r.check(
            "a metric counts", re.search(r"^posthouse_connections_over_file_limit_total [1-9]", node.metrics(), re.M)
        )
        for _ in range(MESSAGES):
            publisher.publish("acme/team/room", bytes(MESSAGE_BYTES))
        publisher.finish()
        r.check(
            "an earlier client goes on publishing", node.running() and not publisher.error and not publisher.refused
        )
        f.add("n2")
        f.expect("another node joins and replicates", lambda: replicates(f, "n2"))
        clients.close()
        later = Publisher(node.grpc, token)
        later.publish("acme/team/room", b"last")
        later.finish()
        r.check("after the flood a new client is served", later.acked and not later.error, later.error)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
