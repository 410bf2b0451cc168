"""Containers without an engine: namespaces, a read-only root with this machine's /usr and the built programs, a bridge
and a name server. For a test in a network namespace of its own; needs root."""

import collections
import contextlib
import dataclasses
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
from collections.abc import Callable

from harness.network import Net, ip
from harness.node import ROOT, poll

GATEWAY = "10.88.0.1"
PATH = "/programs:/usr/sbin:/usr/bin"
CONTAINERFILE = (ROOT / "ops/package/Containerfile").read_text()
ENTRYPOINT: list[str] = json.loads(re.findall(r"^ENTRYPOINT (.*)", CONTAINERFILE, re.M)[0])


class Bridge:
    """A network in which no address is used twice. `resolve` returns the addresses of a name."""

    def __init__(self, resolve: Callable[[str], list[str]]) -> None:
        self.resolve = resolve
        self.answers: collections.Counter[str] = collections.Counter()  # those with addresses, by asker
        self.numbers = itertools.count(2)
        ip("link", "set", "lo", "up")
        # Without an address of its own, a bridge takes that of a port, and changes it when the port goes.
        ip("link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        ip("address", "add", f"{GATEWAY}/16", "dev", "pods")
        self.names = socket.socket(type=socket.SOCK_DGRAM)
        self.names.bind((GATEWAY, 53))
        threading.Thread(target=self._serve_names, daemon=True).start()

    def attach(self) -> tuple[Net, str]:
        """A new namespace and its address. It lasts until `end`, or as long as the calling thread."""
        number, net = next(self.numbers), Net()
        address, peer = f"10.88.{number >> 8}.{number & 255}", f"peer name eth0 netns {net.holder.pid}"
        ip(*f"link add leg{number} master pods up type veth {peer}".split())
        net.run("ip", "-batch", "-", text=f"address add {address}/16 dev eth0\nlink set eth0 up\n")
        return net, address

    def _serve_names(self) -> None:
        """Answers with A records (RFC 1035 section 4.1)."""
        while True:
            query, asker = self.names.recvfrom(512)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode())
                at += 1 + length
            found = self.resolve(".".join(labels))
            listed = found if query[at + 1 : at + 3] == b"\0\1" else []
            self.answers[asker[0]] += bool(listed)
            head = query[:2] + struct.pack(">5H", 0x8580 if found else 0x8583, 1, len(listed), 0, 0)
            records = [struct.pack(">3HIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(one) for one in listed]
            with contextlib.suppress(OSError):
                self.names.sendto(head + query[12 : at + 5] + b"".join(records), asker)


class Image:
    """The programs, and the folders of the libraries that they load."""

    def __init__(self, home: pathlib.Path, *programs: pathlib.Path | str) -> None:
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="image-", dir=home))
        self.folder.chmod(0o755)
        self.entrypoint: list[str] = []
        self.environment: dict[str, str] = {}
        for program in programs:
            shutil.copy(program, self.folder)
        loaded = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False).stdout
        self.shared = {"/usr", "/dev"} | set(re.findall(r"=> (/(?!lib|usr)\S+)/", loaded))


@dataclasses.dataclass
class Spec:
    image: Image
    command: list[str]
    environment: dict[str, str]
    hostname: str
    user: int
    groups: list[int]  # the first is the primary one
    mounts: list[tuple[pathlib.Path, str, bool]]  # source, target, whether it is read-only
    files: dict[str, str]
    net: Net | None  # None: the test's own


class Container:
    """Runs the command as process 1, without capabilities. It ends with the thread that has started it."""

    def __init__(self, spec: Spec, home: pathlib.Path, log: pathlib.Path) -> None:
        groups = ",".join(map(str, spec.groups))
        self.confined = [
            *f"setpriv --reuid={spec.user} --regid={spec.groups[0]} --groups={groups}".split(),
            *"--no-new-privs --bounding-set=-all --pdeathsig=KILL env -i".split(),
            *(f"{name}={value}" for name, value in ({"PATH": PATH, "HOME": "/"} | spec.environment).items()),
        ]
        root = pathlib.Path(tempfile.mkdtemp(prefix="root-", dir=home))
        script = "\n".join(shlex.join(map(str, step)) for step in self._steps(spec, root))
        command = [*"setpriv --pdeathsig=KILL unshare --mount --uts --pid --kill-child sh -ec".split(), script]
        with log.open("ab") as output:
            self.process = subprocess.Popen(
                spec.net.inside(*command) if spec.net else command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        self.pid = 0
        poll(60, lambda: self.process.poll() is not None or self._find(root), 0.05)

    def _find(self, root: pathlib.Path) -> bool:
        """Whether process 1 has entered its root."""
        child = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, check=False).stdout
        with contextlib.suppress(OSError, ValueError):
            self.pid = int(child)
            return root.samefile(f"/proc/{self.pid}/root")
        return False

    def _steps(self, spec: Spec, root: pathlib.Path) -> list[list[object]]:
        root.chmod(0o755)
        (root / "proc").mkdir()
        for name in ("bin", "sbin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        for path, text in spec.files.items():
            (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
            (root / path[1:]).write_text(text)
        steps: list[list[object]] = [["hostname", spec.hostname], ["mount", "-o", "bind,ro", root, root]]
        shared = [(pathlib.Path(path), path, True) for path in sorted(spec.image.shared)]
        for source, target, is_read_only in [*shared, (spec.image.folder, "/programs", True), *spec.mounts]:
            (root / target[1:]).mkdir(parents=True, exist_ok=True)
            steps.append(["mount", "-o", "bind,ro" if is_read_only else "bind", source, root / target[1:]])
        steps.append(["mount", "-t", "proc", "proc", root / "proc"])
        return [*steps, ["exec", "chroot", root, *self.confined, *spec.command]]

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        enter = f"nsenter --target={self.pid} --mount --uts --net --pid --root --wd".split()
        return subprocess.run(
            [*enter, *self.confined, *command], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )

    def signal(self, number: int) -> None:
        if self.pid and self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)
