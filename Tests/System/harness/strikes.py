"""The faults that a channel's or a queue's owner suffers in the tests of failover."""

import os
import pathlib
import shutil
import signal
import subprocess
from collections.abc import Callable

from harness import hung_disk
from harness.lan import Relay


class Reachable(Relay):
    """A node that agents reach from outside its namespace, at the same port after a restart."""

    def command(self) -> list[str]:
        words = super().command()
        for flag, port in (("--grpc", 5000), ("--http", 5080)):
            words[words.index(flag) + 1] = f"{self.net.addresses[self.place]}:{port}"
        return [*words, "--insecure"]

    def begin(self) -> None:
        home = pathlib.Path(self.home)
        self.environment |= hung_disk.environment(home, home / "hang", writes=self.place != 1)
        super().begin()

    def readiness(self) -> str:
        """Asks /readyz from within the node's namespace."""
        words = ["ip", "netns", "exec", self.net.names[self.place], "curl", "-s", f"http://{self.http}/readyz"]
        return subprocess.run(words, capture_output=True, text=True, timeout=20, check=False).stdout


def strike(node: Relay, fault: str) -> Callable[[], None]:
    """Brings the fault about, and returns the function that ends it."""
    if fault == "pause":
        os.kill(node.pid, signal.SIGSTOP)
        return lambda: os.kill(node.pid, signal.SIGCONT)
    if fault == "hang":
        trigger = pathlib.Path(node.home, "hang")
        trigger.touch()
        return trigger.unlink
    if fault == "cut-some":
        # In turn both ways, outwards and inwards.
        ends = (node.place, (node.place + 1) % 3)
        for source, target in ((ends, ends[::-1]), (ends,), (ends[::-1],))[node.place]:
            node.net.cut(source, target)
        return node.net.heal
    if fault.startswith("cut"):
        for other in {0, 1, 2} - {node.place}:
            if fault != "cut-in":
                node.net.cut(node.place, other)
            if fault != "cut-out":
                node.net.cut(other, node.place)
        return node.net.heal
    if fault == "stop":
        node.terminate(30)
    node.kill9()
    if fault in ("disk", "backup"):
        shutil.rmtree(node.data)

    def start() -> None:
        if fault == "backup":
            node.posthouse("backup", "restore", "--from", f"{node.home}/backup", offline=True)
            shutil.rmtree(f"{node.home}/backup")
        node.start()

    return start
