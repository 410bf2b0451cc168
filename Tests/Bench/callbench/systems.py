"""The systems under test: servers on loopback, and their agents' processes. All stop with the given ExitStack.

The caller connects to the first node and the worker to the last. The queue's owner and the leaders of JetStream's
streams and consumer are on the first node. Both systems use TLS between their nodes. Agents prefer X25519, and the
benchmark prints the group that each server picks.

Three nodes run with `cluster.profile=local`, whose membership probes are twice as frequent as the default's. `--set
cluster.profile=lan` gives the default."""

import argparse
import asyncio
import contextlib
import copy
import json
import os
import pathlib
import re
import secrets
import select
import socket
import subprocess
import sys
import tempfile

from harness.certificates import certificates
from harness.cluster import MEASURED, Cluster
from harness.credentials import Root
from harness.node import ROOT, Report, _die_with_parent, poll

START_SECONDS = 120
HERE = pathlib.Path(__file__).parent


class Child:
    def __init__(self, stack, name, command, **options):
        self.name = name
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, preexec_fn=_die_with_parent, **options
        )
        self.pid = self.process.pid
        stack.callback(self.stop)

    def read_line(self, timeout=START_SECONDS):
        if not select.select([self.process.stdout], [], [], timeout)[0]:
            raise RuntimeError(f"{self.name} has not answered within {timeout:g} s")
        if line := self.process.stdout.readline():
            return line
        raise RuntimeError(f"{self.name} has exited with {self.process.wait()}")

    def tell(self, value):
        print(json.dumps(value), file=self.process.stdin, flush=True)

    def ask(self, value, timeout=START_SECONDS):
        self.tell(value)
        return json.loads(self.read_line(timeout))

    def stop(self):
        self.process.terminate()
        try:
            self.process.wait(20)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


class System:
    """A subclass names its `client` module, and fills in the servers' `pids` and each role's `settings`.

    `syncs`: the servers wait for the disk before they acknowledge a write. Only jobs are measured in that way."""

    client = ""
    members = ""
    python = sys.executable
    stores_results = True
    jobs_in_flight = 64
    # The arguments of tls_group.py; empty: the agents use no TLS.
    tls_probe = ()

    def __init__(self, stack, options, syncs):
        self.stack = stack
        self.first_request = "job" if syncs else "echo"
        self.folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="ph-calls-", dir=options.data))
        self.ca, self.certificate, self.key = certificates(self.folder)
        self.log = stack.enter_context(open(f"{self.folder}/log", "a"))
        stack.push(self.show_log)
        self.environment = os.environ | {"HOME": self.folder, "XDG_STATE_HOME": self.folder}
        self.version = ""
        self.pids = []
        self.settings = {}
        # The sender and the reader of a channel, by the name of their interface.
        self.channels = {}
        self.worker = None
        self.caller = None

    def show_log(self, failure, *_):
        if failure and issubclass(failure, Exception):
            sys.stderr.write(pathlib.Path(self.log.name).read_text()[-1500:])

    def start_agent(self, role, settings):
        """Returns the process and its first answer: a caller's seconds from connecting to its first result."""
        command = [self.python, HERE / "agent_process.py", role, self.client]
        child = Child(self.stack, f"the {role} of {self.client}", command, env=self.environment)
        return child, child.ask(settings | {"first_request": self.first_request})

    def start_worker(self):
        self.worker, _ = self.start_agent("worker", self.settings["worker"])

    def start_caller(self):
        self.caller, _ = self.start_agent("caller", self.settings["caller"])

    def open_channel(self, interface, window):
        """Returns the sender's and the reader's process. `window`: the messages that may wait to be stored."""
        if interface not in self.channels:
            members = []
            for role in ("caller", "worker"):
                command = [self.python, HERE / "member_process.py", self.members]
                member = Child(self.stack, f"a process of {self.members}", command, env=self.environment)
                member.ask(self.member_settings(role, interface) | {"window": window})
                members.append(member)
            sender, reader = members
            reader.ask(["join", sender.ask(["create"])])
            self.channels[interface] = members
        return self.channels[interface]

    def tls_group(self):
        if not self.tls_probe:
            return "no TLS"
        command = [sys.executable, HERE / "tls_group.py", *self.tls_probe]
        return subprocess.check_output(command, env=self.environment, text=True).strip()


def version_of(program):
    return re.search(r"[1-9]?\d\.\d+\.\d+( \(\w+\))?", subprocess.check_output([program, "--version"], text=True))[0]


