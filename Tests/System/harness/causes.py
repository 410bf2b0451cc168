"""Plants the five causes of a slow or failed call in the tenant acme, each in a skill of its own."""

import concurrent.futures
import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from harness.backend import backend_variables
from harness.credentials import Root
from harness.lazy_package import posthouse
from harness.node import ROOT, _die_with_parent, poll

# The skills by the causes that `queue show` names. The first is the control.
SKILLS = {
    "ok": "translate",
    "no_worker": "invoice",
    "frozen_worker": "review",
    "failing_handler": "summarise",
    "backlog": "thumbnail",
    "slow_handler": "research",
}
# The calls that the healthy and the raising handler each get.
CALLS = 10
# The seconds of a call that outlasts the test.
ENDLESS = 3000


class Replica:
    """A process of cause_worker.py that has only an empty home and its credential."""

    def __init__(self, folder: pathlib.Path, credential: str, skills: tuple[str, ...]) -> None:
        (folder / "home").mkdir()
        self._output = folder / "output"
        variables = {
            "HOME": str(folder / "home"),
            "PYTHONPATH": str(ROOT / "python"),
            "POSTHOUSE_AGENT_LIBRARY": os.environ["POSTHOUSE_AGENT_LIBRARY"],
            "POSTHOUSE_CREDENTIAL": credential,
            **backend_variables(),
        }
        line = [sys.executable, pathlib.Path(__file__).with_name("cause_worker.py"), *skills]
        with self._output.open("w") as output:
            self.process = subprocess.Popen(line, env=variables, stdout=output, preexec_fn=_die_with_parent)

    def has_printed(self, word: str) -> bool:
        return word in self._output.read_text()

    def wait_for(self, word: str) -> None:
        if not poll(90, lambda: self.has_printed(word)):
            raise RuntimeError(f"a worker is not {word}; its status is {self.process.poll()}")


class Causes(contextlib.ExitStack):
    """Workers and a caller. `admin` is a node's socket, and `options` are for `posthouse credential create`."""

    def __init__(self, programs: str, admin: str, url: str, *options: str) -> None:
        super().__init__()
        os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", os.path.abspath(f"{programs}/libposthouse_agent.so"))
        self.folder = self.enter_context(tempfile.TemporaryDirectory())
        self.root = Root(programs, self.folder, admin, url)
        self.worker_credential = self.root.create("worker", "--serve", "*", *options)
        self.caller = self.enter_context(posthouse.BlockingAgent(credential=self.root.create("shop", *options)))
        # The errors that the caller of the raising handler has got.
        self.errors: list[Exception] = []

    def serve(self, *skills: str) -> Replica:
        replica = Replica(pathlib.Path(tempfile.mkdtemp(dir=self.folder)), self.worker_credential, skills)
        self.callback(replica.process.wait)
        self.callback(replica.process.kill)
        replica.wait_for("serving")
        return replica

    def submit(self, cause: str, count: int, seconds: float) -> None:
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda _: self.caller.submit(SKILLS[cause], seconds), range(count)))

    def plant(self) -> None:
        """The relay needs some seconds to notice some causes, so poll. After 80 s it drops the frozen worker."""
        self.serve(*(SKILLS[cause] for cause in ("ok", "failing_handler", "backlog", "slow_handler")))
        self.submit("slow_handler", 3, ENDLESS)
        self.submit("backlog", 600, 0.5)

        frozen = self.serve(SKILLS["frozen_worker"])
        self.submit("frozen_worker", 1, ENDLESS)
        frozen.wait_for("holding")
        frozen.process.send_signal(signal.SIGSTOP)

        stopped = self.serve(SKILLS["no_worker"])
        stopped.process.terminate()
        stopped.process.wait(60)
        self.submit("no_worker", 3, 0)

        for _ in range(CALLS):
            self.caller.call(SKILLS["ok"], 0.02)
            try:
                self.caller.call(SKILLS["failing_handler"], 0)
            except posthouse.CallError as error:
                self.errors.append(error)
