"""One node or a `Cluster` for tests of load, and tenants whose agents run in the test's process."""

import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import sys
import tempfile
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from harness.certificates import certificates
from harness.cluster import MEASURED, Cluster
from harness.cluster_node import ClusterNode, parse_settings
from harness.credentials import Root
from harness.node import ROOT, Report, poll
from harness.usage import Usage

if TYPE_CHECKING:
    from posthouse import Agent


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
        self._folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="ph-relay-"))
        self._has_tls = tls
        self._cluster: Cluster | None = None
        if count == 1:
            node = ClusterNode(old or programs, "n1", keep=keep)
            node.settings |= parse_settings(["registry.listen=off", *settings])
            node.limit_mib = limit_mib
            if tls:
                node.serve_tls(*certificates(self._folder))
            self.nodes = {"n1": stack.enter_context(node)}
            return
        a = argparse.Namespace(bin=old or programs, keep=keep)
        cluster = stack.enter_context(
            Cluster(a, Report("relay"), *MEASURED, *settings, nodes=0, tls=tls, own_ca=bool(old))
        )
        for number in range(1, count + 1):
            node = cluster.node(f"n{number}")
            node.limit_mib = limit_mib
            cluster.join(node)
        self._cluster, self.nodes = cluster, cluster.nodes
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        cluster = self._cluster
        if cluster and not poll(300, lambda: not cluster.troubles(), 1):
            raise TimeoutError(f"the cluster cannot lose a node: {cluster.troubles()}")

    def running(self) -> list[ClusterNode]:
        return [node for node in self.nodes.values() if node.running()]

    def usage(self) -> Usage:
        return Usage.of([node.pid for node in self.running()])

    def ask(self, *words: str) -> Any:
        """Runs a `posthouse` command at the first running node."""
        return json.loads(self.running()[0].posthouse(*words, "-o", "json", seconds=1800).stdout or "null")

    def owner(self, queue: str) -> ClusterNode:
        if not self._cluster:
            return self.nodes["n1"]
        return self.nodes[self.ask("ring", "owner", queue.replace("/", "//"))["owner"]]

    def create_tenant(self, name: str) -> Tenant:
        node = self.running()[0]
        node.create_tenant(name)
        urls = {one: one.url if self._has_tls else f"http://{one.http}" for one in self.nodes.values()}
        trust = ["--ca", node.authority] if self._has_tls else []
        root = Root(str(node.programs), self._folder, node.admin, urls[node], name)
        return Tenant(name, list(urls.values()), root.create("agent-*", "--serve", "*", *trust), self.programs)
