"""`posthouse queue` as an operator or a tenant runs it, and a queue to run it on."""

import contextlib
import json
import pathlib
import socket
import subprocess
from typing import Any

import grpc
from harness.credentials import Root
from harness.lazy_package import posthouse
from harness.node import Node, Stubs, bearer, dial

NOT_FOUND = 3
REFUSED = 4
QUEUE = "acme/work"
CANARY = "2 'b'; $(x) | y"


class Viewer:
    """Runs `posthouse queue` without a home, and with only the options that name its node or credential."""

    def __init__(self, programs: str, name: str, *options: str) -> None:
        self.name = name
        self._program = f"{programs}/posthouse"
        self._options = options

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        line = [self._program, "queue", *words, *self._options]
        return subprocess.run(line, env={"HOME": "/nonexistent"}, capture_output=True, text=True, timeout=90)

    def json(self, *words: str) -> Any:  # noqa: ANN401 (JSON of any shape)
        done = self.run(*words, "-o", "json")
        if done.returncode:
            raise RuntimeError(f"{self.name}: queue {words}: exit {done.returncode}: {done.stderr}")
        return json.loads(done.stdout)

    def events(self, call_id: str) -> list[str]:
        return [event["kind"] for event in self.json("call", call_id)["events"]]


def as_tenant(programs: str, name: str, root: Root, credential: str) -> Viewer:
    return Viewer(programs, name, "--credential-file", root.save(credential))


class Scene(contextlib.ExitStack):
    def __init__(self, report, programs):
        super().__init__()
        self.report = report
        self.programs = programs
        listeners = {name: self.enter_context(socket.create_server(("127.0.0.1", 0))) for name in ("grpc", "http")}
        self.node = self.enter_context(Node(programs, listeners=listeners))
        self.key = self.node.create_tenant("acme")
        self.root = self.root_of("acme")
        self.credential = self.root.create("worker", "--serve", "work")
        self.operator = Viewer(programs, "operator", "--admin-socket", self.node.admin)
        self.owner = as_tenant(programs, "owner", self.root, self.credential)
        self.shop = self.agent(self.root.create("shop"))
        self.is_broken = True

    def root_of(self, tenant):
        return Root(self.programs, self.node.home, self.node.admin, f"http://{self.node.http}", tenant)

    def agent(self, credential):
        return self.enter_context(posthouse.BlockingAgent(credential=credential))

    def serve(self, version):
        worker = self.agent(self.credential)

        @worker.skill("work", version=version, attempts=1, concurrency=2, max_waiting=500)
        async def work(call: posthouse.Call[str]) -> str:
            if version == CANARY or (self.is_broken and call.input == "error"):
                raise RuntimeError("broken")
            if self.is_broken and call.input == "dead":
                raise posthouse.Retry
            return call.input

        worker.start()
        return worker

    def same(self, what, found, wanted):
        self.report.check(what, found == wanted, "" if found == wanted else found)

    def show(self):
        return self.operator.json("show", QUEUE)

    def count(self, *words):
        return self.operator.json("purge", QUEUE, "--dry-run", *words)["calls"]

    def audited(self):
        entries = map(json.loads, pathlib.Path(self.node.data, "audit.log").read_text().splitlines())
        return [entry for entry in entries if entry["action"].startswith("queue.") and entry["outcome"] != "begun"]

    def send(self, token, **fields):
        """Returns the code with which the tenants' service answers a ChangeQueueRequest."""
        request = Stubs.admin().ChangeQueueRequest(name=QUEUE, **fields).SerializeToString()
        with dial(self.node.grpc) as channel:
            method = channel.unary_unary("/posthouse.v1.InspectionService/ChangeQueue")
            try:
                method(request, metadata=bearer(token), timeout=20)
            except grpc.RpcError as error:
                return dict(error.trailing_metadata())["posthouse-code"]
        return "ok"
