"""The agents that talk through the rounds of failover.py, in channels that the round's victim owns."""

import os
import pathlib

from harness.chat import Chat
from harness.cluster import Cluster
from harness.cluster_talks import FAMILIES, drawn, slim_channels
from harness.node import ROOT, Report, poll
from harness.skytale_pair import Peer
from harness.slim_pair import App, Setup

# Seconds between two messages of the SLIM group.
SLIM_GAP = 0.25


class Agents:
    """A Skytale pair and a SLIM group at the two other nodes, and a pair of our SDK whose first agent begins at the
    victim."""

    def __init__(self, r: Report, nodes: Cluster, key: str, places: list[str], slim_version: str) -> None:
        self.r, self.nodes, self.key, self.places = r, nodes, key, places
        self.victim, near, far = places
        os.environ["PYTHONPATH"] = str(ROOT / "python")
        os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(pathlib.Path(nodes.a.bin) / "libposthouse_agent.so"))
        self.chats = {
            "Skytale": self.chat("keyless", [near], [far]),
            "SDK": self.chat("posthouse", [self.victim, near], [far, near]),
        }
        self.slim = f"SLIM {slim_version}"
        self.listener, self.host = self.group(slim_version, near, far)

    def chat(self, mode: str, *places: list[str]) -> Chat:
        channel = drawn(self.nodes, self.victim, "acme/failover/c*")

        def peer(role: str, names: list[str]) -> Peer:
            grpc, http = (",".join(getattr(self.nodes.nodes[n], port) for n in names) for port in ("grpc", "http"))
            return Peer(role, mode=mode, grpc=grpc, http=http, key=self.key, channel=channel)

        return Chat(*map(peer, ("alice", "bob"), places))

    def group(self, version: str, near: str, far: str) -> tuple[App, App]:
        """Starts a listener and a host that speaks. The second family draws its channel's id, and needs tries."""
        first, second = (f"http://{self.nodes.nodes[name].grpc}" for name in (near, far))
        setup = Setup(first, (version, version), count=1_000_000, gap=SLIM_GAP, second_url=second)
        for _ in range(40):
            place = drawn(self.nodes, self.victim, "slim-a:acme/g*/chan").removeprefix("slim-a:").removesuffix("/chan")
            listener = setup.app(False, "listener", f"{place}/listener")
            listener.wait("ready", 30)
            host = setup.app(True, "host", f"{place}/host", channel=f"{place}/chan", members=[f"{place}/listener"])
            listener.wait("message", 60)
            if slim_channels(self.nodes, self.victim, version, place):
                return listener, host
            listener.end()
            host.end()
        raise RuntimeError(f"{self.victim} owns no group of {FAMILIES[version]}")

    def heard(self) -> dict[str, int]:
        return {kind: chat.heard() for kind, chat in self.chats.items()} | {self.slim: len(self.listener.texts())}

    def check_progress(self, title: str, spared: str = "") -> None:
        """Checks that all agents but the spared kind hear another message."""
        before = [(kind, count) for kind, count in self.heard().items() if kind != spared]

        def silent() -> list[str]:
            return [kind for kind, count in before if self.heard()[kind] == count]

        poll(60, lambda: not silent())
        faults = [chat.fault for chat in self.chats.values() if chat.fault]
        faults += [event["error"] for app in (self.host, self.listener) for event in app.events if "error" in event]
        if not self.r.check(title, not silent(), (silent(), faults) if silent() else ""):
            raise SystemExit(self.r.finish())

    def end(self) -> None:
        for kind, chat in self.chats.items():
            chat.end(lambda what, holds, detail, kind=kind: self.r.check(f"{kind}: {what}", holds, detail))
        self.host.end()
        self.listener.end()
        texts = self.listener.texts()
        wanted = ["go", *(f"host:{n}" for n in range(len(texts) - 1))]
        wrong = next((pair for pair in zip(texts, wanted, strict=True) if pair[0] != pair[1]), None)
        self.r.check(f"{self.slim}: the listener got every message once, in order", not wrong, wrong or len(texts))
