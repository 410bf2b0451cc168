"""Network namespaces on one bridge, with cuts between them."""

import itertools
import uuid

from harness.network import ip


class Lan:
    """Network namespaces on a bridge, all inside one that nobody else is in. A cut is a neighbour with a wrong
    address: what is sent there is lost without a word, one way."""

    def __init__(self, count: int) -> None:
        self.names = [f"ph-{uuid.uuid4().hex[:8]}" for _ in range(count)]
        self.addresses = [f"10.77.0.{i + 1}" for i in range(count)]
        self._places = itertools.cycle(range(count))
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

    def next_place(self) -> tuple[str, list[str]]:
        """Returns the address of the next namespace in turn, and the prefix that runs a command there."""
        place = next(self._places)
        return self.addresses[place], ["ip", "netns", "exec", self.names[place]]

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
