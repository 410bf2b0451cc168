"""One node or three that keep their addresses through restarts and can have a memory limit, and their tenants."""

import argparse
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from harness.certificates import certificates
from harness.credentials import Root
from harness.fleet import Fleet, free_port
from harness.node import ROOT, Node, Report, poll
from harness.usage import Usage

if TYPE_CHECKING:
    from posthouse import Agent


def _limited(mib: int) -> list[str]:
    """Returns a command prefix that shows a control group's limit in a private mount. Nothing enforces the limit."""
    script = f'mount -t tmpfs limits /sys/fs/cgroup; echo {mib << 20} >/sys/fs/cgroup/memory.max; exec "$@"'
    return ["unshare", "--mount", "sh", "-ec", script, "sh"]


@functools.cache
def _may_mount() -> bool:
    return subprocess.run([*_limited(1), "true"], capture_output=True).returncode == 0


class RelayNode(Node):
    """A change of `programs` or `limit_mib` takes effect at the next start. A limit of 0 is none."""

    def __init__(self, programs: str, flags: Sequence[str], limit_mib: int, **options: Any) -> None:
        super().__init__(programs, together=True, **options)
        self.limit_mib = limit_mib
        self._addresses = {flag: f"127.0.0.1:{free_port()}" for flag in ("--grpc", "--http")}
        self.url = f"http://{self._addresses['--http']}"
        self.extra += flags
        if "--cert" in flags:
            address = f"127.0.0.1:{free_port()}"
            self.extra += ["--http-tls", address, "--grpc-tls", f"127.0.0.1:{free_port()}"]
            self.url = f"https://{address}"

    def command(self) -> list[str]:
        words = super().command()
        for flag, address in self._addresses.items():
            words[words.index(flag) + 1] = address
        if not self.limit_mib:
            return words
        if _may_mount():
            return _limited(self.limit_mib) + words
        return [*words, "--set", f"memory.limit={self.limit_mib}MiB"]

    def usage(self) -> Usage:
        return Usage.of([self.pid])

    def disk_mib(self) -> int:
        # du fails if a file vanishes meanwhile, but still prints the total.
        return int(subprocess.run(["du", "-sm", self.data], capture_output=True).stdout.split()[0])


@dataclasses.dataclass(frozen=True)
class Tenant:
    """The credential serves all skills, under any name that begins with `agent-`."""

    name: str
    urls: list[str]
    credential: str
    programs: pathlib.Path

    def agent(self, name: str, node: int = 0) -> "Agent":
        """Makes an agent that prefers one node. A process uses the SDK of the first tenant that it asks."""
        if "posthouse" not in sys.modules:
            package = self.programs / "python"
            sys.path.insert(0, str(package if package.is_dir() else ROOT / "python"))
            os.environ["POSTHOUSE_AGENT_LIBRARY"] = str(self.programs / "libposthouse_agent.so")
        from posthouse import Agent

        first = node % len(self.urls)
        urls = ",".join(self.urls[first:] + self.urls[:first])
        return Agent(f"agent-{name}", urls, credential=self.credential, nearest=False)


class Relay:
    """The nodes stop with the given stack. They begin with the programs in `old`, if that is set."""

    def __init__(
        self,
        stack: contextlib.ExitStack,
        programs: str,
        count: int = 1,
        *,
        settings: Sequence[str] = (),
        limit_mib: int = 0,
        tls: bool = False,
        old: str = "",
        keep: bool = False,
    ) -> None:
        self.programs = pathlib.Path(programs).resolve()
        self.nodes: dict[str, RelayNode] = {}
        self._folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="ph-relay-"))
        self._trust: list[str] = []
        self._fleet: Fleet | None = None
        flags = [word for setting in settings for word in ("--set", setting)]
        if tls:
            authority, certificate, key = certificates(self._folder)
            flags += ["--cert", certificate, "--key", key]
            self._trust = ["--ca", authority]

        def make(folder: str, **options: Any) -> RelayNode:
            node = RelayNode(folder, flags, limit_mib, **options)
            self.nodes[f"n{len(self.nodes) + 1}"] = node
            return node

        if count == 1:
            stack.enter_context(make(old or programs, keep=keep))
            return
        self._fleet = stack.enter_context(Fleet(argparse.Namespace(bin=old or programs, keep=keep), Report("relay")))
        for number in range(count):
            self._fleet.add(f"n{number + 1}", make=make)
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        fleet = self._fleet
        if fleet and not poll(300, lambda: not fleet.troubles(), 1):
            raise TimeoutError(f"the cluster cannot lose a node: {fleet.troubles()}")

    def running(self) -> list[RelayNode]:
        return [node for node in self.nodes.values() if node.running()]

    def usage(self) -> Usage:
        return Usage.of([node.pid for node in self.running()])

    def ask(self, *words: str) -> Any:
        """Runs a `posthouse` command at the first running node."""
        return json.loads(self.running()[0].posthouse(*words, "-o", "json", seconds=1800).stdout or "null")

    def owner(self, queue: str) -> RelayNode:
        if not self._fleet:
            return self.nodes["n1"]
        return self.nodes[self.ask("ring", "owner", queue.replace("/", "//"))["owner"]]

    def create_tenant(self, name: str) -> Tenant:
        node = self.running()[0]
        node.create_tenant(name)
        root = Root(str(node.programs), self._folder, node.admin, node.url, name)
        credential = root.create("agent-*", "--serve", "*", *self._trust)
        return Tenant(name, [one.url for one in self.nodes.values()], credential, self.programs)
