"""Agents on a container engine's host, which reach the containers by their published ports."""

import contextlib
import pathlib
import subprocess
import sys
import tempfile

from harness.node import ROOT, Report
from harness.podman import Podman


class Outside:
    """Keyword arguments of the methods are the agent's variables, without `POSTHOUSE_`."""

    def __init__(self, report: Report, engine: Podman, programs: str) -> None:
        self.report = report
        self.engine = engine
        self.programs = pathlib.Path(programs).resolve()

    def command(self, *words: object, **variables: object) -> list[str]:
        settings = [f"POSTHOUSE_{name}={value}" for name, value in variables.items()]
        home = tempfile.mkdtemp(dir=self.engine.folder)
        return self.engine.in_network("env", "-i", f"PATH={self.programs}:/usr/bin", f"HOME={home}", *settings, *words)

    def run(self, *words: object, **variables: object) -> str:
        """Returns the output, with the errors if the program fails."""
        done = subprocess.run(self.command(*words, **variables), input="", capture_output=True, text=True, timeout=240)
        return (done.stdout + (done.stderr if done.returncode else "")).strip()

    def python(self, *words: object, **variables: object) -> str:
        library = self.programs / "libposthouse_agent.so"
        return self.run(f"PYTHONPATH={ROOT}/python", sys.executable, *words, AGENT_LIBRARY=library, **variables)

    def status(self, *request: object) -> str:
        return self.run(
            "curl", "--silent", "--max-time", 20, "--output", "/dev/null", "--write-out", "%{http_code}", *request
        )

    @contextlib.contextmanager
    def worker(self, **variables: object):
        """Serves the skill `shout`."""
        words = "posthouse skill serve shout -- tr a-z A-Z".split()
        with subprocess.Popen(self.command(*words, **variables), stdin=subprocess.DEVNULL) as process:
            try:
                yield
            finally:
                process.terminate()

    def check_call(self, claim: str, *options: str, **variables: object) -> None:
        said = self.run("posthouse", "skill", "call", "shout", "hello", "--timeout=120s", *options, **variables)
        self.report.check(claim, said == "HELLO", said)

    def check_serve_and_call(self, claim: str, *options: str, **variables: object) -> None:
        with self.worker(**variables):
            self.check_call(claim, *options, **variables)


def is_healthy(engine: Podman, container: str) -> bool:
    return engine.run("podman", "healthcheck", "run", container, check=False).returncode == 0


def create_credential(engine: Podman, container: str, url: str, *options: str) -> str:
    """Makes a root for the tenant `acme` and a credential for `shout`, as docs/operating/containers.md does."""
    root = engine.podman("exec", container, "posthouse", "root", "create", "acme", "--out", "-")
    create = f"podman exec -i {container} posthouse credential create shouter --root - --serve shout --url {url}"
    return engine.run(*create.split(), *options, stdin=root).stdout.strip()
