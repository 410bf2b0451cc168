"""The agents of one case of lying_calls.py: honest ones behind a mock relay, and those of the relay's operator."""

import copy
import itertools
import os
import pathlib
import secrets
import subprocess
import threading
from typing import Any

from harness.credentials import Root
from harness.node import poll
from harness.package import SOON, Case, package_variables
from harness.queue_proxy import QueueProxy, response
from harness.session_frames import Message
from harness.workload import Workload, clock_ahead

# A posthouse.BlockingAgent. One behind the mock relay has its QueueProxy as `proxy`; a worker has its calls as `runs`.
Agent = Any


class CallStage:
    """With `has_credentials` the honest agents have credentials. Otherwise they have API keys, and are the control."""

    def __init__(self, case: Case, has_credentials: bool) -> None:
        self.case = case
        self.has_credentials = has_credentials
        self.skill = f"acme/{case.name}"
        self.skill_secret = secrets.token_hex(32)
        self._programs = pathlib.Path(os.environ["POSTHOUSED"]).parent
        self._admin = f"{case.relay.directory}/admin.sock"
        self._numbers = itertools.count()
        self.root = self.new_root() if has_credentials else None

    def check(self, what: str, condition: object, detail: object = "") -> None:
        self.case.check(f"{self.case.name}: {what}", condition, detail)

    def same(self, what: str, found: object, wanted: object) -> None:
        self.case.same(f"{self.case.name}: {what}", found, wanted)

    def expect(self, what: str, found: object, protected: object, control: object) -> None:
        wanted = protected if self.has_credentials else control
        self.same(f"{what}: {wanted!r}", found, wanted)

    def new_root(self, tenant: str = "acme") -> Root:
        """The operator can make one too, and API keys for it."""
        return Root(str(self._programs), self.case.relay.directory, self._admin, self.case.relay.api_url, tenant)

    def delete_queue(self) -> None:
        line = [self._programs / "posthouse", "queue", "delete", self.skill, "--yes", "--admin-socket", self._admin]
        subprocess.run(line, check=True, capture_output=True, timeout=60)

    def identity(self, name: str, root: Root | None, *options: str) -> dict[str, Any]:
        """The settings of an agent with a credential from this root, or with an API key and an empty directory."""
        if root:
            return {"credential": root.create(name, *["--serve", self.case.name] * (name == "worker"), *options)}
        return self.case.relay.settings(f"{self.case.name}-{next(self._numbers)}") | {"name": name}

    def honest(self, name: str) -> dict[str, Any]:
        return self.identity(name, self.root) | ({} if self.root else {"skill_secret": self.skill_secret})

    def agent(self, settings: dict[str, Any]) -> Agent:
        from posthouse import BlockingAgent

        proxy = self.case.enter_context(QueueProxy(self.case.relay.endpoint, self.case.relay.registry))
        agent = self.case.enter_context(BlockingAgent(**settings, **proxy.settings))
        agent.proxy = proxy
        return agent

    def later(self, settings: dict[str, Any], seconds: int) -> Workload:
        """An agent in a new process whose clock is ahead. It has a `proxy` too."""
        proxy = self.case.enter_context(QueueProxy(self.case.relay.endpoint, self.case.relay.registry))
        workload = Workload(package_variables() | clock_ahead(seconds), **settings, **proxy.settings)
        workload.proxy = proxy
        return self.case.enter_context(workload)

    def caller(self, **settings: object) -> Agent:
        return self.agent(self.honest("shop") | settings)

    def worker(self, **terms: object) -> Agent:
        return self.serve(self.agent(self.honest("worker")), **terms)

    def serve(self, agent: Agent, **terms: object) -> Agent:
        """The handler raises for the request "fail", and its first run for "hang" lasts until it is cancelled."""
        agent.runs = []
        agent.has_seen_cancel = threading.Event()

        @agent.skill(self.case.name, **terms)
        def handler(call: Any) -> str:  # noqa: ANN401
            agent.runs.append(call)
            if call.input == "fail":
                raise ValueError("the card is declined")
            if call.input == "hang" and len(agent.runs) == 1 and poll(SOON, lambda: call.is_cancelled, 0.01):
                agent.has_seen_cancel.set()
            return "done"

        agent.start()
        return agent

    def call(self, caller: Agent, request: object = "confidential", timeout: float = SOON) -> str:
        """The result, or the code of the error."""
        try:
            return caller.call(self.skill, request, timeout=timeout)
        except Exception as error:
            return getattr(error, "code", repr(error))

    def withheld(self, caller: Agent, request: str, timeout: float = SOON) -> Message:
        """Returns the first SUBMIT of a call that the relay keeps to itself, and reports as expired."""
        proxy = caller.proxy
        count = len(proxy.sent("SUBMIT"))
        proxy.intercept("SUBMIT", lambda one: proxy.tell(response("ENDED", tag=one.tag, code="deadline_exceeded")))
        self.call(caller, request, timeout)
        return proxy.sent("SUBMIT")[count]


def config_of(agent: Agent) -> Message:
    """A copy of the queue's configuration as the agent has last got it."""
    return copy.deepcopy(agent.proxy.told("CONFIG")[-1].config)
