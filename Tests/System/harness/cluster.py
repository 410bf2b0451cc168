"""A cluster of real nodes by ops/dev/cluster, and what tests ask about it."""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import urllib.request
import uuid
from collections.abc import Iterable, Iterator
from typing import Any

from harness.node import ROOT, _die_with_parent

SENT_SERIES = re.compile(r'^posthouse_cluster_sent_bytes_total\{from_region="(\w+)",to_region="(\w+)"\} (\S+)$', re.M)

CLUSTER = ROOT / "ops/dev/cluster"
# For tests that are not about the metadata, or are about its embedded store: no etcd is started.
EMBEDDED = ("--set", "cluster.metadata=embedded")
# For tests of a node that is away with its slots, and of the commands that give such a node up.
NO_FAILOVER = ("--set", "cluster.failover_after=0s")
LINE = re.compile(r"^NODE (n\d+) grpc=(\S+) http=(\S+) registry=(\S+) admin=(\S+)$")
NODES = ["n1", "n2", "n3"]


def etcd_of(programs: str | pathlib.Path) -> str:
    """Returns the etcd that a new cluster of these programs runs."""
    bundled = pathlib.Path(programs).resolve().parent / "lib/posthouse/etcd"
    return str(shutil.which(bundled) or shutil.which("etcd"))


class Cluster:
    """`ops/dev/cluster up N` and its NODE lines."""

    def __init__(self, a: argparse.Namespace, count: int, home: str, auth: str = "required", *words: str) -> None:
        self.a, self.home = a, home
        self.nodes: dict[str, dict[str, str]] = {}
        self.process = subprocess.Popen(
            [sys.executable, str(CLUSTER), "up", str(count), "--data", home, "--auth", auth, "--bin", a.bin, *words],
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=_die_with_parent,
        )
        self.lines: list[str] = []
        self.ready = threading.Event()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for line in self.process.stdout:
            self.lines.append(line.strip())
            self.note(line)
            if line.strip() == "READY":
                self.ready.set()

    def note(self, line: str) -> None:
        if match := LINE.match(line.strip()):
            name, grpc, http, registry, admin = match.groups()
            self.nodes[name] = {"grpc": grpc, "http": http, "registry": registry, "admin": admin}

    def run(self, action: str, *words: str, programs: str = "") -> subprocess.CompletedProcess:
        done = subprocess.run(
            [sys.executable, str(CLUSTER), action, *words, "--data", self.home, "--bin", programs or self.a.bin],
            capture_output=True,
            text=True,
            timeout=120,
        )
        for line in done.stdout.splitlines():
            self.note(line)
        return done

    def posthouse(self, name: str, *words: str) -> subprocess.CompletedProcess:
        return subprocess.run(
            [str(pathlib.Path(self.a.bin) / "posthouse"), *words, "--admin-socket", self.nodes[name]["admin"]],
            capture_output=True,
            text=True,
            timeout=60,
        )

    def json(self, name: str, *words: str) -> Any:  # noqa: ANN401 (JSON of any shape)
        done = self.posthouse(name, *words, "-o", "json")
        return json.loads(done.stdout) if done.returncode == 0 else None

    def pids(self) -> dict[str, int]:
        found = {}
        for line in self.run("status").stdout.splitlines():
            if " pid=" in line:
                found[line.split()[1]] = int(line.rpartition("=")[2])
        return found


def agree(c: Cluster, names: Iterable[str]) -> bool:
    """Each of these nodes tells the same map, and that each has slots."""
    rings = [c.json(n, "ring", "show", "--here") for n in names]
    if not all(rings):
        return False
    return (
        len({(r["version"], r["revision"]) for r in rings}) == 1
        and all(node["slots"] > 0 for node in rings[0]["nodes"])
        and rings[0]["moving"] == 0
    )


def lives(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


def skills(c: Cluster, node: str, *words: str) -> str:
    example = ROOT / "examples/compatibility/skills.py"
    done = subprocess.run(
        [sys.executable, str(example), "--registry", c.nodes[node]["registry"], *words],
        capture_output=True,
        text=True,
        timeout=30,
    )
    return done.stdout


def members(c: Cluster, asked: str) -> dict[str, str]:
    return {n["name"]: n["member"] for n in c.json(asked, "node", "ls") or []}


def token(c: Cluster, node: str, key: str) -> str:
    request = urllib.request.Request(f"http://{c.nodes[node]['http']}/v1/tokens", data=b"{}", method="POST")
    request.add_header("Authorization", f"Bearer {key}")
    request.add_header("Content-Type", "application/json")
    with urllib.request.urlopen(request, timeout=10) as answer:
        return json.loads(answer.read())["token"]


def channel_of(c: Cluster, owner: str) -> str:
    """A channel's name that belongs to a node."""
    for _ in range(200):
        name = f"acme/rooms/{uuid.uuid4().hex[:8]}"
        if c.json("n1", "ring", "owner", name)["owner"] == owner:
            return name
    raise RuntimeError(f"{owner} owns none of 200 channels")


def checks(c: Cluster, asked: str) -> dict[str, dict]:
    return {row["check"]: row for row in json.loads(c.posthouse(asked, "check", "-o", "json").stdout)}


def settled(c: Cluster, names: Iterable[str]) -> bool:
    rings = [c.json(n, "ring", "show", "--here") for n in names]
    return all(rings) and len({r["revision"] for r in rings}) == 1 and rings[0]["moving"] == 0


def whole(c: Cluster, asked: str = "n1") -> bool:
    """Every copy that is wanted is there."""
    ring = c.json(asked, "ring", "show")
    nodes = ring["nodes"] if ring else []
    return (
        bool(nodes)
        and ring["moving"] == 0
        and all(node["copies_whole"] == node["copies_wanted"] > 0 for node in nodes if node["slots"])
    )


@contextlib.contextmanager
def stopped(*pids: int) -> Iterator[None]:
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def sent(c: Cluster) -> dict[tuple[str, str], float]:
    """The bytes so far from each region to each other one."""
    found = {}
    for node in c.nodes.values():
        with urllib.request.urlopen(f"http://{node['http']}/metrics", timeout=10) as answer:
            series = SENT_SERIES.findall(answer.read().decode())
        found |= {(source, target): float(value) for source, target, value in series if source != target}
    return found
