"""The nodes of one cluster, each with settings of its own, and their members of etcd."""

import argparse
import contextlib
import json
import os
import pathlib
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import uuid
from collections.abc import Callable
from typing import Any

from harness.cluster import settled
from harness.node import ROOT, Node, Publisher, Report, poll, read_channel

THREE = ("n1", "n2", "n3")


def free_port() -> int:
    """A port below the kernel's range for connections, so that it is still free at a restart."""
    while True:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port := random.randrange(10_000, 20_000)))
            return port


class Fleet:
    """Use as a context manager. Data directories are longer than the path of a Unix socket may be."""

    def __init__(self, a: argparse.Namespace, report: Report, *settings: str) -> None:
        self.a, self.report, self.settings = a, report, settings
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="ph-etcd-" + "x" * 100))
        self.nodes: dict[str, Node] = {}
        self.addresses: dict[str, str] = {}
        self.changes = 0
        self.tool("tls", "init", "--dir", f"{self.home}/ca", "--name", "fleet")

    def __enter__(self) -> "Fleet":
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.values():
            node.close()
        if not self.a.keep:
            shutil.rmtree(self.home, ignore_errors=True)

    def tool(self, *words: str) -> None:
        subprocess.run([f"{self.a.bin}/posthouse", *words], check=True, capture_output=True, timeout=60)

    def add(self, name: str, host: str = "127.0.0.1", make: Callable[..., Node] = Node) -> Node:
        """Starts a new node; the first one founds the cluster."""
        certificates, address = f"{self.home}/{name}-certs", f"{host}:{free_port()}"
        self.tool("tls", "issue", "--dir", f"{self.home}/ca", "--node", name, "--out", certificates)
        extra = ["--node-name", name, "--cluster", address, "--cert-dir", certificates, "--registry", "127.0.0.1:0"]
        extra += ["--seeds", ",".join(self.addresses.values())] if self.addresses else []
        extra += ["--set", "cluster.profile=local"]
        self.addresses[name] = address
        self.nodes[name] = make(self.a.bin, data=f"{self.home}/{name}", keep=self.a.keep, extra=extra)
        self.configure(name, *self.settings)
        return self.nodes[name].start()

    def configure(self, name: str, *settings: str) -> None:
        """Replaces the node's settings, given as KEY=VALUE, from its next start on."""
        pairs = (setting.split("=", 1) for setting in settings)
        self.nodes[name].environment = {"POSTHOUSE_" + key.upper().replace(".", "_"): value for key, value in pairs}

    def restart(self, name: str, *settings: str) -> None:
        self.nodes[name].terminate(30)
        self.configure(name, *settings)
        self.nodes[name].start()

    def running(self) -> list[str]:
        return [name for name, node in self.nodes.items() if node.running()]

    def run(self, name: str, *words: str) -> subprocess.CompletedProcess[str]:
        return self.nodes[name].posthouse(*words, check=False)

    def json(self, name: str, *words: str) -> Any:  # noqa: ANN401 (JSON of any shape)
        return json.loads(self.run(name, *words, "-o", "json").stdout or "null")

    def succeeds(self, name: str, *words: str) -> bool:
        """Repeats a command until it succeeds."""
        return bool(poll(60, lambda: self.run(name, *words).returncode == 0, 0.3))

    def metadata(self, name: str) -> dict[str, Any]:
        return self.json(name, "metadata", "show")

    def finding(self, name: str) -> dict[str, str]:
        """The line of `posthouse check` about the metadata."""
        return next(row for row in self.json(name, "check") if row["check"] == "metadata")

    def troubles(self) -> list[str]:
        """The findings of `posthouse check` that keep the cluster from outliving the loss of a node."""
        wanted = ("members", "slots", "copies", "metadata", "data", "links")
        silent = [{"check": "data", "result": "bad", "found": "no answer"}]
        return [
            f"{name}: {row['found']}"
            for name, rows in ((name, self.json(name, "check")) for name in self.nodes)
            for row in (rows if isinstance(rows, list) else silent)
            if row["check"] in wanted and row["result"] != "ok"
        ]

    def name_of(self, owner: str, prefix: str) -> str:
        """Draws a channel or tenant that belongs to a node, and is not on its way to another one."""

        def stays(name: str) -> bool:
            slot = self.json(owner, "ring", "owner", name)
            return slot["owner"] == owner and not slot["moving_to"]

        names = (prefix + uuid.uuid4().hex[:8] for _ in range(200))
        return next(filter(stays, names))

    def expect(self, claim: str, condition: Callable[[], object], seconds: float = 60) -> None:
        """Polls for a condition; later steps depend on it, so a failure ends the test."""
        holds = poll(seconds, condition, 0.2)
        found = "" if holds else (self.troubles(), [self.metadata(n) for n in self.running()])
        if not self.report.check(claim, holds, found):
            raise SystemExit(self.report.finish())

    def votes(self, *names: str) -> bool:
        """True when exactly these nodes have healthy voting members, and each of them says so."""
        return all(
            not (shown := self.metadata(name))["trouble"]
            and shown["coordinator"]
            and [member["node"] for member in shown["members"]] == sorted(names)
            and all(member["state"] in ("leader", "follower") for member in shown["members"])
            for name in names
        )

    def form(self) -> None:
        """Starts n1 to n3, and waits for their etcd and for the moves of slots."""
        for name in ("n1", "n2", "n3"):
            self.add(name)
        self.expect("the third node's join gives etcd three voters", lambda: self.votes("n1", "n2", "n3"))
        self.expect("the joins have moved all slots", lambda: settled(self, THREE), 120)

    def leader(self) -> str:
        def leads(name: str) -> bool:
            return {"node": name, "state": "leader"} in self.metadata(name)["members"]

        return poll(30, lambda: next(filter(leads, self.running()), ""))

    def member(self, name: str) -> int:
        """The process id of the node's member of etcd; 0: it has none."""
        words = ["pgrep", "-f", "-P", str(self.nodes[name].pid), "data-dir"]
        found = subprocess.run(words, capture_output=True, text=True)
        return int(found.stdout or 0)

    def stage(self, name: str) -> subprocess.CompletedProcess[str]:
        """Stages a change that moves no slot: one write to the metadata."""
        self.changes += 1
        return self.run(name, "ring", "stage", name, "--zone", f"changed{self.changes}")

    def ring_changes(self, *names: str) -> bool:
        """Stages at the first node and applies at the last. True once all of them go by the new map."""
        if self.stage(names[0]).returncode != 0 or not (plan := self.json(names[-1], "ring", "plan")):
            return False
        if self.run(names[-1], "ring", "apply", "--version", str(plan["version"])).returncode != 0:
            return False
        return all(
            poll(20, lambda n=name: self.json(n, "ring", "show", "--here")["version"] > plan["version"])
            for name in names
        )


