#!/usr/bin/env python3
"""Three real nodes keep copies of each other's slots. A node is killed and its disk deleted: by one command it goes on
from the copies, by another the others do. Every message that was acknowledged and copied is there, keys are good, and
publishes go on."""

# /// rows
# [copies]
# shows = "lost disks: nodes go on from copies on others"
# seconds = 180
# full = 600
# http3 = true
# ///

import json
import pathlib
import sys
import time

from harness.cluster import EMBEDDED, NO_FAILOVER, NODES, Cluster
from harness.cluster_views import whole
from harness.node import Publisher, Report, arguments, poll, read_channel


def publish(c: Cluster, jwt: str, channel: str, words: list[str]) -> list[str]:
    """Returns what was refused, or the fault."""
    publisher = Publisher(c["n1"].grpc, jwt)
    for word in words:
        publisher.publish(channel, word.encode())
    publisher.finish()
    return [str(one) for one in publisher.refused] or ([str(publisher.error)] if publisher.error else [])


def read(c: Cluster, node: str, jwt: str, channel: str) -> list[str]:
    try:
        return [one.payload.decode() for one in read_channel(c[node].grpc, jwt, channel)]
    except Exception as error:  # noqa: BLE001
        return [repr(error)]


def lose_disk(r: Report, c: Cluster, victim: str) -> None:
    c[victim].wipe()
    r.check(f"{victim} is killed, and its disk deleted", not pathlib.Path(c[victim].data).exists())


def main() -> int:
    a = arguments(__doc__ or "", messages=0)
    count = a.messages or (300 if a.counts == "ci" else 20_000)
    r = Report("copies")
    with Cluster(a, r, EMBEDDED, NO_FAILOVER, own_ca=True) as c:
        tenants = {}
        for name in ("acme", "globex", "initech", "hooli", "umbrella"):
            made = c.json("n1", "tenant", "create", name)
            tenants[name] = made["api_key"] if made else ""
        jwt = c["n1"].token(tenants["acme"])
        channels = {node: c.name_of(node) for node in NODES}
        said = {channel: [f"{node} {number}" for number in range(count)] for node, channel in channels.items()}
        refused = [one for channel, words in said.items() for one in publish(c, jwt, channel, words)]
        r.check(f"{count} messages go into a channel of each node", not refused, refused)
        r.check("each slot has two copies elsewhere", poll(60, lambda: whole(c), 0.2), c.json("n1", "ring", "show"))

        # Its disk is gone: it goes on from the copies, and gets its share of slots back.
        lose_disk(r, c, "n2")
        c["n2"].start()
        began = time.monotonic()
        done = c.run("n1", "node", "replace", "n2", "--allow-loss", "--yes", "-o", "json")
        answer = json.loads(done.stdout or "{}")
        r.check(
            "node replace: all its slots go on from replicas",
            done.returncode == 0 and answer["inherited"] == answer["slots"] > 1_000,
            done.stdout + done.stderr,
        )

        def is_served(node: str, words: dict[str, list[str]]) -> bool:
            return all(read(c, node, jwt, channel) == all_said for channel, all_said in words.items())

        for node in NODES:
            found = poll(30, lambda node=node: is_served(node, said), 0.2)
            r.check(
                f"every message is read at {node}",
                found,
                {channel: len(read(c, node, jwt, channel)) for channel in said} if not found else "",
            )
        r.number(f"all messages were there {time.monotonic() - began:.1f} s after the command")
        for name, key in tenants.items():
            r.check(f"the key of {name} is good", poll(20, lambda key=key: bool(c["n3"].token(key))))
        for node, channel in channels.items():
            more = [f"{node} more {number}" for number in range(20)]
            refused = publish(c, jwt, channel, more)
            said[channel] += more
            r.check(f"the channel that {node} had takes more", not refused, refused)
        back = poll(90, lambda: whole(c), 0.2)
        r.check(
            "the node gets its share back, and every slot its copies",
            back and all(node["slots"] > 1_000 for node in c.json("n1", "ring", "show")["nodes"]),
            c.json("n1", "ring", "show"),
        )

        # A node is gone for good.
        lose_disk(r, c, "n3")
        unsaid = c.run("n1", "node", "forget", "n3", "--yes")
        r.check(
            "node forget wants --allow-loss",
            unsaid.returncode != 0 and "go on from replicas" in unsaid.stderr,
            unsaid.stderr,
        )
        done = c.run("n1", "node", "forget", "n3", "--allow-loss", "--yes", "-o", "json")
        answer = json.loads(done.stdout or "{}")
        r.check(
            "node forget: its slots go on from replicas",
            done.returncode == 0 and answer["inherited"] > 1_000 and answer["abandoned"] == 0,
            done.stdout + done.stderr,
        )
        for node in ("n1", "n2"):
            found = poll(30, lambda node=node: is_served(node, said), 0.2)
            r.check(
                f"every message is read at {node}",
                found,
                {channel: len(read(c, node, jwt, channel)) for channel in said} if not found else "",
            )
        verified = c.json("n1", "channel", "verify")
        r.check("channel verify finds nothing wrong", verified and verified["ok"], verified)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
