"""Disks for tests: volumes that lose power, small ones that fill up, and what files hold."""

import os
import pathlib
import random
import struct
import subprocess
import tempfile
import threading
from collections.abc import Callable

from harness.node import Publisher, poll

IMAGE_MIB = 1024
# What no promise depends on: text for people, locks, sockets.
IDLE_NAMES = ("LOCK", "LOG", "admin.sock")


def sh(*words: str) -> None:
    done = subprocess.run(words, capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(words)}: {done.stderr.strip()[-300:]}")


class Volume:
    """An ext4 image on a loop device. Only what was pushed to the device is in the backing file."""

    def __init__(self, image: str, mount: str) -> None:
        self.image = image
        self.mount = mount
        os.makedirs(mount, exist_ok=True)
        # The journal commits by itself after 300 s only: what is not synced stays in memory.
        sh("mount", "-o", "loop,commit=300", image, mount)
        self.device = os.stat(mount).st_dev

    @staticmethod
    def make(image: str) -> None:
        with open(image, "wb") as file:
            file.truncate(IMAGE_MIB << 20)
        sh("mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=0,lazy_journal_init=0", image)

    def cut(self, to: str) -> None:
        """Copies the backing file as it is, without asking the file system to write anything."""
        sh("cp", "--sparse=always", self.image, to)

    def drop(self) -> None:
        if not poll(20, lambda: subprocess.run(["umount", self.mount], capture_output=True).returncode == 0):
            raise RuntimeError(f"{self.mount} stays busy")
        os.unlink(self.image)


class Burst:
    """One publisher on one channel, until the node dies. `synced` None names no durability, which must mean synced."""

    def __init__(self, address: str, token: str, channel: str, identity: int, synced: bool | None) -> None:
        self.channel, self.identity = channel, identity
        self.level = synced
        self.synced = synced is not False
        self.publisher = Publisher(address, token, window=64)
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def payload(self, number: int) -> bytes:
        return payload(self.identity, number)

    def _run(self) -> None:
        number = 0
        while not self.publisher.ended.is_set():
            number += 1
            if not self.publisher.publish(
                self.channel, self.payload(number), producer=self.identity, number=number, synced=self.level
            ):
                break

    def end(self) -> dict[int, int]:
        self.publisher.ended.wait(10)
        self.publisher.close()
        self.thread.join(30)
        return dict(self.publisher.acked)


def payload(identity: int, number: int) -> bytes:
    body = random.Random(identity << 32 | number).randbytes(16 + number * 37 % 1500)
    return struct.pack(">QQ", identity, number) + body


def small(size: str, body: Callable[[str], object]) -> None:
    mount = tempfile.mkdtemp(prefix="posthouse-small-")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", mount], check=True)
    try:
        body(mount)
    finally:
        subprocess.run(["umount", mount], check=False)
        os.rmdir(mount)


def free_mib(mount: str) -> float:
    facts = os.statvfs(mount)
    return facts.f_bavail * facts.f_frsize / (1 << 20)


def used(path: str) -> int:
    """Bytes of a file without the zeros that the log is filled with beforehand."""
    with open(path, "rb") as file:
        return max(len(file.read().rstrip(b"\0")), 1)


def state_folder() -> str:
    """In memory where there is room: agents sync their state at every commit."""
    memory = pathlib.Path("/dev/shm")
    return tempfile.mkdtemp(prefix="posthouse-agents-", dir=memory if memory.is_dir() else None)