def skills(node: Node, *words: str) -> str:
    command = [sys.executable, str(ROOT / "examples/compatibility/skills.py"), "--registry", node.registry, *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout


class Traffic(threading.Thread):
    """Gets a token, publishes, reads and looks up a skill at one node after another. Stops at the first error."""

    def __init__(self, f: Fleet, key: str) -> None:
        super().__init__(daemon=True)
        self.f, self.key = f, key
        self.rounds = 0
        self.error = ""
        self.over = threading.Event()

    def __enter__(self) -> "Traffic":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        self.join(90)
        self.f.report.check("agents saw no error meanwhile", self.rounds and not self.error, self.error or self.rounds)

    def run(self) -> None:
        nodes = [self.f.nodes[name] for name in self.f.running()]
        try:
            while not self.over.wait(0.3 if self.rounds else 0):
                self.round(nodes[self.rounds % len(nodes)], nodes[(self.rounds + 1) % len(nodes)])
                self.rounds += 1
        except Exception as error:
            self.error = repr(error)

    def round(self, node: Node, other: Node) -> None:
        token, channel, payload = node.token(self.key), f"acme/rooms/r{self.rounds % 50}", os.urandom(16)
        publisher = Publisher(node.grpc, token)
        publisher.publish(channel, payload, synced=True)
        publisher.finish()
        assert publisher.acked, publisher.refused or publisher.error
        assert list(read_channel(other.grpc, token, channel))[-1].payload == payload
        if self.rounds % 10 == 0:
            skills(node, "register", "agent", "translate")
            assert "agent" in skills(node, "discover", "translate")


def line(f: Fleet, name: str, check: str) -> str:
    """Result, text and remedy of one line; empty when check has none."""
    rows = f.json(name, "check")
    found = [row for row in rows if row["check"] == check] if isinstance(rows, list) else []
    return "".join(f"{row['result']}: {row['found']} -> {row['do']}" for row in found)
