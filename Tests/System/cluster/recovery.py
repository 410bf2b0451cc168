#!/usr/bin/env python3
"""An owner starts while one follower is down. Readers hear of a loss only where one is possible, no operator has to
decide, and old history is never served beside a node that has more."""

# /// rows
# [defaults]
# pages = true
# [recovery]
# shows = "a crash, a power cut, a snapshot and a restore while a follower is down"
# seconds = 900
# [recovery-versions]
# shows = "a restore that 0.2.0 left undecided"
# args = "--only upgrade"
# area = "upgrades"
# needs = ["release 0.2.0"]
# seconds = 3600
# ///

import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time
import uuid

from harness.cluster import NO_FAILOVER, Cluster
from harness.history import released
from harness.node import Node, Publisher, Report, arguments, read_channel
from harness.restores import Restores

# No slot fails over while a case takes its nodes down.
SETTINGS = ("archive.durability=synced", "cluster.failover_after=10s")


def reports_loss(t: Restores) -> bool:
    return any(message.lost_from for message in read_channel(t.f.nodes["n1"].grpc, t.token, t.channels["n1"]))


def reboot(node: Node) -> None:
    """Shows the node another boot id from its next start on, in a mount namespace of its own."""
    boot = pathlib.Path(node.home, "boot_id")
    boot.write_text(f"{uuid.uuid4()}\n")
    script = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
    command = ["unshare", "--mount", "sh", "-c", script, str(boot), *node.command()]
    node.command = lambda: command


def lose_last_write(t: Restores, keeps_files: bool, drops_followers: bool = False) -> None:
    """All nodes stop, and only n3 has the last message. n1 and n2 go on, and n3 comes late."""
    n1, n2, n3 = t.f.nodes.values()
    data, copy = pathlib.Path(n1.data), t.f.home / "copy"
    n2.kill9()
    os.kill(n1.pid, signal.SIGSTOP)
    shutil.copytree(data, copy, ignore=shutil.ignore_patterns("etcd*"))
    os.kill(n1.pid, signal.SIGCONT)
    t.send("only on n3", "n1")
    n3.kill9()
    n1.kill9()
    for entry in copy.iterdir():
        if entry.is_dir():
            shutil.rmtree(data / entry.name)
        if entry.name != "STAMP" or not keeps_files:
            entry.replace(data / entry.name)
    n2.begin()
    n1.start()
    n2.finish_start()
    t.send("new", "n1")
    if drops_followers:
        t.apply("--replicas", "1")
        t.f.expect("the owner has the new map", lambda: t.f.json("n1", "ring", "show")["replicas"] == 1)
    n3.start()
    if not drops_followers:
        t.calm("all replicas are in sync without a command")
    t.expect("n1", "old", "new")


def lower_durability(t: Restores) -> None:
    n1, n2, n3 = t.f.nodes.values()

    def syncs(node: Node) -> int:
        return int(re.search(r"^posthouse_store_syncs_total (\d+)", node.metrics(), re.M)[1])

    def expect_syncs(claim: str, entry: Node, owner: str, node: Node) -> None:
        before = syncs(node)
        publisher = Publisher(entry.grpc, t.token, window=1)
        for _ in range(200):
            publisher.publish(t.channels[owner], b"message", synced=False)
        publisher.finish()
        count = syncs(node) - before
        t.r.check(claim, count >= 200, count)

    expect_syncs("a publish that asks for `written` is synced too", n1, "n1", n1)
    n2.restart("archive.durability=written")
    t.calm("n2 runs with `written`")
    expect_syncs("an owner syncs what an entry node with `written` forwards", n2, "n1", n1)
    n3.kill9()
    expect_syncs("a follower syncs what it confirms to an owner with `written`", n2, "n2", n1)


def crash(t: Restores) -> None:
    t.f.nodes["n3"].terminate(30)
    t.f.nodes["n1"].kill9()
    t.f.nodes["n1"].start()
    began = time.monotonic()
    t.send("new", "n1")
    t.r.number(f"a publish after the crash took {time.monotonic() - began:.1f} s")
    t.expect("n1", "old", "new")
    t.r.check("a crash reports no loss", not reports_loss(t))


def power_cut(t: Restores) -> None:
    """The disks are as if the power had failed while n1 was syncing the last message."""
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        t.r.skip_part("a power cut requires a mount namespace")
        return
    for node in t.f.nodes.values():
        reboot(node)
    lose_last_write(t, keeps_files=True)
    t.r.check("a power cut reports no loss", not reports_loss(t) and not t.line("set-aside"))


def snapshot(t: Restores, drops_followers: bool = False) -> None:
    lose_last_write(t, keeps_files=False, drops_followers=drops_followers)
    t.r.check("a snapshot reports its loss", reports_loss(t))
    t.f.expect("check warns of the late replica", lambda: t.line("set-aside").get("result") == "warning")
    (backup,) = pathlib.Path(t.f.nodes["n3"].data).glob("set-aside-*")
    moved = backup.rename(t.f.home / "aside")
    t.f.expect("the warning ends with the backup", lambda: not t.line("set-aside"))
    files = (path for path in moved.rglob("*") if path.is_file())
    t.r.check("the backup has the message", any(b"only on n3" in path.read_bytes() for path in files))


def dropped_follower(t: Restores) -> None:
    """The map drops n3 before it comes back, so its replica is deleted instead of overwritten."""
    snapshot(t, drops_followers=True)


def restore(t: Restores) -> None:
    t.back_up("n1")
    t.f.nodes["n3"].kill9()
    t.send("newer", "n1")
    t.restore("n1")
    t.f.expect("the slots wait for the metadata", lambda: "the map records" in str(t.line("recovery")))
    t.f.nodes["n3"].start()
    t.send("new", "n1")
    t.expect("n1", "old", "newer", "new")


def upgrade(t: Restores, programs: pathlib.Path) -> None:
    """Version 0.2.0 has served a backup and waits for a decision. Only the restored node is upgraded."""
    t.back_up("n2")
    t.send("newer", "n2")
    t.restore("n2")
    t.expect_decision()
    t.send("dropped", "n2")
    t.f["n2"].restart(programs=programs)
    t.expect_decision()
    t.r.check("keep replicas", t.f.succeeds("n1", "backup", "resolve", "n2", "--keep", "replicas", "--yes"))
    t.send("new", "n2")
    t.calm("all replicas are in sync")
    t.expect("n2", "old", "newer", "new")


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("recovery")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    if a.only == "upgrade":
        programs = pathlib.Path(a.bin).resolve()
        a.bin = str(released("0.2.0").programs)
        with Cluster(a, r, NO_FAILOVER, own_ca=True) as f:
            upgrade(Restores(r, f), programs)
        return r.finish()
    for case in (lower_durability, crash, power_cut, snapshot, dropped_follower, restore):
        if a.only in ("", case.__name__):
            with Cluster(a, r, *SETTINGS, own_ca=True) as f:
                case(Restores(r, f))
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
