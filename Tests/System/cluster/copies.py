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
import shutil
import sys
import tempfile
import time

from harness.cluster import EMBEDDED, NO_FAILOVER, NODES, Cluster, channel_of, token, whole
from harness.node import Publisher, Report, arguments, poll, read_channel


def publish(c: Cluster, jwt: str, channel: str, words: list[str]) -> list[str]:
    """Returns what was refused, or the fault."""
    publisher = Publisher(c.nodes["n1"]["grpc"], jwt)
    for word in words:
        publisher.publish(channel, word.encode())
    publisher.finish()
    return [str(one) for one in publisher.refused] or ([str(publisher.error)] if publisher.error else [])


def read(c: Cluster, node: str, jwt: str, channel: str) -> list[str]:
    try:
        return [one.payload.decode() for one in read_channel(c.nodes[node]["grpc"], jwt, channel)]
    except Exception as error:  # noqa: BLE001
        return [repr(error)]


def lose_disk(r: Report, c: Cluster, victim: str) -> None:
    c.run("kill", victim)
    shutil.rmtree(pathlib.Path(c.home) / victim / "data")
    r.check(f"{victim} is killed, and its disk deleted", not (pathlib.Path(c.home) / victim / "data").exists())


def main() -> int:
    a = arguments(__doc__ or "", messages=0)
    count = a.messages or (300 if a.counts == "ci" else 20_000)
    r = Report("copies")
    home = tempfile.mkdtemp(prefix="ph-copies-")
    c = Cluster(a, 3, home, "required", *EMBEDDED, *NO_FAILOVER)
    try:
        if not r.check("three nodes serve", c.ready.wait(90), c.lines):
            return r.finish()
        tenants = {}
        for name in ("acme", "globex", "initech", "hooli", "umbrella"):
            made = c.json("n1", "tenant", "create", name)
            tenants[name] = made["api_key"] if made else ""
        jwt = token(c, "n1", tenants["acme"])
        channels = {node: channel_of(c, node) for node in NODES}
        said = {channel: [f"{node} {number}" for number in range(count)] for node, channel in channels.items()}
        refused = [one for channel, words in said.items() for one in publish(c, jwt, channel, words)]
        r.check(f"{count} messages go into a channel of each node", not refused, refused)
        r.check("each slot has two copies elsewhere", poll(60, lambda: whole(c), 0.2), c.json("n1", "ring", "show"))

        # Its disk is gone: it goes on from the copies, and gets its share of slots back.
        lose_disk(r, c, "n2")
        c.run("start", "n2")
        began = time.monotonic()
        done = c.posthouse("n1", "node", "replace", "n2", "--allow-loss", "--yes", "-o", "json")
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
            r.check(f"the key of {name} is good", poll(20, lambda key=key: bool(token(c, "n3", key))))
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
        unsaid = c.posthouse("n1", "node", "forget", "n3", "--yes")
        r.check(
            "node forget wants --allow-loss",
            unsaid.returncode != 0 and "go on from replicas" in unsaid.stderr,
            unsaid.stderr,
        )
        done = c.posthouse("n1", "node", "forget", "n3", "--allow-loss", "--yes", "-o", "json")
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
    finally:
        c.process.terminate()
        c.process.wait(60)
        if not a.keep:
            shutil.rmtree(home, ignore_errors=True)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
