"""Two peer clusters over TLS, `host` and `away`, with tenants and a worker."""

import base64
import contextlib
import json
import pathlib
import subprocess
import sys
import tempfile
import time

from harness.certificates import certificates
from harness.cluster import Cluster
from harness.cluster_node import ClusterNode
from harness.node import poll
from harness.package import raised

SKILL, IMPORTED = "acme/translate", "acme/translate@host"
WORKER = """
import json, sys, posthouse
settings, skill, options = json.loads(input())
with posthouse.BlockingAgent(**settings) as agent:
    agent.skill(skill, **options)(lambda call: call.input.upper())
    agent.start()
    print("serving", flush=True)
    sys.stdin.read()
"""


def tls_node(programs, folder, keep=False):
    """Returns a single node with a CA of its own, whose files go into the folder."""
    node = ClusterNode(programs, "single", keep=keep)
    node.serve_tls(*certificates(folder))
    return node


class Peers(contextlib.ExitStack):
    def open(self, a, report, is_cluster, away_programs=None):
        self.a, self.check = a, report.check
        self.home = self.enter_context(tempfile.TemporaryDirectory())
        self.away = self.enter_context(tls_node(away_programs or a.bin, self.folder(), a.keep))
        nodes = self.form(report) if is_cluster else [self.enter_context(tls_node(a.bin, self.folder(), a.keep))]
        self.host = nodes[0]
        self.cards = {"host": card("host", nodes), "away": card("away", [self.away])}
        self.host.posthouse("federation", "add", self.cards["away"])
        self.away.posthouse("federation", "add", self.cards["host"])
        self.acme = self.host.create_tenant("acme")
        self.globex = self.away.create_tenant("globex")
        # A namesake of the skill's tenant has no rights of that tenant.
        self.away.create_tenant("acme")
        tenants = {"bob": "globex", "eve": "globex", "ida": "acme"}
        self.keys = {name: new_key(self.away, tenant, "--agent", name) for name, tenant in tenants.items()}
        self.worker = self.serve(self.host, self.acme, "translate", description="Translates letters")

    def form(self, report):
        """The node with the peers' accounts comes last, so polls and searches reach another one."""
        self.fleet = self.enter_context(Cluster(self.a, report))
        self.fleet.expect("the host can lose a node", lambda: not self.fleet.troubles(), 240)
        self.owner = self.fleet.nodes[self.fleet.json("n1", "ring", "owner", "@away")["owner"]]
        return sorted(self.fleet.nodes.values(), key=lambda node: node is self.owner)

    def folder(self):
        return tempfile.mkdtemp(dir=self.home)

    def settings(self, node, key, name):
        where = {"url": node.url, "authority": node.authority, "registry": "off"}
        return where | {"name": name, "api_key": key, "data_dir": self.folder()}

    def agent(self, node, key, name):
        from posthouse import BlockingAgent

        return BlockingAgent(**self.settings(node, key, name))

    def serve(self, node, key, skill, credential=None, **options):
        settings = self.settings(node, key, "worker")
        settings |= {"credential": credential} if credential else {"skill_secret": "5e" * 32}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        worker = self.enter_context(subprocess.Popen([sys.executable, "-c", WORKER], **pipes))
        self.callback(worker.kill)
        print(json.dumps([settings, skill, options]), file=worker.stdin, flush=True)
        assert worker.stdout.readline() == "serving\n", f"the worker of {skill} does not start"
        return worker

    def within(self, seconds, claim, condition):
        began = time.monotonic()
        holds = poll(seconds + 15, condition, 0.1)
        took = time.monotonic() - began
        self.check(claim, holds and took <= seconds, f"{took:.1f} s")

    def finders(self):
        return {name for name, key in self.keys.items() if IMPORTED in listed(self.away, key)}

    def calls(self, name, is_expected):
        with self.agent(self.away, self.keys[name], name) as agent:
            return not raised(agent.call, IMPORTED, "a", timeout=30 if is_expected else 3)

    def expect(self, change, allowed):
        self.within(5, f"{change}: found by {sorted(allowed)}", lambda: self.finders() == allowed)
        callers = {name for name in self.keys if self.calls(name, name in allowed)}
        self.check("the same agents can call it", callers == allowed, sorted(callers))


def card(name, nodes):
    urls = [f"--url={node.url}" for node in nodes]
    return nodes[0].posthouse("federation", "card", name, "--authority", nodes[0].authority, *urls).stdout.strip()


def new_key(node, tenant, *words):
    return json.loads(node.posthouse("key", "create", tenant, *words, "-o", "json").stdout)["api_key"]


def listed(node, key):
    status, body = node.get("/v1/skills", key)
    assert status == 200, body
    return {skill["name"]: skill for skill in body["skills"]}


def holders(nodes, text):
    """The nodes that have the text in their files or logs: plain, in hex, or in base64 at any offset."""
    data = text.encode()
    forms = [data, data.hex().encode(), *(base64.b64encode(data[start:])[:-4] for start in range(3))]

    def has_it(node):
        contents = [one.read_bytes() for one in pathlib.Path(node.data).rglob("*") if one.is_file()]
        return any(form in content for content in [*contents, node.log().encode()] for form in forms)

    return [node.url for node in nodes if has_it(node)]
