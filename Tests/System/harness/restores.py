"""Clusters that are backed up and restored, and the manual's commands for it."""

import re
import shutil

import grpc
from harness.cluster import NODES, Cluster
from harness.node import ROOT, Report, Stubs, bearer, dial
from harness.traffic import publish_texts

BLOCK = re.compile(r"^<!-- run: (\w+) -->\n```bash\n(.*?)^```$", re.M | re.S)


def manual() -> dict[str, str]:
    """The commands of the manual's pages on backups, by what they are for."""
    pages = ("docs/operating/backup.md", "docs/compatibility/manual-setups.md")
    return dict(BLOCK.findall("".join((ROOT / page).read_text() for page in pages)))


class Restores:
    def __init__(self, r: Report, f: Cluster) -> None:
        self.r, self.f = r, f
        self.calm("the cluster is at rest")
        self.token = f.nodes["n1"].token(f.nodes["n1"].create_tenant("acme"))
        self.channels = {name: f.name_of(name, "acme/x/") for name in NODES}
        self.send("old")

    def calm(self, claim: str) -> None:
        self.f.expect(claim, lambda: not self.f.troubles() and not self.line("rollback"), 180)

    def line(self, check: str, at: str = "n1") -> dict[str, str]:
        rows = self.f.json(at, "check")
        return next((row for row in rows if row["check"] == check), {}) if isinstance(rows, list) else {}

    def send(self, text: str, *owners: str) -> None:
        def is_taken(channel: str) -> bool:
            try:
                return isinstance(publish_texts(self.f.nodes["n1"].grpc, self.token, channel, [text])[0], int)
            except grpc.RpcError:
                return False

        for name in owners or NODES:
            self.f.expect(f"{name}'s channel accepts '{text}'", lambda n=name: is_taken(self.channels[n]))

    def expect(self, owner: str, *texts: str) -> None:
        pb, services = Stubs.channel()
        with dial(self.f.nodes["n1"].grpc) as connection:
            request = pb.ReadRequest(channel=self.channels[owner])
            read = services.ChannelServiceStub(connection).Read(request, metadata=bearer(self.token), timeout=30)
            found = list(dict.fromkeys(message.payload.decode() for message in read))
        self.r.check(f"{owner}'s channel has {', '.join(texts)}", found == list(texts), found)

    def back_up(self, *names: str) -> None:
        for name in names:
            shutil.rmtree(f"{self.f.home}/{name}-backup", ignore_errors=True)
            self.f.nodes[name].posthouse("backup", "create", f"{self.f.home}/{name}-backup")

    def restore(self, *names: str) -> None:
        nodes = [self.f.nodes[name] for name in names]
        for node in nodes:
            node.kill9()
        for name, node in zip(names, nodes, strict=True):
            shutil.rmtree(node.data)
            self.f.tool("backup", "restore", "--from", f"{self.f.home}/{name}-backup", "--data", node.data)
        for node in nodes:
            node.begin()
        for node in nodes:
            node.finish_start()

    def apply(self, *change: str) -> None:
        is_staged = self.f.succeeds("n1", "ring", "stage", *change)
        version = str(self.f.json("n1", "ring", "plan")["version"])
        self.r.check(" ".join(change), is_staged and self.f.succeeds("n1", "ring", "apply", "--version", version))

    def expect_decision(self) -> None:
        self.f.expect("check names the decision", lambda: "backup resolve n2" in str(self.line("rollback")))
        self.f.expect("and fails at another node", lambda: self.f.run("n3", "check").returncode == 1)
