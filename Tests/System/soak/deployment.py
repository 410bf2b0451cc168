"""The two clusters, their tenants and their agents, set up in the current directory by the manual's commands.

One cluster has a node in each of three regions, and its peer has one node. The links have round trips of 80 to 200
ms, and lose 1 % of their packets. All connections use TLS, and both tenants have a policy."""

import json
import os
import pathlib
import secrets
import subprocess
import time
from collections.abc import Callable
from typing import Any

from harness.certificates import certificates
from harness.wan import host, shell
from history import History, record
from plan import CHANNEL_MEMBERS, KEEP_SECONDS, MEMBERS, NODES, PARTS, PAYROLL_CALLER, PEER_NODE, ROLES, SKILLS, Member
from processes import Processes, in_region

HERE = pathlib.Path(__file__).resolve().parent
# The lowest memory limit keeps the caches small. The history of calls is full before a trend is measured.
SETTINGS = ("loops=2", "memory.limit=128MiB", "queues.history=500")
# The peer's node shares a network, and so the loopback address, with a node of the other cluster.
PEER_SETTINGS = ("grpc=127.0.0.1:0", "http=127.0.0.1:0", "registry.listen=127.0.0.1:0")
# The first credentials expire within the first round, so even the shortest run depends on their renewal.
FIRST_LIFE_SECONDS = 270
# By default, V8 lets garbage accumulate for longer than a soak lasts, which looks like a leak.
NODEJS = ("node", "--expose-gc", "--max-semi-space-size=1")
GATEWAY_ADDRESS = "127.0.0.1:9443"
WAIT_SECONDS = 300


def issuer_of(agent: str) -> tuple[str, str]:
    """Returns the node and the root for an agent's credential."""
    return (PEER_NODE, "--root=globex.root") if agent == "buyer" else (NODES[0], "--root=acme.root")


