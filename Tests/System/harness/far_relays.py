"""Nodes with TLS at the far ends of cables, and Python agents at the near ends."""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from typing import Any

from harness.network import Cable, Net
from harness.node import ROOT, Node, Report, poll
from harness.p2p_lines import move_out
from harness.package import Reader
from harness.registry_client import certificates

# Options of a lone node. The wildcard, inside the far namespace, leaves it to agents to find the host.
QUIC = ("--quic", "0.0.0.0:5444")


class FarNode(Node):
    def __init__(self, a: argparse.Namespace, cable: Cable, folder: str, extra: list[str]) -> None:
        host = cable.far_address
        listeners = ["--grpc-tls", f"{host}:5443", "--http-tls", f"{host}:8443"]
        files = ["--cert", f"{folder}/relay.pem", "--key", f"{folder}/relay.key"]
        super().__init__(a.bin, keep=a.keep, extra=listeners + files + extra)
        self.cable = cable
        self.url, self.api_url = f"https://{host}:5443", f"https://{host}:8443"
        self.quic_url = f"quic://{host}:5444"

    def counter(self, name: str) -> int:
        command = self.cable.far.inside("curl", "-sf", "--noproxy", "*", f"http://{self.http}/metrics")
        lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"posthouse_{name}_total "))

    def command(self) -> list[str]:
        return self.cable.far.inside(*super().command())

    def json(self, *words: str) -> Any:  # noqa: ANN401
        return json.loads(self.posthouse(*words, "-o", "json").stdout)


class World(contextlib.ExitStack):
    """Owns the far namespace, its nodes and the agents. The first node owns the tenant and all channels."""

    def __init__(self, a: argparse.Namespace, report: Report) -> None:
        super().__init__()
        self.a, self.report = a, report
        self.is_proof = a.counts == "proof"
        self.folder = self.enter_context(tempfile.TemporaryDirectory(prefix="posthouse-far-"))
        self.nodes: list[FarNode] = []
        self.org = self.key = ""

    def start(self, round_trips_ms: list[int], *extra: str) -> list[FarNode]:
        """Starts a node behind each delay. Several nodes form a cluster over the far namespace's loopback."""
        far = Net()
        self.callback(far.end)
        cables = [Cable(far, number, delay) for number, delay in enumerate(round_trips_ms)]
        certificates(self.folder, ["relay"], tuple(cable.far_address for cable in cables))
        for number, cable in enumerate(cables):
            self.callback(cable.end)
            words = [*extra, *(self.member(number) if len(cables) > 1 else [])]
            self.nodes.append(self.enter_context(FarNode(self.a, cable, self.folder, words)))
        if len(cables) > 1 and not poll(150, self.is_settled, 1):
            raise RuntimeError(f"the nodes agree on no map: {self.nodes[0].json('ring', 'show')}")
        self.org = self.owned("acme")
        self.key = self.nodes[0].create_tenant(self.org)
        return self.nodes

    def member(self, number: int) -> list[str]:
        """Issues a node's cluster certificate, and returns its options."""
        name, tls, authority = f"n{number}", [f"{self.a.bin}/posthouse", "tls"], f"{self.folder}/authority"
        if number == 0:
            subprocess.run([*tls, "init", "--dir", authority, "--name", "far"], check=True, capture_output=True)
        out = f"{self.folder}/{name}"
        subprocess.run(
            [*tls, "issue", "--dir", authority, "--node", name, "--out", out], check=True, capture_output=True
        )
        words = f"--node-name {name} --region r{number} --cluster 127.0.0.1:{7400 + number} --set cluster.profile=local"
        return [*words.split(), "--cert-dir", out, *(["--seeds", "127.0.0.1:7400"] if number else [])]

    def is_settled(self) -> bool:
        rings = [node.json("ring", "show", "--here") for node in self.nodes]
        owners = [node for node in rings[0]["nodes"] if node["slots"] > 0]
        return len({ring["revision"] for ring in rings}) == 1 and len(owners) == len(rings) and not rings[0]["moving"]

    def owned(self, prefix: str) -> str:
        """Returns a name that the first node owns."""
        if len(self.nodes) == 1:
            return prefix
        names = (f"{prefix}{number}" for number in range(500))
        return next(name for name in names if self.nodes[0].json("ring", "owner", name)["owner"] == "n0")

    def agent(self, name: str, *named: FarNode, **options: bool) -> Any:  # noqa: ANN401
        from posthouse import SkytaleClient

        relays, home = ",".join(node.url for node in named), f"{self.folder}/agent-{name}"
        return self.enter_context(
            SkytaleClient(relays, home, name, self.key, named[0].api_url, authority=f"{self.folder}/ca.pem", **options)
        )

    def pair(self, writer: Any, reader: Any, service: str) -> tuple[Any, Any]:  # noqa: ANN401
        """Returns both agents' ends of a new channel."""
        name = self.owned(f"{self.org}/team/{service}")
        channel = writer.create_channel(name, timeout=60)
        return channel, reader.join_channel(name, channel.add_member(reader.generate_key_package(), timeout=60))


