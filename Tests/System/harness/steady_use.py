"""Agents that use each service of a `Cluster` in turn, while a test disturbs it."""

import os
import subprocess
import sys
import threading

from harness.cluster import Cluster
from harness.node import ROOT, Node, Publisher, read_channel


def skills(node: Node, *words: str) -> str:
    """Runs the example that registers and discovers skills, and returns what it prints."""
    command = [sys.executable, str(ROOT / "examples/compatibility/skills.py"), "--registry", node.registry, *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=30).stdout


class Traffic(threading.Thread):
    """Gets a token, publishes, reads and looks up a skill at one node after another. Stops at the first error."""

    def __init__(self, f: Cluster, key: str) -> None:
        super().__init__(daemon=True)
        self.f, self.key = f, key
        self.rounds = 0
        self.error = ""
        self.over = threading.Event()

    def __enter__(self) -> "Traffic":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        self.join(90)
        self.f.report.check("agents saw no error meanwhile", self.rounds and not self.error, self.error or self.rounds)

    def run(self) -> None:
        nodes = [self.f.nodes[name] for name in self.f.running()]
        try:
            while not self.over.wait(0.3 if self.rounds else 0):
                self.round(nodes[self.rounds % len(nodes)], nodes[(self.rounds + 1) % len(nodes)])
                self.rounds += 1
        except Exception as error:
            self.error = repr(error)

    def round(self, node: Node, other: Node) -> None:
        token, channel, payload = node.token(self.key), f"acme/rooms/r{self.rounds % 50}", os.urandom(16)
        publisher = Publisher(node.grpc, token)
        publisher.publish(channel, payload, synced=True)
        publisher.finish()
        assert publisher.acked, publisher.refused or publisher.error
        assert list(read_channel(other.grpc, token, channel))[-1].payload == payload
        if self.rounds % 10 == 0:
            skills(node, "register", "agent", "translate")
            assert "agent" in skills(node, "discover", "translate")
