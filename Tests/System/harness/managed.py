"""A cluster that `posthouse cluster create` and `join` have made, on loopback. Its nodes are the test's processes."""

import json
import os
import pathlib
import random
import shutil
import socket
import subprocess
import tempfile
import urllib.request
from typing import Any

from harness.node import Node, poll

TAKEN: set[int] = set()


def lasting_port() -> int:
    """Returns a free port below the kernel's own range, so that no connection takes it while its node is down."""
    while True:
        port = random.SystemRandom().randrange(20_000, 32_000)
        with socket.socket() as trial:
            try:
                trial.bind(("127.0.0.1", port))
            except OSError:
                continue
        if port not in TAKEN:
            TAKEN.add(port)
            return port


class ManagedNode(Node):
    """A node that starts from its data directory alone."""

    def __init__(self, programs: str, name: str, settings: dict[str, str], keep: bool = False) -> None:
        super().__init__(programs, keep=keep)
        self.name = name
        self.settings = {"grpc": "127.0.0.1:0", "http": "127.0.0.1:0", "registry.listen": "127.0.0.1:0", **settings}
        self.cluster_port = lasting_port()
        self.edge_port = lasting_port()
        self.url = f"https://127.0.0.1:{self.edge_port}"
        self.ca = f"{self.data}/certificates/ca.pem"
        self.admin = f"{self.data}/admin.sock"
        self.scrape_token = ""

    def options(self) -> list[str]:
        """Returns this node's options for `cluster create` and `cluster join`."""
        words = ["--data", self.data, "--host", "127.0.0.1", "--node-name", self.name]
        words += ["--cluster-port", str(self.cluster_port), "--edge-port", str(self.edge_port)]
        return words + [f"--set={key}={value}" for key, value in self.settings.items()]

    def command(self) -> list[str]:
        return [str(self.programs / "posthoused"), "--data", self.data, *self.extra]

    def json(self, *words: str) -> Any:  # noqa: ANN401 (JSON of any shape)
        """Returns a command's JSON whatever its exit status, or None if it prints none."""
        return json.loads(self.posthouse(*words, "-o", "json", check=False).stdout or "null")

    def metrics(self) -> str:
        self.scrape_token = self.scrape_token or self.json("admin", "token", "--read-only")["token"]
        headers = {"Authorization": f"Bearer {self.scrape_token}"}
        request = urllib.request.Request(f"http://{self.http}/metrics", headers=headers)
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.read().decode()

    def wipe(self) -> None:
        """Kills the node, and loses its disk."""
        self.kill9()
        self.scrape_token = ""
        # The node's etcd may still write for a moment.
        poll(30, lambda: shutil.rmtree(self.data, ignore_errors=True) or not os.path.exists(self.data))


class ManagedCluster:
    """The nodes n1 to nCOUNT of the cluster prod. Use it as a context manager."""

    def __init__(
        self,
        programs: str,
        count: int = 3,
        life: str = "30d",
        settings: dict[str, str] | None = None,
        keep: bool = False,
    ) -> None:
        self.programs = str(pathlib.Path(programs).resolve())
        self.count = count
        self.life = life
        self.settings = {"loops": "2", **(settings or {})}
        self.keep = keep
        self.home = tempfile.mkdtemp(prefix="posthouse-test-")
        self.root = f"{self.home}/acme.root"
        self.nodes: dict[str, ManagedNode] = {}
        self.made: list[ManagedNode] = []

    def __enter__(self) -> "ManagedCluster":
        try:
            first = self.nodes["n1"] = self.node("n1")
            self.run(
                "cluster", "create", "--name=prod", "--certificate-life", self.life, "--no-start", *first.options()
            )
            first.start(120)
            for number in range(2, self.count + 1):
                self.add(f"n{number}")
            self.settle()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __getitem__(self, name: str) -> ManagedNode:
        return self.nodes[name]

    def close(self) -> None:
        for node in self.made:
            node.close()
        if not self.keep:
            shutil.rmtree(self.home, ignore_errors=True)

    def node(self, name: str) -> ManagedNode:
        """Returns the ports and the folder for a node that has not joined."""
        self.made.append(ManagedNode(self.programs, name, self.settings, self.keep))
        return self.made[-1]

    def running(self) -> list[ManagedNode]:
        return [node for node in self.nodes.values() if node.running()]

    def run(self, *words: str, check: bool = True, stdin: str = "") -> subprocess.CompletedProcess:
        """Runs posthouse in `home`, without naming a node."""
        command = [f"{self.programs}/posthouse", *words]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, cwd=self.home, timeout=300)
        if check and done.returncode != 0:
            raise RuntimeError(f"posthouse {' '.join(words[:2])}: exit {done.returncode}: {done.stderr[-800:]}")
        return done

    def token(self, *words: str, at: str = "n1") -> str:
        return self[at].posthouse("cluster", "token", *words, "-o", "name").stdout.strip()

    def join(self, node: ManagedNode, token: str) -> ManagedNode:
        self.run("cluster", "join", token, "--no-start", "--timeout=120s", *node.options())
        self.nodes[node.name] = node
        node.start(120)
        return node

    def add(self, name: str, at: str = "n1") -> ManagedNode:
        return self.join(self.node(name), self.token(at=at))

    def rejoin(self, name: str, at: str = "n1") -> ManagedNode:
        """Brings back a node whose directory is empty or restored."""
        return self.join(self[name], self.token("--replace", name, at=at))

    def is_settled(self) -> bool:
        rings = [node.json("ring", "show", "--here") for node in self.running()]
        if not all(rings) or len({ring["revision"] for ring in rings}) != 1 or rings[0]["moving"]:
            return False
        if len(rings) == 1:
            return True
        if not all(n["copies_whole"] == n["copies_wanted"] > 0 for n in rings[0]["nodes"] if n["slots"]):
            return False
        rows = self.running()[0].json("check") or []
        return len(rings) < 3 or any(row["check"] == "metadata" and row["result"] == "ok" for row in rows)

    def settle(self, seconds: float = 240) -> None:
        """Waits until the nodes agree on the ring, all replicas are in sync, and the metadata is sound."""
        if not poll(seconds, self.is_settled, 1):
            raise RuntimeError(
                "the cluster is not at rest: " + self.running()[0].posthouse("check", check=False).stdout
            )

    def restart_all(self) -> None:
        """Stops all running nodes, and then starts them."""
        nodes = self.running()
        for node in nodes:
            node.process.terminate()
        for node in nodes:
            node.process.wait(120)
            node.kill9()
        for node in nodes:
            node.begin()
        for node in nodes:
            node.finish_start(120)
        self.settle()

    def credential(self, agent: str, *words: str) -> str:
        """Returns the path of a new credential of the tenant acme."""
        node = self.running()[0]
        if not os.path.exists(self.root):
            node.posthouse("tenant", "create", "acme", "--root", self.root)
        path = f"{self.home}/{agent}.cred"
        node.posthouse("credential", "create", agent, "--root", self.root, "--out", path, *words)
        return path
