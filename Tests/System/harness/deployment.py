"""Three nodes with TLS, and workers and callers that run as in containers: by variables, each with an empty home."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import logging
import os
import pathlib
import secrets
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from harness.cluster import NODES, Cluster
from harness.history import Version
from harness.lazy_package import posthouse
from harness.node import ROOT, Report, _die_with_parent, poll

PEER = pathlib.Path(__file__).with_name("skill_peer.py")


class Peer:
    """A process of skill_peer.py, or of the command in the option `program`."""

    def __init__(self, folder: pathlib.Path, role: str, options: dict[str, Any], variables: dict[str, str]) -> None:
        (folder / "home").mkdir(parents=True)
        options = dict(options)
        program = options.pop("program", [sys.executable, PEER])
        self._journal = folder / "journal"
        self._journal.touch()
        self._log = folder / "log"
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [*program, role, self._journal, json.dumps(options)],
                env=variables | {"HOME": str(folder / "home")},
                stderr=log,
                preexec_fn=_die_with_parent,
            )

    def events(self, *kinds: str, since: float = 0) -> list[dict[str, Any]]:
        whole_lines = self._journal.read_text().split("\n")[:-1]
        return [line for line in map(json.loads, whole_lines) if line["event"] in kinds and line["time"] >= since]

    def log(self) -> str:
        return self._log.read_text()

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def __repr__(self) -> str:
        return f"{self._log.parent.name}, status {self.process.poll()}: {self.log()[-600:]}"


class Deployment:
    """A cluster that serves, with the tenant acme."""

    def __init__(self, cluster: Cluster, version: Version) -> None:
        self.cluster = cluster
        self.folder = cluster.home
        self.peers: list[Peer] = []
        self.authority = cluster["n1"].authority
        self.version = version
        # Further variables of all peers.
        self.variables: dict[str, str] = {}
        self._secret = secrets.token_hex(32)
        self.key = self.create_tenant("acme")
        self.urls = [node.url for node in cluster.nodes.values()]

    def create_tenant(self, name: str) -> str:
        return self.cluster.json("n1", "tenant", "create", name)["api_key"]

    def agent(self, name: str, key: str = "", url: str = "", **settings: Any) -> posthouse.Agent:
        """An agent of the present version in this process."""
        directory = self.folder / "agents" / name
        url = url or ",".join(self.urls)
        return posthouse.Agent(name, url, key or self.key, data_dir=directory, authority=self.authority, **settings)

    def start(self, role: str, version: Version | None = None, url: str = "", **options: Any) -> Peer:
        """Each process prefers another node than the one before, unless `url` names its node."""
        version = version or self.version
        first = len(self.peers) % len(self.urls)
        variables = version.variables | {
            "POSTHOUSE_URL": url or ",".join(self.urls[first:] + self.urls[:first]),
            "POSTHOUSE_API_KEY": self.key,
            "POSTHOUSE_AUTHORITY": self.authority,
            "POSTHOUSE_SKILL_SECRET": self._secret,
            **self.variables,
        }
        self.peers.append(Peer(self.folder / f"{role}{len(self.peers)}", role, options, variables))
        return self.peers[-1]

    async def serve(self, version: Version | None = None, **options: Any) -> Peer:
        """Starts a worker, and waits until it serves."""
        worker = self.start("worker", version, **options)
        if not await until(lambda: worker.events("serving") or worker.has_ended()) or worker.has_ended():
            raise RuntimeError(f"a worker does not start: {worker}")
        return worker

    def events(self, *kinds: str) -> list[dict[str, Any]]:
        """Those of all processes, by time."""
        return sorted((line for peer in self.peers for line in peer.events(*kinds)), key=lambda line: line["time"])

    def ask(self, *words: str) -> Any:
        """Repeats a `posthouse` command at each node in turn, until it succeeds."""

        def answers() -> Iterator[Any]:
            runs = (self.cluster.run(node, *words, "-o", "json") for node in NODES)
            return (json.loads(done.stdout) for done in runs if done.returncode == 0)

        return poll(60, lambda: next(filter(None, answers()), None), 0.3)

    def owner(self, skill: str) -> str:
        return self.ask("ring", "owner", f"acme//{skill}")["owner"]


async def until(condition: Callable[[], object], seconds: float = 120) -> bool:
    """`poll`, while the event loop runs."""
    return bool(await asyncio.to_thread(poll, seconds, condition, 0.2))


@contextlib.contextmanager
def deployed(
    a: argparse.Namespace, nodes: Version | None = None, regions: Sequence[str] = (), own_ca: bool = False
) -> Iterator[Deployment]:
    """`nodes` is an earlier version that the nodes start with; by default they have that of --bin."""
    version = Version(pathlib.Path(a.bin).resolve(), ROOT / "python")
    os.environ["POSTHOUSE_AGENT_LIBRARY"] = version.library
    own_ca = own_ca or nodes is not None
    programs = (nodes or version).programs
    with Cluster(a, Report("cluster"), regions=regions, own_ca=own_ca, tls=own_ca, programs=programs) as cluster:
        logging.basicConfig(filename=cluster.home / "log", force=True)
        deployment = Deployment(cluster, version)
        try:
            yield deployment
        finally:
            for peer in deployment.peers:
                peer.process.kill()
                peer.process.wait()
