#!/usr/bin/env python3
"""A backup with a file that is cut short, changed or missing is refused by that file's name, and leaves nothing behind.

--only versions  tests a backup and a node of version 0.3.0 instead"""

# /// rows
# [backup-damage]
# shows = "a backup's cut, changed or missing file is refused by name"
# seconds = 900
# [backup-versions]
# shows = "backups and nodes of 0.3.0"
# args = "--only versions"
# area = "upgrades"
# needs = ["release 0.3.0"]
# seconds = 3600
# ///

import argparse
import os
import pathlib
import re
import subprocess
import sys

from harness.cluster import Cluster
from harness.history import released
from harness.node import Node, Publisher, Report, arguments, poll, read_channel

CHANNEL = "acme/ops/saved"
MESSAGES = 300
DAMAGES = {
    "cut": lambda data: data[: len(data) // 2],
    "emptied": lambda _: b"",
    "flipped": lambda data: data[:9] + bytes([data[9] ^ 4]) + data[10:],
    "missing": lambda _: None,
}
# Without a manifest these cases pass: no node reads the file, the file has a second copy, or it has no checksum.
UNNOTICED = re.compile(r"OPTIONS|\.log |MARK (cut|flipped)|BACKUP missing|json flipped|peer\.key")


def run(programs: str, *words: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([f"{programs}/posthouse", *map(str, words)], capture_output=True, text=True, timeout=120)


def content(folder: pathlib.Path) -> dict[pathlib.Path, bytes]:
    return {path: path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file() and path.name != "LOCK"}


def damage(a: argparse.Namespace, r: Report, backup: pathlib.Path, has_manifest: bool = True) -> None:
    files = content(backup)
    done = run(a.bin, "backup", "verify", backup)
    r.check(
        f"{backup.name}: verify passes, and changes nothing", not done.returncode and content(backup) == files, done
    )
    r.check("the backup has tables and runs", {".sst", ".run"} <= {path.suffix for path in files}, list(files))
    target = backup.with_name("refused")
    wrong = []
    for path, data in files.items():
        for kind, change in DAMAGES.items():
            if (not data and kind != "missing") or (not has_manifest and UNNOTICED.search(f"{path.name} {kind}")):
                continue
            path.unlink()
            if (changed := change(data)) is not None:
                path.write_bytes(changed)
            for words in (("verify", backup), ("restore", "--from", backup, "--data", target)):
                done = run(a.bin, "backup", *words)
                if done.returncode != 1 or path.name not in done.stderr or target.exists():
                    wrong.append((path.name, kind, words[0], done.returncode, done.stderr[:200]))
            path.write_bytes(data)
            path.chmod(0o600)
    r.check(f"{backup.name}: each damage of {len(files)} files is refused by name", not wrong, wrong[:6])


def restore(r: Report, programs: str, backup: pathlib.Path, key: str, *options: str) -> None:
    with_options = " ".join([backup.name, *options])
    node = Node(programs)
    done = run(programs, "backup", "restore", "--from", backup, "--data", node.data, *options)
    r.check(f"{with_options} is restored", done.returncode == 0, done.stderr)
    with node:
        r.check("with every message", len(list(read_channel(node.grpc, node.token(key), CHANNEL))) == MESSAGES)


def fill(node: Node) -> str:
    key = node.create_tenant("acme")
    publisher = Publisher(node.grpc, node.token(key))
    for _ in range(MESSAGES):
        publisher.publish(CHANNEL, os.urandom(10_000))
    publisher.finish()
    return key


def current(a: argparse.Namespace, r: Report) -> None:
    with Node(a.bin) as node:
        key = fill(node)
        one, whole = pathlib.Path(node.home, "one"), pathlib.Path(node.home, "whole")
        node.posthouse("backup", "create", str(one))
        node.posthouse("cluster", "backup", str(whole))
        for backup in (one, whole):
            damage(a, r, backup)
            restore(r, a.bin, backup, key)
        mark = next(whole.rglob("BACKUP"))
        r.check("no command opens a part", run(a.bin, "channel", "verify", "--data", mark.parent).returncode == 6)
        mark.write_bytes(b"")
        restore(r, a.bin, whole, key, "--allow-damage")
        r.check("a backup can be opened in place", run(a.bin, "channel", "verify", "--data", one).returncode == 0)
        restore(r, a.bin, one, key)

        rotten = next(pathlib.Path(node.data).glob("runs/*.run"))
        rotten.write_bytes(DAMAGES["flipped"](rotten.read_bytes()))
        done = node.posthouse("cluster", "backup", f"{node.home}/rotten", check=False)
        r.check("damage on the node's disk fails the backup", done.returncode == 1 and rotten.name in done.stderr, done)


def versions(a: argparse.Namespace, r: Report) -> None:
    old = str(released("0.3.0").programs)
    with Node(old) as node:
        key = fill(node)
        backup = pathlib.Path(node.home, "old")
        node.posthouse("backup", "create", str(backup))
        damage(a, r, backup, has_manifest=False)
        restore(r, a.bin, backup, key)
    with Cluster(a, r, nodes=1, own_ca=True) as f:
        f.add("n2", programs=old)
        poll(180, lambda: f.json("n1", "ring", "show")["moving"] == 0, 1)
        for name, node in f.nodes.items():
            done = run(a.bin, "cluster", "backup", f.home / "mixed", "--admin-socket", node.admin, "--timeout=100s")
            is_refused = done.returncode and "before 0.4.0" in done.stderr and not list(f.home.glob("mixed*"))
            r.check(f"a cluster with an old node gives no backup through {name}", is_refused, done)


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("damaged backups")
    if a.only == "versions":
        versions(a, r)
    else:
        current(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