class Deployment:
    def __init__(self, installed: pathlib.Path, output: pathlib.Path, node_env: list[str]) -> None:
        self.processes = Processes(output)
        self.history = History()
        self._installed = installed
        self._output = output
        self._node_env = dict(assignment.split("=", 1) for assignment in node_env)

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """Polls with an up-to-date history, and raises if a process exits meanwhile."""
        deadline = time.monotonic() + WAIT_SECONDS
        while time.monotonic() < deadline:
            self.processes.require_running()
            self.history.read(self._output)
            if condition():
                return
            time.sleep(0.5)
        raise RuntimeError(f"waited {WAIT_SECONDS} s for {what}")

    def command(self, node: str, *words: str, check: bool = True) -> str:
        line = in_region(node[:2], self._installed / "server/bin/posthouse", *words, "--data", os.path.abspath(node))
        began = time.monotonic()
        done = subprocess.run(line, capture_output=True, text=True, timeout=2 * WAIT_SECONDS)
        record("command", node=node, words=words[:2], began=began, status=done.returncode, errors=done.stderr)
        if check and done.returncode:
            raise RuntimeError(f"`{' '.join(words[:2])}` at {node}: exit {done.returncode}: {done.stderr}{done.stdout}")
        return done.stdout.strip()

    def ask(self, node: str, *words: str, check: bool = True) -> Any:
        return json.loads(self.command(node, *words, "-o", "json", check=check))

    def start_node(self, node: str) -> None:
        starts = len(self.history.read(self._output).find("exit", name=node)) + 1
        program = self._installed / "server/bin/posthoused"
        self.processes.start(node, node[:2], program, "--data", os.path.abspath(node), **self._node_env)
        self.wait_for(f"the start of {node}", lambda: self.processes.log(node).count("READY") >= starts)

    def wait_for_cluster(self, node: str) -> None:
        self.command(node, "check", f"--wait={WAIT_SECONDS}s")

    def _add_node(self, node: str, *words: str) -> None:
        address = host(node[:2], node[2:])
        shell("ip", "-n", node[:2], "address", "add", f"{address}/32", "dev", "lo")
        place = ["--host", address, "--listen", address, "--node-name", node, "--region", node[:2], "--zone", node]
        self.command(node, "cluster", *words, *place, "--no-start", *(f"--set={setting}" for setting in SETTINGS))
        self.start_node(node)

    def create_clusters(self) -> None:
        first, *others = NODES
        self._add_node(first, "create", "--name=home", "--profile=wan", "--certificate-life=20m")
        for node in others:
            self._add_node(node, "join", self.command(first, "cluster", "token", "-o", "name"))
        self._add_node(PEER_NODE, "create", "--name=partner", *(f"--set={setting}" for setting in PEER_SETTINGS))
        self.wait_for_cluster(first)
        home = self.command(first, "federation", "card", "home")
        partner = self.command(PEER_NODE, "federation", "card", "partner")
        self.command(first, "federation", "add", partner)
        self.command(PEER_NODE, "federation", "add", home)

    def create_tenants(self) -> None:
        roots = {}
        for node, tenant in ((NODES[0], "acme"), (PEER_NODE, "globex")):
            self.command(node, "tenant", "create", tenant, f"--root={tenant}.root")
            roots[tenant] = self.command(node, "root", "show", f"{tenant}.root", "-o", "name")
        lines = ["[partners]", f'"globex@partner" = ["{roots["globex"]}"]']
        for skill in SKILLS:
            callers = [PAYROLL_CALLER] if skill == "payroll" else ["*", "globex@partner/buyer"]
            lines += [f"[skills.{skill}]", f"callers = {json.dumps(callers)}"]
        pathlib.Path("acme.toml").write_text("\n".join(lines))
        self.command(NODES[0], "policy", "apply", "acme.toml", "--root=acme.root", "--yes")
        self.command(PEER_NODE, "policy", "trust", "acme@home", roots["acme"], "--root=globex.root")

    def renew(self, name: str) -> None:
        node, root = issuer_of(name)
        self.command(node, "credential", "renew", f"{name}.cred", root, "--expires=15m", f"--out={name}.cred")
        record("renewed", name=name, fingerprint=self.ask(node, "credential", "show", f"{name}.cred")["fingerprint"])

    def start_agent(self, name: str, member: Member) -> None:
        node, root = issuer_of(name)
        options = [f"--serve={skill}" for skill in ROLES[name.partition("-")[0]].skills] if member.serves else []
        options += [root, f"--expires={FIRST_LIFE_SECONDS}s", f"--out={name}.cred"]
        self.command(node, "credential", "create", name, *options)
        record("issued", name=name, expires=time.monotonic() + FIRST_LIFE_SECONDS)
        package = self._installed / member.package
        variables = {"POSTHOUSE_CREDENTIAL_FILE": os.path.abspath(f"{name}.cred")}
        if name in CHANNEL_MEMBERS:
            variables["POSTHOUSE_DATA_DIR"] = os.path.abspath(f"{name}.state")
        if name == "gateway":
            self._start_gateway(member.region, package, variables)
        elif member.package == "node":
            worker = [HERE / "worker.mjs", json.dumps({"skills": SKILLS, "parts": PARTS, "keep": KEEP_SECONDS})]
            self.processes.start(name, member.region, *NODEJS, *worker, NODE_PATH=str(package), **variables)
        else:
            variables["POSTHOUSE_CACHE_DIR"] = str(self._installed / "cache")
            self.processes.start(name, member.region, package / "bin/python", HERE / "agent.py", **variables)

    def _start_gateway(self, region: str, package: pathlib.Path, variables: dict[str, str]) -> None:
        ca, certificate, key = certificates(os.getcwd())
        token = secrets.token_hex(32)
        pathlib.Path("tokens").write_text(f"alice {token}\n")
        options = ["--skill=*", "--tokens-file=tokens", "--drain-delay=0"]
        options += ["--listen", GATEWAY_ADDRESS, "--cert", certificate, "--key", key]
        self.processes.start("gateway", region, package / "bin/posthouse-gateway", *options, **variables)
        client = [package / "bin/python", HERE / "web_client.py", f"https://{GATEWAY_ADDRESS}", ca]
        self.processes.start("web-client", region, *client, SOAK_NAME="gateway", SOAK_TOKEN=token)

    def start_agents(self) -> None:
        for name, member in MEMBERS.items():
            self.start_agent(name, member)
        self.wait_for("the agents", lambda: all(self.history.find("ready", by=name) for name in MEMBERS))
