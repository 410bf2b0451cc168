#!/usr/bin/env python3
"""All three disks are lost, and the lines of docs/operating/backup.md bring back every tenant and job.

--only PART  managed, own_ca or moving"""

# /// rows
# [cluster-backup]
# shows = "all disks are lost, and the manual brings every job back"
# pages = true
# seconds = 1500
# ///

import argparse
import asyncio
import contextlib
import glob
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time

from harness.cluster import LAN, Cluster
from harness.node import Report, arguments, poll
from harness.restores import Restores, manual
from harness.source_sdk import Agent

SKILLS = [f"skill{number}" for number in range(8)]
JOBS = [(skill, f"{skill}-{number}") for skill in SKILLS for number in range(10)]
TENANTS = [f"tenant{number}" for number in range(8)]


class Disaster:
    def __init__(self, r: Report, c: Cluster) -> None:
        self.r, self.c = r, c
        self.backup = f"{c.home}/2026-01-31"
        self.worker = c.credential("worker", "--serve", "*")
        self.caller = c.credential("caller")
        self.detached: list[int] = []
        for name in TENANTS:
            c["n1"].create_tenant(name)

    def agent(self, credential: str) -> Agent:
        return Agent(credential=pathlib.Path(credential).read_text().strip(), data_dir=f"{credential}.state")

    @contextlib.asynccontextmanager
    async def serving(self):
        async def work(call):
            return call.input.upper()

        async with self.agent(self.worker) as worker:
            for skill in SKILLS:
                worker.skill(skill)(work)
            await worker.start()
            yield

    async def submit(self) -> None:
        async with self.serving():
            pass
        async with self.agent(self.caller) as caller:
            await asyncio.gather(*(caller.submit(skill, text, key=text, timeout=7200) for skill, text in JOBS))

    async def collect(self) -> None:
        async with self.serving(), self.agent(self.caller) as caller:
            results = asyncio.gather(*(caller.handle(skill, key=text).result() for skill, text in JOBS))
            found = await asyncio.wait_for(results, 180)
        self.r.check("every job runs, with the old credentials", found == [text.upper() for _, text in JOBS], found)

    def type_in(self, line: str) -> None:
        """Runs a line of the manual on the node that it names, or else on n1."""
        node = self.c[next(iter(re.findall(r"--node (\w+)", line)), "n1")]
        words = line.replace("/var/lib/posthouse", node.data).replace("/mnt/backups", str(self.c.home)).split()[1:]
        done = self.c.tool(*words, *(() if "--data" in words else ("--data", node.data)), check=False)
        if "--start" in words:
            with contextlib.suppress(OSError):
                self.detached.append(int(pathlib.Path(node.data, "LOCK").read_text().split()[0]))
        if not self.r.check(line, done.returncode == 0, done.stdout + done.stderr):
            raise SystemExit(self.r.finish())

    def lose_all(self) -> None:
        while self.detached:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.detached.pop(), signal.SIGKILL)
        for node in self.c.nodes.values():
            node.kill9()
        for node in self.c.nodes.values():
            node.wipe()

    def snapshots(self) -> list[str]:
        return [path for node in self.c.nodes.values() for path in glob.glob(f"{node.data}/.snapshot-*")]

    def remote(self) -> None:
        n2, target = self.c["n2"], f"{self.c.home}/remote"

        def download(*options: str) -> subprocess.CompletedProcess:
            token = n2.json("admin", "token", *options)["token"]
            where = ["--address", n2.grpc_tls, "--ca", n2.authority, "--admin-token", token]
            return self.c.tool("cluster", "backup", target, *where, check=False)

        done = download("--read-only")
        self.r.check("a viewer gets no backup", done.returncode == 4 and not glob.glob(f"{target}*"), done.stderr)
        done = download()
        self.r.check("an operator gets one over TLS", done.returncode == 0, done.stderr)
        self.r.check("which is never overwritten", download().returncode == 6)
        entry = re.compile(r'"admin-token:.*"backup.download".*"done"')
        logs = [pathlib.Path(node.data, "audit.log") for node in self.c.nodes.values()]
        self.r.check("each node audits it", poll(30, lambda: all(entry.search(log.read_text()) for log in logs)))
        keys = {pathlib.Path(node.data, "certificates/node.key").read_bytes() for node in self.c.nodes.values()}
        paths = list(pathlib.Path(target).rglob("*"))
        self.r.check("no node's key is in it", not any(path.is_file() and path.read_bytes() in keys for path in paths))
        self.r.check("only its owner can read it", not any(path.stat().st_mode & 0o077 for path in paths))
        self.r.check("the snapshots are gone", poll(30, lambda: not self.snapshots()))

    def interrupt(self) -> None:
        def is_killed_halfway() -> bool:
            shutil.rmtree(self.backup, ignore_errors=True)
            words = ["cluster", "backup", self.backup, "--timeout=5s", "--data", self.c["n1"].data]
            with subprocess.Popen([f"{self.c.programs}/posthouse", *words], stdout=subprocess.DEVNULL) as command:
                poll(60, lambda: len(self.snapshots()) == 3 or command.poll() is not None, 0.005)
                command.kill()
            return bool(self.snapshots()) and not os.path.exists(self.backup)

        self.r.check("a backup is killed halfway", poll(120, is_killed_halfway))
        self.c["n3"].kill9()
        self.c["n3"].start(120)
        self.r.check("nothing stays on the nodes, even after a crash", poll(90, lambda: not self.snapshots()))
        self.c.settle()

    def restore_one(self) -> None:
        self.c["n2"].wipe()
        self.type_in(manual()["one"].strip().replace("2026-01-31", "2026-01-31/n2"))
        poll(60, lambda: not self.c["n1"].posthouse("cluster", "token", "--replace", "n2", check=False).returncode, 1)
        self.c.rejoin("n2")
        self.type_in(manual()["whole"].splitlines()[-1])

    def restore_all(self, options: str = "") -> None:
        self.lose_all()
        *restores, check = manual()["whole"].splitlines()
        self.r.check("the manual has at most five commands", len(restores) < 5)
        for line in restores:
            self.type_in(line + options)
        began = time.monotonic()
        n1 = self.c["n1"]

        def has_quorum() -> bool:
            """A write in every tenant's slot requires etcd, the slot's election and a follower."""
            return all(n1.posthouse("key", "create", name, check=False).returncode == 0 for name in TENANTS)

        self.r.check("every tenant is back, and accepts writes", poll(300, has_quorum, 0.5))
        quorum = time.monotonic() - began
        self.type_in(check)
        self.r.number(f"from the last start: quorum {quorum:.1f} s, green check {time.monotonic() - began:.1f} s")