class Posthouse(System):
    client = "posthouse_client"
    members = "posthouse_members"

    def __init__(self, stack, options, count, programs, settings, syncs=False):
        super().__init__(stack, options, syncs)
        self.programs = programs
        self.version = version_of(programs / "posthoused")
        self.is_plain = options.plain
        settings = [f"archive.durability={'synced' if syncs else 'written'}", *settings]
        # The programs may lie in the .build folder of a checkout, or beside a copy of the package.
        checkouts = [folder.parent for folder in programs.parents if folder.name == ".build"]
        package = next(folder / "python" for folder in (programs, *checkouts, ROOT) if (folder / "python").is_dir())
        self.environment["PYTHONPATH"] = str(package)
        self.environment["POSTHOUSE_AGENT_LIBRARY"] = str(programs / "libposthouse_agent.so")
        nodes = self.start_node(settings) if count == 1 else self.start_cluster(count, settings)
        api_key = self.command("tenant", "create", "acme")["api_key"]
        skill = "work" if count == 1 else self.skill_owned_by("n1")
        self.root = Root(programs, self.folder, self.admin, f"https://{nodes[0]['http-tls']}")
        for role, node in (("caller", nodes[0]), ("newcomer", nodes[0]), ("worker", nodes[-1])):
            if options.plain:
                agent = {"url": f"http://{node['http']}", "relay": f"http://{node['grpc']}", "api_key": api_key}
            else:
                agent = {"url": f"https://{node['http-tls']}", "relay": f"https://{node['grpc-tls']}"}
                serves = ["--serve", skill] if role == "worker" else []
                agent["credential"] = self.root.create(role, "--ca", self.ca, *serves)
            self.settings[role] = {"skill": skill, "agent": agent | {"name": role, "nearest": False}}
        if not options.plain:
            self.tls_probe = [nodes[0]["grpc-tls"]]

    def member_settings(self, role, interface):
        name = f"{interface}-{role}".lower()
        agent = self.settings[role]["agent"] | {"name": name, "data_dir": f"{self.folder}/{name}"}
        if not self.is_plain:
            agent["credential"] = self.root.create(name, "--ca", self.ca)
        return {"class": interface, "channel": f"acme/bench/{interface.lower()}", "agent": agent}

    def start_node(self, settings):
        flags = [word for setting in settings for word in ("--set", setting)]
        self.admin = f"{self.folder}/admin.sock"
        command = [self.programs / "posthoused", "--data", f"{self.folder}/data", "--admin-socket", self.admin]
        command += ["--cert", self.certificate, "--key", self.key, *flags]
        for listener in ("grpc", "http", "registry", "edge-tls"):
            command += [f"--{listener}", "127.0.0.1:0"]
        node = Child(self.stack, "posthoused", command, stderr=self.log)
        self.pids = [node.pid]
        addresses = dict(re.findall(r"(\S+)=(\S+)", node.read_line()))
        # As the manual has it, agents use the edge listener for everything.
        return [addresses | dict.fromkeys(("grpc-tls", "http-tls"), addresses["edge-tls"])]

    def start_cluster(self, count, settings):
        a = argparse.Namespace(bin=str(self.programs), keep=False)
        cluster = self.stack.enter_context(Cluster(a, Report("callbench"), *MEASURED, *settings, nodes=0, own_ca=True))
        for number in range(1, count + 1):
            node = cluster.node(f"n{number}")
            node.serve_tls(self.ca, self.certificate, self.key)
            cluster.join(node)
        cluster.settle()
        self.admin = cluster["n1"].admin
        self.pids = [node.pid for node in cluster.nodes.values()]
        return [
            {key.replace("_", "-"): value for key, value in node.settings.items()} for node in cluster.nodes.values()
        ]

    def command(self, *words):
        command = [self.programs / "posthouse", *words, "-o", "json", "--admin-socket", self.admin]
        return json.loads(subprocess.check_output(command, stderr=self.log, timeout=60))

    def skill_owned_by(self, node):
        for number in range(100):
            if self.command("ring", "owner", f"acme//work{number}")["owner"] == node:
                return f"work{number}"
        raise RuntimeError(f"{node} owns none of 100 queues")


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]


def python_of(environment):
    return subprocess.check_output([ROOT / "ops/dev/mcp_venv", environment], text=True).strip()


