"""A node that keeps its addresses through restarts, as the nodes of a cluster do."""

import concurrent.futures
import functools
import json
import os
import pathlib
import shutil
import subprocess
import urllib.request
from collections.abc import Iterable
from typing import Any

from harness.node import Node, poll
from harness.ports import free_port
from harness.usage import Usage

LOOPBACK = "127.0.0.1"
# The kernel ends a node with the thread that has started it, and this thread lasts as long as the test.
_starter = concurrent.futures.ThreadPoolExecutor(1)


def parse_settings(settings: Iterable[str]) -> dict[str, str]:
    """Reads KEY=VALUE texts. The last value of a key counts."""
    return dict(setting.split("=", 1) for setting in settings)


def _flags(settings: dict[str, str]) -> list[str]:
    return [word for key, value in settings.items() if value for word in ("--set", f"{key}={value}")]


def _limited(mib: int) -> list[str]:
    """Returns a command prefix that shows a control group's limit in a private mount. Nothing enforces the limit."""
    script = f'mount -t tmpfs limits /sys/fs/cgroup; echo {mib << 20} >/sys/fs/cgroup/memory.max; exec "$@"'
    return ["unshare", "--mount", "sh", "-ec", script, "sh"]


@functools.cache
def _may_mount() -> bool:
    return subprocess.run([*_limited(1), "true"], capture_output=True).returncode == 0


class ClusterNode(Node):
    """Without the settings of a cluster it is a single node. A change of any attribute counts from the next start."""

    def __init__(
        self, programs: str | pathlib.Path, name: str, data: str = "", host: str = LOOPBACK, keep: bool = False
    ) -> None:
        super().__init__(str(programs), data=data or None, keep=keep)
        self.name = name
        self.host = host
        self.cluster_port = free_port()
        self.edge_port = free_port()
        # An empty value stands for the setting's default.
        self.settings = {"node_name": name} | {key: self.new_address() for key in ("grpc", "http", "registry.listen")}
        if host != LOOPBACK:
            self.settings["insecure"] = "true"
        # These win over `settings`. On a managed node, an empty override leaves the stored value in force.
        self.overrides: dict[str, str] = {}
        # A command that runs the node's command, for example in a namespace.
        self.prefix: list[str] = []
        # The memory that the node believes it has. 0 is no limit.
        self.limit_mib = 0
        # A managed node has its settings in its data directory, where `cluster create` or `join` has written them.
        self.is_managed = False
        # The address for agents, and the CA that they must trust if it has TLS.
        self.url = f"http://{self.settings['http']}"
        self.authority = ""
        self._scrape_token = ""

    @property
    def cluster_address(self) -> str:
        return f"{self.host}:{self.cluster_port}"

    def new_address(self) -> str:
        return f"{self.host}:{free_port()}"

    def manage(self) -> None:
        """Prepares for `cluster create` or `cluster join`."""
        self.is_managed = True
        self.url = f"https://{self.host}:{self.edge_port}"
        self.authority = f"{self.data}/certificates/ca.pem"

    def serve_tls(self, authority: str, certificate: str, key: str) -> None:
        """Adds listeners with a certificate that does not come from the cluster."""
        self.settings |= {"tls.cert": certificate, "tls.key": key}
        self.settings |= {"http_tls": self.new_address(), "grpc_tls": self.new_address()}
        self.url = f"https://{self.settings['http_tls']}"
        self.authority = authority

    def options(self) -> list[str]:
        """Returns this node's options for `cluster create` and `cluster join`."""
        words = ["--data", self.data, "--host", self.host, "--node-name", self.name]
        words += ["--cluster-port", str(self.cluster_port), "--edge-port", str(self.edge_port)]
        return words + _flags(self.settings)

    def command(self) -> list[str]:
        stated = {} if self.is_managed else {"admin_socket": f"{self.home}/admin.sock"} | self.settings
        prefix = self.prefix
        if self.limit_mib and _may_mount():
            prefix = [*prefix, *_limited(self.limit_mib)]
        elif self.limit_mib:
            stated["memory.limit"] = f"{self.limit_mib}MiB"
        words = [*prefix, str(self.programs / "posthoused"), "--data", self.data, *self.extra]
        return words + _flags(stated | self.overrides)

    def begin(self) -> None:
        _starter.submit(super().begin).result()

    def start(self, seconds: float = 120) -> "ClusterNode":
        super().start(seconds)
        return self

    def stop(self) -> None:
        """Sends SIGTERM to a node that runs, and waits for the end of its drain."""
        if self.running() and self.terminate(30) is None:
            raise TimeoutError(f"{self.name} does not stop; its log ends: {self.log()[-2000:]}")
        self.kill9()

    def configure(self, *overrides: str) -> None:
        """Replaces the overrides, which are given as KEY=VALUE."""
        self.overrides = parse_settings(overrides)

    def restart(self, *overrides: str, programs: str | pathlib.Path = "") -> None:
        """Starts the node anew with these overrides alone, and as the version in `programs` if that is set."""
        self.stop()
        self.configure(*overrides)
        self.programs = pathlib.Path(programs or self.programs).resolve()
        self.start()

    def wipe(self) -> None:
        """Kills the node, and loses its disk."""
        self.kill9()
        self._scrape_token = ""
        # The node's etcd may still write for a moment.
        poll(30, lambda: shutil.rmtree(self.data, ignore_errors=True) or not os.path.exists(self.data))

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a `posthouse` command at this node, which may fail."""
        return self.posthouse(*words, check=False)

    def json(self, *words: str) -> Any:
        """Returns a command's JSON whatever its exit status, or None if it prints none."""
        return json.loads(self.run(*words, "-o", "json").stdout or "null")

    def metrics(self) -> str:
        if self.host == LOOPBACK and not self.is_managed:
            return super().metrics()
        self._scrape_token = self._scrape_token or self.json("admin", "token", "--read-only")["token"]
        headers = {"Authorization": f"Bearer {self._scrape_token}"}
        request = urllib.request.Request(f"http://{self.http}/metrics", headers=headers)
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.read().decode()

    def gauge(self, name: str) -> int:
        """Returns the value of a metric without labels. `name` lacks the prefix `posthouse_`."""
        lines = self.metrics().splitlines()
        return int(float(next(line.split()[1] for line in lines if line.startswith(f"posthouse_{name} "))))

    def usage(self) -> Usage:
        return Usage.of([self.pid])

    def disk_mib(self) -> int:
        # du fails if a file vanishes meanwhile, but still prints the total.
        return int(subprocess.run(["du", "-sm", self.data], capture_output=True).stdout.split()[0])
