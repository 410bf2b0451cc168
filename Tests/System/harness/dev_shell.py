"""A node of `posthouse dev`, and the shell commands that a developer types beside it."""

import contextlib
import json
import os
import pathlib
import shlex
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator

from harness.backend import backend_variables
from harness.node import Report, _die_with_parent, poll

# Settings that would add listeners or stop the node, if it read them.
SETTINGS = {"POSTHOUSE_PROBES_LISTEN": "127.0.0.1:0", "POSTHOUSE_AUTH": "open", "POSTHOUSE_CONFIG": "/absent.toml"}
Done = subprocess.CompletedProcess[bytes]


def run(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(words, capture_output=True, text=True, timeout=120)


class Dev(contextlib.AbstractContextManager):
    """A running `posthouse dev`. `facts` are those of its credential, and `node` is the /proc folder of its node."""

    def __init__(self) -> None:
        self.credential = pathlib.Path.home() / ".local/state/posthouse/dev/credential"
        self.data = str(self.credential.with_name("data"))
        log = pathlib.Path.home() / "dev.log"
        with log.open("w") as out:
            self.process = subprocess.Popen(
                ["posthouse", "dev"], env=os.environ | SETTINGS, stdout=out, stderr=out, preexec_fn=_die_with_parent
            )
        poll(60, lambda: "Ready:" in log.read_text() or self.process.poll() is not None)
        self.said = log.read_text()
        if "Ready:" not in self.said:
            raise RuntimeError(self.said)
        self.facts = json.loads(run("posthouse", "credential", "show", "-o", "json").stdout)
        with socket.socket(socket.AF_UNIX) as admin:
            admin.connect(f"{self.data}/admin.sock")
            self.node = pathlib.Path("/proc", str(admin.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)))

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def listeners(self) -> list[str]:
        """The hosts that the node listens on, as /proc writes them."""
        own = {file.resolve().name for file in (self.node / "fd").iterdir()}
        rows = [line.split() for table in self.node.glob("net/[tu][cd]p*") for line in table.read_text().splitlines()]
        return [row[1].split(":")[0] for row in rows if row[3] in ("0A", "07") and f"socket:[{row[9]}]" in own]

    def is_gone(self) -> bool:
        return not self.credential.exists() and not (self.node / "exe").exists()

    def stop(self, number: int) -> int:
        self.process.send_signal(number)
        return self.process.wait(60)


def skill(line: str, data: bytes = b"", **variables: str) -> Done:
    return shell(f"posthouse skill {line}", data, **variables)


def shell(line: str, data: bytes = b"", **variables: str) -> Done:
    words = ["bash", "-eo", "pipefail", "-c", line]
    return subprocess.run(words, input=data, env=os.environ | variables, capture_output=True, timeout=120)


def expect(report: Report, what: str, done: Done, output: bytes | None = None, code: int = 0, error: str = "") -> None:
    holds = done.returncode == code and output in (None, done.stdout) and error.encode() in done.stderr
    report.check(what, holds, "" if holds else (done.returncode, done.stdout[:300], done.stderr[:400]))


def prepare_child() -> None:
    _die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_DFL)


@contextlib.contextmanager
def started(line: str, **variables: str) -> Iterator[subprocess.Popen]:
    """Runs a skill command in the background. Its standard error is in the file VERB.log."""
    words = ["posthouse", "skill", *shlex.split(line)]
    with open(f"{words[2]}.log", "w") as log:
        process = subprocess.Popen(
            words, env=os.environ | variables, stdout=subprocess.PIPE, stderr=log, preexec_fn=prepare_child
        )
    with process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def dev_home(programs: str) -> Iterator[Dev]:
    """Runs `posthouse dev` in a new home, which is also the working directory."""
    for name in list(os.environ):
        if name.startswith(("POSTHOUSE_", "XDG_")) and name not in ("POSTHOUSE_AGENT_LIBRARY", *backend_variables()):
            del os.environ[name]
    with tempfile.TemporaryDirectory() as home:
        os.environ.update(HOME=home, PATH=f"{pathlib.Path(programs).resolve()}:{os.environ['PATH']}")
        with contextlib.chdir(home), Dev() as dev:
            yield dev
