#!/usr/bin/env python3
"""A node hands its slots to its followers when it gets SIGTERM, or when its disk is full (root), and gets them back.
Where that cannot work, it keeps them and stops all the same. Silent owners fail over only after a minute here, so every
change of owner is a hand-over.  --only stops|disks"""

# /// rows
# [switchover]
# shows = "SIGTERM and a full disk hand slots to followers, and they return"
# cores = 1
# seconds = 900
# ///

import argparse
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator

from harness import etcd
from harness.cluster import Cluster
from harness.cluster_views import line
from harness.failover_traffic import NAMES, go_on
from harness.node import Report, arguments, poll
from harness.stalls import await_rest, finish, start_producers

NO_SILENT_FAILOVER = "cluster.failover_after=60s"
CUT_SHORT = "the hand-over of slots is cut short"


def owned(f: Cluster, asked: str) -> dict[str, int]:
    return {node["name"]: node["slots"] for node in f.json(asked, "ring", "show", "--here")["nodes"]}


def other(name: str) -> str:
    return NAMES[NAMES.index(name) - 1]


def stops(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, NO_SILENT_FAILOVER, "drain=50s", "auth=open") as f:
        await_rest(f)
        shares, producers = owned(f, "n1"), start_producers(f)
        roles = {
            "etcd's leader": lambda: etcd.leader(f),
            "the coordinator": lambda: poll(30, lambda: etcd.metadata(f, "n1")["coordinator"]),
        }
        for role, find in roles.items():
            name = find()
            r.check("all producers publish", go_on([*producers]))
            r.check(f"{role} exits with 0", f.nodes[name].terminate(60) == 0)
            r.check("and owns no slot", owned(f, other(name))[name] == 0, f.nodes[name].log()[-600:])
            r.check("its channels go on", go_on([*producers]))
            f.nodes[name].start()
            await_rest(f)
            r.check("its slots return", owned(f, name) == shares)
        for name in NAMES:
            f.nodes[name].terminate(60)
            f.nodes[name].start()
        r.check("channels go on after restarts without a pause", go_on([*producers], 90))
        await_rest(f)
        r.check("and all slots return", owned(f, "n1") == shares)
        finish(r, f, producers)
        counts = [f.nodes[name].metrics() for name in NAMES]
        r.check("no failover is counted", all("posthouse_slots_failed_over_total 0" in text for text in counts))
        hopeless(r, f, shares)


def hopeless(r: Report, f: Cluster, shares: dict[str, int]) -> None:
    n1, n2, n3 = (f.nodes[name] for name in NAMES)
    os.kill(n2.pid, signal.SIGSTOP)
    os.kill(n1.pid, signal.SIGTERM)

    def is_told_again() -> bool:
        """Signals that are pending together count as one."""
        n1.process.send_signal(signal.SIGTERM)
        return not n1.running()

    r.check("while a follower hangs, a second SIGTERM ends the wait", poll(20, is_told_again, 0.05))
    r.check("and no timeout does", "timeout" not in "".join(x for x in n1.log().splitlines() if CUT_SHORT in x))
    os.kill(n2.pid, signal.SIGCONT)
    n1.start()
    await_rest(f)

    n3.kill9()
    seen = n2.log().count(CUT_SHORT)
    r.check("without a quorum for the new owners, a node exits with 0", n2.terminate(60) == 0)
    r.check("waits for no timeout", n2.log().count(CUT_SHORT) == seen)
    r.check("and keeps its slots", owned(f, "n1") == shares)
    for node in (n2, n3):
        node.start()
    await_rest(f)

    before = [node.log().count(CUT_SHORT) for node in (n1, n2, n3)]
    for node in (n1, n2, n3):
        os.kill(node.pid, signal.SIGTERM)
    r.check("all nodes at once exit with 0", [node.process.wait(30) for node in (n1, n2, n3)] == [0, 0, 0])
    r.check("and wait for no timeout", [node.log().count(CUT_SHORT) for node in (n1, n2, n3)] == before)
    for node in (n1, n2, n3):
        node.start()
    await_rest(f)
    r.check("and come back with their slots", owned(f, "n1") == shares)


@contextlib.contextmanager
def volume(path: pathlib.Path) -> Iterator[None]:
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m,mode=0700", "tmpfs", path], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", path], check=False)


def leave_free(f: Cluster, name: str, mebibytes: int) -> None:
    """Shrinks or grows the node's volume."""
    used = shutil.disk_usage(f.nodes[name].data).used
    subprocess.run(["mount", "-o", f"remount,size={used + (mebibytes << 20)}", f.nodes[name].data], check=True)


def disks(a: argparse.Namespace, r: Report) -> None:
    if os.geteuid() != 0:
        return r.skip_part("full disks: mounting a small volume requires root")
    settings = (NO_SILENT_FAILOVER, "disk.min_free=64MiB", "auth=open")
    with Cluster(a, r, *settings, nodes=0, own_ca=True) as f, contextlib.ExitStack() as volumes:
        for name in NAMES:
            volumes.enter_context(volume(f.home / name))
            f.add(name, data=str(f.home / name))
        await_rest(f)
        shares = owned(f, "n1")
        for name in NAMES:
            leave_free(f, name, 70)
        r.check("nearly full disks move nothing", not poll(3, lambda: owned(f, "n1") != shares, 0.5))
        for name in NAMES:
            leave_free(f, name, 50)
        f.expect("all disks are full", lambda: all(f.nodes[name].get("/readyz")[0] != 200 for name in NAMES))
        r.check("then nothing moves", not poll(4, lambda: owned(f, "n1") != shares, 0.5))

        leave_free(f, "n3", 400)
        f.expect("the node with free space gets all slots", lambda: owned(f, "n3")["n3"] == sum(shares.values()))
        leave_free(f, "n2", 400)
        f.expect("a node that has space again gets its own back", lambda: owned(f, "n2")["n2"] == shares["n2"], 120)
        leave_free(f, "n1", 70)
        r.check("one with little more than disk.min_free does not", not poll(8, lambda: owned(f, "n2")["n1"], 0.5))
        leave_free(f, "n1", 400)
        await_rest(f)

        producers = start_producers(f)
        r.check("all producers publish", go_on([*producers]))
        leave_free(f, "n2", 20)
        f.expect("under load a full node gives its slots away", lambda: owned(f, "n1")["n2"] == 0)
        r.check("and all channels go on", go_on([*producers]))

        def is_named() -> bool:
            # The node may delete files, and with half of disk.min_free it is a follower in sync again.
            if (free := shutil.disk_usage(f.nodes["n2"].data).free >> 20) > 24:
                r.number(f"n2 had {free} MiB free again")
                leave_free(f, "n2", 20)
            return "lines node and data for n2" in line(f, "n1", "copies")

        f.expect("check names the node", is_named)
        r.check("and its disk", "disk.min_free" in line(f, "n1", "node"))
        leave_free(f, "n2", 400)
        await_rest(f)
        r.check("with free space its slots return", owned(f, "n1") == shares)
        finish(r, f, producers)
    return None


def main() -> int:
    a = arguments(__doc__ or "", only="")
    r = Report("switchover")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for case in (stops, disks):
        if a.only in ("", case.__name__):
            case(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
