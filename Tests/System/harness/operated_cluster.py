"""Three nodes with TLS on the hosts of hosts.py, with agents at work, and an operator who follows the manual."""

import json
import re
import select
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from harness.certificates import certificates
from harness.hosts import ADDRESSES, CONFIGURATION, Host, Site, StepError
from harness.manual_blocks import TESTS, Block, all_blocks
from harness.node import ROOT, poll

THREE = ("n1", "n2", "n3")
SPARE_ADDRESS = "10.0.0.9"
URLS = ",".join(f"https://{name}.example.org:8443" for name in THREE)
WAIT = "posthouse check --wait 3m"
# The programs of 0.3.0 have no `check --wait`.
RELEASED_WAIT = {
    "posthouse check --wait 10m": "until posthouse check --admin-socket /run/posthouse/admin.sock; do sleep 1; done"
}
# These lines can warn because of the test's own waiting jobs, or of the machine that runs the test.
INCIDENTAL_WARNINGS = {"backlog", "disk"}


@dataclass(frozen=True)
class Layout:
    """The kind of cluster that a procedure begins with."""

    is_managed: bool = False
    version: str = "current"
    cluster_settings: str = ""


def require(condition: object, what: str) -> None:
    if not condition:
        raise StepError(f"expected: {what}")


class OperatedCluster:
    def __init__(self, site: Site, layout: Layout) -> None:
        self.site = site
        self.layout = layout
        self.blocks = all_blocks()
        self.typed: set[Block] = set()
        # The nodes that must be up at the end of a procedure.
        self.members: list[str] = []
        self.desk = site.boot("desk", version=layout.version)
        self.load: subprocess.Popen[str] | None = None

    def __getitem__(self, name: str) -> Host:
        return self.site.hosts[name]

    def steps(self, procedure: str, values: dict[str, str] | None = None) -> Iterator[str]:
        """Types one block on one host at each step, and yields its output. `values` replace whole words.
        TOKEN is the next join token that the procedure has printed."""
        tokens = []
        for block in (block for block in self.blocks if block.procedure == procedure):
            for name in list(self.members) if block.hosts == ["each"] else block.hosts:
                text = block.text
                for word, value in (values or {}).items():
                    text = re.sub(rf"\b{re.escape(word)}\b", lambda _, value=value: value, text)
                if tokens and " TOKEN" in text:
                    text = text.replace(" TOKEN", f" {tokens.pop(0)}")
                try:
                    output = self[name].run(text)
                except StepError as error:
                    raise StepError(f"{block} {error}") from None
                tokens += dict.fromkeys(re.findall(r"phjoin1_[\w-]+", output))
                self.typed.add(block)
                yield output

    def follow(self, procedure: str, values: dict[str, str] | None = None) -> str:
        return "".join(self.steps(procedure, values))

    def begin(self, procedure: str, *prefix: str) -> subprocess.Popen[bytes]:
        """Types a block that keeps running, with its output in the host's journal."""
        (block,) = (block for block in self.blocks if block.procedure == procedure)
        host = self[block.hosts[0]]
        self.typed.add(block)
        with open(host.folder / "journal", "a") as log:
            command = host.inside(*prefix, "bash", "-ec", block.text)
            return subprocess.Popen(command, env=host.environment, stdout=log, stderr=log)

    def text(self, page: str, name: str) -> str:
        """Returns a block whose marker names no host. All hosts share the folder that stands for /mnt."""
        (block,) = (block for block in self.blocks if (block.page, block.mark) == (page, f"run: {name}"))
        text = block.text.replace(" recovery.key", " /mnt/backups/recovery.key")
        return text.replace("/mnt/backups/", f"{self.desk.folder}/")

    def ask(self, command: str, at: str = "") -> Any:  # noqa: ANN401
        return json.loads(self[at or self.members[0]].run(f"posthouse {command} -o json"))

    def install(self, name: str, address: str = "") -> Host:
        """Boots a new machine. As after `apt install`, its service runs as a single node."""
        host = self.site.boot(name, address, self.layout.version)
        self.start(name)
        if not self.layout.is_managed:
            self.configure(host)
        return host

    def start(self, name: str) -> None:
        starts = self[name].journal().count("READY ")
        self[name].run("systemctl restart posthoused")
        require(poll(90, lambda: self[name].journal().count("READY ") > starts), f"{name} starts")

    def configure(self, host: Host) -> None:
        """Gives a machine the sample configuration and the certificate for clients."""
        text = (ROOT / "ops/config/three-nodes/n2.toml").read_text()
        seeds = [f"{self[name].address}:7000" for name in self.members if name != host.name]
        text = text.replace("n2", host.name).replace("10.0.0.2", host.address).replace('"b"', f'"{host.name}"')
        text = re.sub(r"seeds = .*", f"seeds = {json.dumps(seeds)}\n{self.layout.cluster_settings}", text)
        host.path(CONFIGURATION).write_text(text)
        host.run(
            "mkdir -p /etc/posthouse/tls; cd /etc/posthouse/tls; scp desk:clients/node.pem fullchain.pem;"
            "scp desk:clients/node.key privkey.pem; scp desk:clients/ca.pem .; chown -R posthouse: ."
        )
        host.environment["SSL_CERT_FILE"] = "/etc/posthouse/tls/ca.pem"

    def add(self, name: str) -> None:
        host = self.install(name)
        if not self.layout.is_managed:
            self.desk.run(f"posthouse tls issue --dir cluster-ca --node {name} --out certs-{name}")
            host.run(f"scp -r desk:certs-{name} /etc/posthouse/cluster; chown -R posthouse: /etc/posthouse/cluster")
            self.start(name)
        elif self.members:
            token = self[self.members[0]].run("posthouse cluster token -o name").strip()
            host.run(f"posthouse cluster join {token} --public-host {name}.example.org")
        else:
            host.run(f"posthouse cluster create --host {host.address} --public-host {name}.example.org")
        self.members.append(name)

    def lose(self, *names: str) -> None:
        for name in names:
            self.site.destroy(name)
            self.members.remove(name)

    def form_with_own_ca(self) -> None:
        self.desk.run("mkdir clients")
        names = [f"{name}.example.org" for name in (*ADDRESSES, "relay", "eu1")]
        addresses = [*ADDRESSES.values(), SPARE_ADDRESS]
        addresses += [address.replace("10.0.", "10.1.") for address in addresses]
        certificates(str(self.desk.path("clients")), *names, addresses=addresses, days=3650)
        for name in THREE:
            self.install(name)
            self.members.append(name)
        self.follow("own-ca/own", RELEASED_WAIT if self.layout.version == "released" else {})
        self.configure(self["n1"])

    def form(self) -> None:
        options = ""
        if self.layout.is_managed:
            for name in THREE:
                self.add(name)
        else:
            self.form_with_own_ca()
            options = f"--url {URLS} --ca /etc/posthouse/tls/ca.pem"
        self.problems({"tenants", "failover"})
        self.follow("tenants/create")
        self["n1"].run(
            "posthouse root create acme; posthouse credential create worker --root acme.root --serve summarise"
            f" --serve 'backlog-*' {options} --out worker.credential; scp acme.root worker.credential desk:"
        )

    def start_agents(self, programs: str) -> None:
        environment = {"PYTHONPATH": str(TESTS), "POSTHOUSE_CREDENTIAL_FILE": "worker.credential"}
        with open(self.desk.folder / "journal", "a") as log:
            self.load = subprocess.Popen(
                self.desk.inside(sys.executable, "-m", "harness.procedure_load", "--bin", programs),
                env=self.desk.environment | environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        require(self.agents("count"), "the agents work")

    def agents(self, *command: object) -> Any:  # noqa: ANN401
        """Runs a method of procedure_load.Load."""
        print(json.dumps(command), file=self.load.stdin, flush=True)
        answer = select.select([self.load.stdout], [], [], 300)[0] and self.load.stdout.readline()
        require(answer, f"an answer of the agents, whose log ends with {self.desk.journal()[-800:]}")
        return json.loads(answer)

    def wait(self) -> None:
        self[self.members[0]].run(WAIT)

    def restart_all(self) -> None:
        """Stops all nodes before it starts any, so that no open link and nothing in memory helps."""
        for verb in ("is-active", "stop", "start"):
            self.desk.run(f"printf '%s\\n' {' '.join(self.members)} | xargs -P0 -I@ ssh @ systemctl {verb} posthoused")

    def problems(self, warnings: set[str]) -> list[str]:
        """Waits until `check` is green on every node, apart from these warnings. Returns the lines that are not."""
        allowed = warnings | INCIDENTAL_WARNINGS

        def look() -> list[str]:
            for name in self.members:
                done = self[name].type("posthouse check -o json --admin-socket /run/posthouse/admin.sock")
                if not done.output:
                    return [f"{name}: {done.errors}"]
                found = [
                    f"{name}: {line['check']} is {line['result']}: {line['found']}"
                    for line in json.loads(done.output)
                    if line["result"] == "bad" or (line["result"] == "warning" and line["check"] not in allowed)
                ]
                if found:
                    return found
            return []

        return [] if poll(120, lambda: not look(), 1) else look()

    def save_logs(self, folder: str) -> None:
        for name, host in self.site.hosts.items():
            shutil.copy(host.folder / "journal", f"{folder}/{name}.log")

    def close(self) -> None:
        if self.load:
            self.load.kill()
            self.load.wait()
        self.site.clear()
