#!/usr/bin/env python3
"""Nodes that are put back from backups, by the commands of docs/operating/backup.md. No sequence is given twice.
Readers past the old end get what is new and hear of the loss. What ended since the backup stays ended where other nodes
know of it; where nobody does, the operator hears since when to repeat it."""

# /// rows
# [restored]
# shows = "backups put back, alone and in a cluster: new numbers, no key comes back"
# tier = "ci"
# pages = true
# seconds = 60
# http3 = true
# ///

import argparse
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable

import grpc
from harness.cluster import EMBEDDED, NO_FAILOVER, Cluster
from harness.node import Node, Report, Stubs, arguments, bearer, dial, poll
from harness.restores import manual
from harness.traffic import publish_texts

BASE = 1 << 40


def type_in(text: str, programs: str, home: str, data: str, admin: str) -> subprocess.CompletedProcess[str]:
    """Runs commands of the manual; its directories stand for those of the test."""
    text = text.replace("/var/lib/posthouse", data).replace("/var/backups/posthouse", f"{home}/backups")
    text = text.replace("recovery.key", f"{home}/recovery.key")
    environment = {
        **os.environ,
        "PATH": f"{pathlib.Path(programs).resolve()}:{os.environ['PATH']}",
        "POSTHOUSE_ADMIN_SOCKET": admin,
        "NO_COLOR": "1",
    }
    return subprocess.run(
        ["bash", "-euo", "pipefail", "-c", text], env=environment, capture_output=True, text=True, timeout=60
    )


class Reader(threading.Thread):
    """Follows a channel from a sequence on, and begins anew behind the last one when its stream ends."""

    def __init__(self, address: str, token: str | None, channel: str, start: int) -> None:
        super().__init__(daemon=True)
        self.address, self.token, self.channel, self.next = address, token, channel, start
        self.got: dict[int, str] = {}
        self.lost_from: list[int] = []
        self.over = threading.Event()
        self.call: grpc.Call | None = None

    def run(self) -> None:
        pb, services = Stubs.channel()
        while not self.over.is_set():
            try:
                with dial(self.address) as connection:
                    request = pb.ReadRequest(channel=self.channel, from_sequence=self.next, follow=True)
                    self.call = services.ChannelServiceStub(connection).Read(request, metadata=bearer(self.token))
                    for message in self.call:
                        self.got[message.sequence] = message.payload.decode()
                        self.next = message.sequence + 1
                        if message.lost_from:
                            self.lost_from.append(message.lost_from)
            except grpc.RpcError:
                self.over.wait(0.1)

    def stop(self) -> None:
        self.over.set()
        if self.call:
            self.call.cancel()
        self.join(5)

    def has(self, texts: list[str]) -> Callable[[], bool]:
        return lambda: set(texts) <= set(self.got.values())