class Flow(threading.Thread):
    """Posts numbered messages from one agent to another without waiting for receipts."""

    def __init__(self, world: World, node: FarNode, pause: float = 0.02) -> None:
        super().__init__(daemon=True)
        self.world, self.pause, self.count = world, pause, 0
        self.agents = [world.agent("writer", node), world.agent("reader", node)]
        self.channel, other = world.pair(*self.agents, "flow")
        self.reader = Reader(other)
        self.ending = threading.Event()
        self.reader.start()
        self.start()

    def run(self) -> None:
        while not self.ending.wait(self.pause):
            self.channel.post(str(self.count).encode())
            self.count += 1

    def places(self) -> set[str]:
        return {agent.current_relay() for agent in self.agents}

    def expect(self, what: str, address: str, seconds: float = 90) -> None:
        """Checks that both agents come to this address, and that later messages arrive."""
        arrived = poll(seconds, lambda: self.places() == {address})
        sent = self.count
        flows = poll(30, lambda: len(self.reader.texts) > sent + 1)
        self.world.report.check(what, arrived and flows, self.places())

    def survive(self, what: str, fault: Callable[[], object], address: str) -> None:
        """Causes a fault, and checks where messages flow afterwards and how long they paused."""
        self.reader.longest = 0.0
        fault()
        self.expect(f"{what}: the agents go on at {address}", address)
        self.world.report.number(f"{what}: pause {self.reader.longest:.1f} s")
        if self.world.is_proof:
            self.world.report.check(f"{what}: within 3 s", self.reader.longest < 3)

    def come_back(self, cable: Cable, address: str, earliest: int = 60) -> None:
        began = time.monotonic()
        cable.heal()
        self.expect(f"healed: the agents return to {address}", address, 150)
        seconds = time.monotonic() - began
        self.world.report.check(f"but not before {earliest} s", seconds >= earliest)
        self.world.report.number(f"return after {seconds:.0f} s")

    def finish(self) -> None:
        self.ending.set()
        self.join(60)
        self.channel.flush(60)
        self.channel.send(b"last", timeout=60)
        self.reader.join(60)
        wanted = [str(number) for number in range(self.count)]
        self.world.report.check(f"{self.count} messages came once and in order", self.reader.texts == wanted)


def run_isolated(a: argparse.Namespace, name: str, scenario: Callable[[World], None]) -> int:
    """Runs the scenario in a network namespace of its own, and returns the exit status."""
    report = Report(name)
    if (status := move_out(report, others=False)) is not None:
        return status
    if not os.path.exists("/dev/net/tun"):
        return report.skip("NOT RUN: needs /dev/net/tun")
    if not all(map(shutil.which, ("nft", "wirefilter", "vde_plug"))):
        return report.absent("nft, wirefilter or vde_plug is missing")
    os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(pathlib.Path(a.bin).resolve() / "libposthouse_agent.so"))
    sys.path.insert(0, str(ROOT / "python"))
    with World(a, report) as world:
        scenario(world)
    return report.finish()
