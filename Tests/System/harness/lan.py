"""Nodes in network namespaces on one bridge, with cuts between them."""

import os
import subprocess
import sys

from harness.network import ip
from harness.node import Node
from harness.registry_client import Client


class Lan:
    """Network namespaces on a bridge, all inside one that nobody else is in. A cut is a neighbour with a wrong
    address: what is sent there is lost without a word, one way."""

    def __init__(self, count: int) -> None:
        self.names = [f"ph{os.getpid()}-{i}" for i in range(count)]
        self.addresses = [f"10.77.0.{i + 1}" for i in range(count)]
        ip("link", "set", "lo", "up")
        ip("link", "add", "hub", "type", "bridge")
        ip("addr", "add", "10.77.0.254/24", "dev", "hub")
        ip("link", "set", "hub", "up")
        for i, name in enumerate(self.names):
            ip("netns", "add", name)
            ip("link", "add", f"leg{i}", "type", "veth", "peer", "name", "eth0", "netns", name)
            ip("link", "set", f"leg{i}", "master", "hub", "up")
            for words in (
                ("link", "set", "lo", "up"),
                ("link", "set", "eth0", "up"),
                ("addr", "add", f"{self.addresses[i]}/24", "dev", "eth0"),
            ):
                ip("-n", name, *words)

    def cut(self, source: int, target: int) -> None:
        ip(
            "-n",
            self.names[source],
            "neigh",
            "replace",
            self.addresses[target],
            "lladdr",
            "02:00:00:00:00:fe",
            "dev",
            "eth0",
            "nud",
            "permanent",
        )

    def heal(self) -> None:
        for name in self.names:
            for address in self.addresses:
                ip("-n", name, "neigh", "del", address, "dev", "eth0", check=False)

    def close(self) -> None:
        for name in self.names:
            ip("netns", "del", name, check=False)


class Relay(Node):
    """A node in its own network namespace."""

    def __init__(self, place: int, net: Lan, *words: object, **named: object) -> None:
        super().__init__(*words, **named)
        self.place, self.net = place, net

    def command(self) -> list[str]:
        return ["ip", "netns", "exec", self.net.names[self.place], *super().command()]

    def metrics(self) -> str:
        """Figures are for callers on the same machine: asked from within its namespace."""
        code = f"import urllib.request as r; print(r.urlopen('http://{self.http}/metrics').read().decode())"
        return subprocess.run(
            ["ip", "netns", "exec", self.net.names[self.place], sys.executable, "-c", code],
            capture_output=True,
            text=True,
            timeout=20,
            check=True,
        ).stdout

    def gauge(self, name: str) -> int:
        return int(
            float(
                next(line.split()[1] for line in self.metrics().splitlines() if line.startswith(f"posthouse_{name} "))
            )
        )

    def client(self) -> Client:
        return Client(self.registry)