class TaskQueue(System):
    """Celery or Taskiq on one Redis, which logs and syncs each write."""

    def __init__(self, stack, options, client):
        super().__init__(stack, options, syncs=True)
        self.client = client
        self.version = f"Redis {version_of(options.redis)}"
        self.python = python_of("task-queues")
        [address] = free_addresses(1)
        host, port = address.split(":")
        command = [options.redis, "--bind", host, "--port", port, "--dir", self.folder, "--logfile", self.log.name]
        command += ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
        self.pids = [Child(stack, "redis-server", command, stderr=self.log).pid]
        if not poll(START_SECONDS, lambda: "Ready to accept" in pathlib.Path(self.log.name).read_text()):
            raise RuntimeError("redis-server has not started")
        self.settings = {role: {"url": f"redis://{address}"} for role in ("caller", "worker")}


class Temporal(System):
    """Temporal's development server: all its services in one process, on an SQLite file that syncs each commit."""

    client = "temporal_client"
    # More only make its dispatches time out, which lowers its rate.
    jobs_in_flight = 8

    def __init__(self, stack, options):
        super().__init__(stack, options, syncs=True)
        self.version = re.search(r"Server ([\d.]+)", subprocess.check_output([options.temporal, "-v"], text=True))[1]
        self.python = python_of("temporal")
        [address] = free_addresses(1)
        host, port = address.split(":")
        command = [options.temporal, "server", "start-dev", "--headless", "--ip", host, "--port", port]
        command += ["--db-filename", f"{self.folder}/temporal.db", "--log-level", "error"]
        command += ["--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=FULL"]
        command += ["--dynamic-config-value", "activity.enableStandalone=true"]
        # The server would otherwise report to its makers.
        command += ["--dynamic-config-value", "frontend.enableServerVersionCheck=false"]
        environment = self.environment | {"TEMPORAL_VERSION_CHECK_DISABLED": "1"}
        server = Child(stack, "temporal", command, stderr=self.log, env=environment)
        # The server prints its first line when it is ready.
        server.read_line()
        self.pids = [server.pid]
        self.settings = {role: {"address": address} for role in ("caller", "worker")}


class JetStream(System):
    client = "jetstream_client"
    members = "jetstream_members"

    def __init__(self, stack, options, count, syncs=False):
        super().__init__(stack, options, syncs)
        self.version = version_of(options.nats)
        addresses = free_addresses(2 * count)
        listeners = addresses[:count]
        routes = addresses[count:]
        token = secrets.token_hex()
        tls = {"cert_file": self.certificate, "key_file": self.key, "ca_file": self.ca}
        for index, listener in enumerate(listeners):
            name = f"n{index + 1}"
            config = {
                "server_name": name,
                "listen": listener,
                "authorization": {"token": token},
                "jetstream": {"store_dir": f"{self.folder}/{name}"},
                # The default would disconnect a caller that lags by one large result.
                "max_pending": 256 << 20,
            }
            if syncs:
                config["jetstream"]["sync_interval"] = "always"
            if not options.plain:
                config["tls"] = tls
                self.tls_probe = [listeners[0], "greets"]
            if count > 1:
                urls = [f"nats://{route}" for route in routes]
                config["cluster"] = {"name": "bench", "listen": routes[index], "routes": urls, "tls": tls}
            file = pathlib.Path(self.folder, f"{name}.conf")
            file.write_text(json.dumps(config, indent=1))
            self.pids.append(Child(stack, "nats-server", [options.nats, "-c", file], stderr=self.log).pid)
        common = {"ca": None if options.plain else self.ca, "token": token, "stores_results": True}
        for role, listener in (("caller", listeners[0]), ("newcomer", listeners[0]), ("worker", listeners[-1])):
            self.settings[role] = common | {"url": f"nats://{listener}"}
        self.problem = "the servers have not started"
        if not poll(START_SECONDS, self.prepare, 0.5):
            raise RuntimeError(f"cannot create JetStream's streams: {self.problem}")

    def prepare(self):
        # nats-py is optional.
        import jetstream_client
        import nats

        if pathlib.Path(self.log.name).read_text().count("Server is ready") < len(self.pids):
            return False
        self.problem = "their leaders do not move to n1"
        try:
            return asyncio.run(jetstream_client.create_streams(self.settings["caller"], len(self.pids), "n1"))
        except nats.errors.Error as error:
            self.problem = str(error)
            return False

    def member_settings(self, role, interface):
        return self.settings[role] | {"class": "Member", "channel": interface, "replicas": len(self.pids)}

    def with_unstored_results(self):
        """The same servers and worker, for a caller that has its replies sent on a plain subject."""
        other = copy.copy(self)
        other.stores_results = False
        other.settings = {"caller": self.settings["caller"] | {"stores_results": False}}
        return other
