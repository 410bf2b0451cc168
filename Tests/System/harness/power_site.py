"""Nodes whose disks lose power at one moment. It requires root and loop devices."""

import os
import shutil
import signal
import subprocess
import tempfile

from harness.cluster import Cluster
from harness.disks import Volume


class PowerSite:
    """Gives each node of a cluster a volume of its own. Use it as a context manager."""

    def __init__(self, fleet: Cluster) -> None:
        self.fleet = fleet
        self._base = tempfile.mkdtemp(prefix="ph-power-")
        self._volumes: dict[str, Volume] = {}
        self._images = 0

    @staticmethod
    def is_possible() -> bool:
        return os.geteuid() == 0 and os.path.exists("/dev/loop-control")

    def __enter__(self) -> "PowerSite":
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.fleet.nodes.values():
            node.kill9()
        for volume in self._volumes.values():
            subprocess.run(["umount", "--lazy", volume.mount], capture_output=True)
        shutil.rmtree(self._base, ignore_errors=True)

    def _new_image(self) -> str:
        self._images += 1
        return f"{self._base}/{self._images}.img"

    def _mount(self, name: str, image: str) -> str:
        """Returns the node's data directory on the image."""
        self._volumes[name] = Volume(image, image.removesuffix(".img"))
        return f"{self._volumes[name].mount}/data"

    def add(self, name: str) -> None:
        Volume.make(image := self._new_image())
        self.fleet.add(name, data=self._mount(name, image))

    def cut(self, lost: str = "") -> None:
        """Ends all nodes, and leaves them what their disks have at this moment. The node `lost` gets an empty disk."""
        nodes = self.fleet.nodes
        for node in nodes.values():
            os.kill(node.pid, signal.SIGSTOP)
        for node in nodes.values():
            node.kill9()
        for name, node in nodes.items():
            old, image = self._volumes[name], self._new_image()
            if name == lost:
                Volume.make(image)
            else:
                old.cut(image)
            node.data = self._mount(name, image)
            old.drop()

    def boot(self) -> None:
        for node in self.fleet.nodes.values():
            node.begin()
        for node in self.fleet.nodes.values():
            node.finish_start()