def words(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{i}" for i in range(1, count + 1)]


def alone(a: argparse.Namespace, r: Report) -> None:
    """One node, restored twice from the same backup."""
    commands = manual()
    r.check("the manual has commands for a restore", set(commands) >= {"key", "backup", "restore", "after"}, commands)
    with Node(a.bin) as node:
        os.mkdir(f"{node.home}/backups")

        def typed(name: str) -> subprocess.CompletedProcess[str]:
            return type_in(commands[name], a.bin, node.home, node.data, node.admin)

        key = node.create_tenant("acme")
        bad = json.loads(node.posthouse("key", "create", "acme", "-o", "json").stdout)
        token, channel = node.token(key), "acme/ops/restored"
        publish_texts(node.grpc, token, channel, words("m", 10))
        r.check("the manual's recovery key", typed("key").returncode == 0)
        done = typed("backup")
        r.check("the manual's backup", done.returncode == 0, done.stderr)
        seen = {text: [number] for number, text in enumerate(words("m", 10), 1)}
        publish_texts(node.grpc, token, channel, words("lost", 10))
        node.posthouse("key", "revoke", bad.get("key_id") or bad["key"]["key_id"], "--yes")
        last = 0
        for life in ("first", "second"):
            node.terminate()
            shutil.rmtree(f"{node.data}.old", ignore_errors=True)
            done = typed("restore")
            said = re.search(r"since (\d{4}-\S+Z)", done.stdout)
            r.check(
                f"{life} restore by the manual, and since when to repeat revocations",
                done.returncode == 0 and said,
                done,
            )
            node.start()
            reader = Reader(node.grpc, token, channel, 21)
            reader.start()
            new = publish_texts(node.grpc, token, channel, words(life, 5))
            r.check(
                f"{life} restore: numbers that nobody has had",
                all(isinstance(n, int) and n % BASE < 5 and n > max(last, BASE - 1) for n in new),
                new,
            )
            last = int(new[-1])
            got = poll(5, reader.has(words(life, 5)))
            r.check(
                "a reader past the old end gets them, and hears of the loss",
                got and reader.lost_from == [21],
                reader.got,
            )
            reader.stop()
        checked = json.loads(node.posthouse("check", "-o", "json", check=False).stdout)
        found = [row["found"] for row in checked if row["check"] == "restore"]
        r.check(
            "check says since when to repeat revocations", found and said and said.group(1)[:16] in found[0], checked
        )
        r.check("the manual's last look", typed("after").returncode == 0)
        whole = Reader(node.grpc, token, channel, 1)
        whole.start()
        poll(5, whole.has(words("second", 5)))
        whole.stop()
        r.check(
            "old messages stay where they were", {whole.got.get(n[0]) for n in seen.values()} == set(seen), whole.got
        )


def cluster(a: argparse.Namespace, r: Report) -> None:
    """One of three nodes, which owns a tenant and its channel, is put back; the other two know what ended since."""
    with Cluster(a, r, EMBEDDED, NO_FAILOVER, own_ca=True) as c:
        org = next(f"acme{i}" for i in range(500) if c.json("n1", "ring", "owner", f"acme{i}")["owner"] == "n2")
        names = (f"{org}/x/c{i}" for i in range(500))
        channel = next(name for name in names if c.json("n1", "ring", "owner", name)["owner"] == "n2")
        key = c.json("n1", "tenant", "create", org)["api_key"]
        bad = c.json("n1", "key", "create", org)
        c.json("n1", "tenant", "create", "globex")
        r.check("a grant", c.run("n1", "channel", "grant", channel, "globex").returncode == 0)
        token = account(c, "n1", key, "POST", "/v1/tokens")["token"]
        publish_texts(c["n1"].grpc, token, channel, words("m", 10))
        r.check("a backup", c.run("n2", "backup", "create", f"{c.home}/bk").returncode == 0)
        publish_texts(c["n1"].grpc, token, channel, words("lost", 10))
        kid = bad.get("key_id") or bad["key"]["key_id"]
        ended = [["key", "revoke", kid, "--yes"], ["channel", "revoke", channel, "globex"]]
        r.check("a key and a grant end", all(c.run("n1", *line).returncode == 0 for line in ended))
        reader = Reader(c["n1"].grpc, token, channel, 1)
        reader.start()
        poll(5, reader.has(words("lost", 10)))
        c["n2"].wipe()
        restore = ["backup", "restore", "--from", f"{c.home}/bk", "--data", c["n2"].data]
        done = subprocess.run([f"{a.bin}/posthouse", *restore], capture_output=True, text=True, timeout=60)
        r.check("a restore", done.returncode == 0, done.stderr)
        c["n2"].start()
        decision = ("backup", "resolve", "n2", "--keep", "backup", "--yes")
        poll(20, lambda: "backup resolve" in str(c.json("n2", "check")))
        r.check("the operator keeps the backup", c.run("n1", *decision).returncode == 0)
        good = [n for n in c.nodes if isinstance(account(c, n, bad["api_key"]), dict)]
        r.check("a key that was revoked after the backup is good nowhere", not good, good)
        r.check("others are", all(isinstance(account(c, n, key), dict) for n in c.nodes))
        grants = c.json("n3", "channel", "show", channel) or c.json("n2", "channel", "show", channel)
        r.check("a grant that was withdrawn after it stays withdrawn", grants["grants"] == [], grants)
        new = poll(10, lambda: publish_texts(c["n1"].grpc, token, channel, words("n", 20)))
        r.check("new numbers", all(isinstance(n, int) and n >= BASE for n in new), new)
        got = poll(5, reader.has(words("n", 20)))
        r.check(
            "a reader at another node gets all, and hears of the loss",
            got and reader.lost_from == [21],
            reader.lost_from,
        )
        checked = c.json("n2", "check")
        r.check("check finds nothing bad", all(row["result"] != "bad" for row in checked), checked)
        r.check(
            "check asks to repeat the other revocations", [x for x in checked or [] if x["check"] == "restore"], checked
        )
        reader.stop()


def account(c: Cluster, node: str, key: str, method: str = "GET", path: str = "/v1/account") -> dict[str, str] | int:
    """What the node's HTTP API answers; the status when it refuses."""
    from urllib.error import HTTPError
    from urllib.request import Request, urlopen

    request = Request(f"http://{c[node].http}{path}", method=method, headers={"Authorization": "Bearer " + key})
    try:
        with urlopen(request, timeout=10) as answer:
            return json.load(answer)
    except HTTPError as error:
        return error.code


def main() -> int:
    a = arguments(__doc__)
    report = Report("restored nodes")
    alone(a, report)
    cluster(a, report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