def managed(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, LAN, "grpc_tls=127.0.0.1:0") as c:
        d = Disaster(r, c)
        try:
            asyncio.run(d.submit())
            d.remote()
            d.type_in(manual()["key"].strip())
            d.interrupt()
            for line in manual()["download"].splitlines():
                d.type_in(line)
            r.check("the killed command's directory is gone", glob.glob(f"{d.backup}*") == [d.backup])
            d.restore_one()
            d.restore_all()
            asyncio.run(d.collect())
            taken = c["n3"].posthouse("backup", "create", f"{c.home}/again", "-o", "json", offline=True).stdout
            r.check("the restored cluster still has its recovery key", json.loads(taken)["recovery_key"], taken)
            d.restore_all("".join(f" --host n{number}=127.0.1.{number}" for number in (1, 2, 3)))
            addresses = [row["address"] for row in c["n1"].json("node", "ls")]
            r.check(
                "the nodes have their new addresses", all(one.startswith("127.0.1.") for one in addresses), addresses
            )
        finally:
            d.lose_all()


def own_ca(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, own_ca=True) as f:
        t = Restores(r, f)
        backup = f"{f.home}/backup"
        f.nodes["n3"].kill9()
        done = f.run("n1", "cluster", "backup", backup)
        is_refused = done.returncode == 5 and "n3 does not answer" in done.stderr and not glob.glob(f"{backup}*")
        r.check("a node that is down fails the backup", is_refused, done.stderr)
        done = f.run("n1", "cluster", "backup", backup, "--without", "n3", "--timeout=2m")
        r.check("unless it is left out", done.returncode == 0 and "leaves out n3" in done.stdout, done)
        for name in ("n1", "n2"):
            f.nodes[name].kill9()
        for name in ("n1", "n2"):
            os.rename(f.nodes[name].data, f"{f.nodes[name].data}.old")
            f.tool("backup", "restore", "--from", backup, "--node", name, "--data", f.nodes[name].data)
            f.nodes[name].start()
        r.check("the metadata is recovered", f.succeeds("n1", "metadata", "recover", "--yes"))
        r.check("n3 is forgotten", f.succeeds("n1", "node", "forget", "n3", "--allow-loss", "--yes"))
        t.send("new")
        for name in f.nodes:
            t.expect(name, "old", "new")


def moving(a: argparse.Namespace, r: Report) -> None:
    with Cluster(a, r, own_ca=True) as f:
        t = Restores(r, f)
        t.apply("n2", "--state", "draining")
        r.number(f"{f.json('n1', 'ring', 'show')['moving']} slots are moving")
        done = f.run("n1", "cluster", "backup", f"{f.home}/backup", "--timeout=4m")
        r.check("a backup waits for moves", not done.returncode and not f.json("n1", "ring", "show")["moving"], done)
        for name in f.nodes:
            os.rename(f"{f.home}/backup/{name}", f"{f.home}/{name}-backup")
        t.restore(*f.nodes)
        t.send("new")
        for name in f.nodes:
            t.expect(name, "old", "new")


def main() -> int:
    a = arguments(__doc__, only="")
    r = Report("a cluster's backup")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    for part in (managed, own_ca, moving):
        if a.only in ("", part.__name__):
            part(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
