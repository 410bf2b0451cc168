#!/usr/bin/env python3
"""Follows the pages of docs/tutorials as a reader does: saves their files, types their commands into one shell, and
checks the output that they show. harness/transcript.py describes the blocks.
  --only NAME,...  --pages FOLDER  --transcript FILE (gets the real output, to paste into a page)"""

# /// rows
# [defaults]
# pages = true
# [tutorials]
# shows = "the first two tutorials, as shown"
# args = "--only first-call,worker-crash"
# tier = "ci"
# seconds = 300
# [tutorials-later]
# shows = "the other three tutorials, as shown"
# args = "--only partner,private-channel,failover"
# alone = true
# seconds = 900
# ///

import contextlib
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from typing import TextIO

from harness.node import ROOT, Report, poll
from harness.package import package_variables, use_package
from harness.transcript import Command, File, is_free, matches, steps

STEP_SECONDS = 90
STOP_SECONDS = 20


class Terminal(contextlib.AbstractContextManager):
    """A shell whose variables and background jobs last from one command to the next."""

    def __init__(self, folder: pathlib.Path, environment: dict[str, str]) -> None:
        files = pathlib.Path(tempfile.mkdtemp(dir=environment["HOME"]))
        self.output_file = files / "output"
        self.status_file = files / "status"
        self.shell = subprocess.Popen(
            ["bash", "-u", "-o", "pipefail"],
            stdin=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            cwd=folder,
            env=environment,
            text=True,
            bufsize=1,
            start_new_session=True,
        )
        # If the test is killed, the shell reads the end of its input and takes its own process group along.
        self.shell.stdin.write("trap 'kill -KILL -- -$$' EXIT\n")

    def __exit__(self, *_: object) -> None:
        if self.status() is not None and self.shell.poll() is None:
            # After a failed step, nodes get the time to stop their etcd.
            self.type("kill -CONT $(jobs -p); kill $(jobs -p); wait")
            poll(STOP_SECONDS, lambda: self.status() is not None)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()

    def type(self, command: str) -> None:
        self.output_file.write_text("")
        self.status_file.write_text("")
        output = shlex.quote(str(self.output_file))
        status = shlex.quote(str(self.status_file))
        self.shell.stdin.write(f"eval {shlex.quote(command)} < /dev/null >> {output} 2>&1; echo $? > {status}\n")

    def output(self) -> str:
        """The last command's output, without the shell's reports of killed jobs, which may come at any time."""
        return re.sub(r"(?m)^\w+: line \d+: +\d+ (Killed|Terminated) .*\n", "", self.output_file.read_text())

    def status(self) -> int | None:
        """The last command's exit status, or None while it runs."""
        text = self.status_file.read_text() if self.status_file.exists() else ""
        return int(text) if text else self.shell.poll()

    def follow(self, command: Command) -> bool:
        """Whether the command does what the page shows."""
        if command.mark == "terminal":
            return self.start(command)
        return poll(STEP_SECONDS if command.mark == "repeat" else 0, lambda: self.run(command), 0.5)

    def start(self, command: Command) -> bool:
        self.type(command.text)
        has_output = poll(
            STEP_SECONDS, lambda: matches(command.shown + "...", self.output()) or self.status() is not None
        )
        return has_output and self.status() is None

    def run(self, command: Command) -> bool:
        if self.shell.poll() is not None:
            return False
        self.type(command.text)
        poll(STEP_SECONDS, lambda: self.status() is not None)
        return self.status() == 0 and matches(command.shown, self.output())


def reader_environment(home: str, programs: pathlib.Path) -> dict[str, str]:
    return package_variables() | {
        "HOME": home,
        "PATH": f"{programs}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}",
        "LANG": "C.UTF-8",
        # Without it, commands would prefer a node that is installed on this machine to that of `posthouse dev`.
        "POSTHOUSE_DATA": f"{home}/.local/state/posthouse/dev/data",
    }


def follow_page(page: pathlib.Path, programs: pathlib.Path, report: Report, transcript: TextIO) -> None:
    """Stops at the first step that fails, since the later steps build on it."""
    text = page.read_text()
    taken = [port for port in set(re.findall(r"127\.0\.0\.1:(\d{4})\b", text)) if not is_free(int(port))]
    if not report.check(f"{page.name}: its ports are free", not taken, " ".join(taken)):
        return
    with tempfile.TemporaryDirectory(prefix="tutorial-") as home, contextlib.ExitStack() as terminals:
        folder = pathlib.Path(home, "tutorial")
        folder.mkdir()
        environment = reader_environment(home, programs)
        first = terminals.enter_context(Terminal(folder, environment))
        for step in steps(text):
            if isinstance(step, File):
                (folder / step.name).write_text(step.text)
                continue
            terminal = terminals.enter_context(Terminal(folder, environment)) if step.mark == "terminal" else first
            passed = terminal.follow(step)
            transcript.write(f"$ {step.text}\n{terminal.output()}")
            if not report.check(f"{page.name}:{step.line}: {step.text.splitlines()[0]}", passed):
                print(f"The page shows:\n{step.shown}Exit status {terminal.status()}, with:\n{terminal.output()}")
                for log in sorted(folder.glob("*.log")):
                    print(f"The end of {log.name}:\n{log.read_text()[-1000:]}")
                return


def main() -> int:
    options = use_package(__doc__, pages=str(ROOT / "docs/tutorials"), transcript=os.devnull)
    folder = pathlib.Path(options.pages)
    pages = [folder / f"{name}.md" for name in options.only.split(",") if name] or sorted(folder.glob("*.md"))
    report = Report("tutorials")
    with open(options.transcript, "w", buffering=1) as transcript:
        for page in pages:
            follow_page(page, pathlib.Path(options.bin).resolve(), report, transcript)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
