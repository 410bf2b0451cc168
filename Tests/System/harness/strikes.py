"""The faults that a channel's or a queue's owner suffers in the tests of failover."""

import os
import pathlib
import shutil
import signal
import subprocess
from collections.abc import Callable

from harness import hung_disk
from harness.cluster import Cluster
from harness.cluster_node import ClusterNode


def add_target(cluster: Cluster, name: str, *settings: str) -> None:
    """Adds a node whose disk can hang. At the second node only the syncs hang, and at the others the writes too."""
    node = cluster.node(name, *settings)
    home = pathlib.Path(node.home)
    node.environment |= hung_disk.environment(home, home / "hang", writes=len(cluster.nodes) != 1)
    cluster.join(node)


def readiness(node: ClusterNode) -> str:
    """Asks /readyz from within the node's namespace."""
    words = [*node.prefix, "curl", "-s", f"http://{node.http}/readyz"]
    return subprocess.run(words, capture_output=True, text=True, timeout=20, check=False).stdout


def strike(cluster: Cluster, name: str, fault: str) -> Callable[[], None]:
    """Brings the fault about, and returns the function that ends it."""
    node, net, place = cluster[name], cluster.lan, list(cluster.nodes).index(name)
    if fault == "pause":
        os.kill(node.pid, signal.SIGSTOP)
        return lambda: os.kill(node.pid, signal.SIGCONT)
    if fault == "hang":
        trigger = pathlib.Path(node.home, "hang")
        trigger.touch()
        return trigger.unlink
    if fault == "cut-some":
        # In turn both ways, outwards and inwards.
        ends = (place, (place + 1) % 3)
        for source, target in ((ends, ends[::-1]), (ends,), (ends[::-1],))[place]:
            net.cut(source, target)
        return net.heal
    if fault.startswith("cut"):
        for other in {0, 1, 2} - {place}:
            if fault != "cut-in":
                net.cut(place, other)
            if fault != "cut-out":
                net.cut(other, place)
        return net.heal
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
