"""What the tests with libp2p peers share: a network namespace of their own, and peers that are driven by lines."""

import os
import pathlib
import shutil
import subprocess
import sys

from harness.node import ROOT, Report

PROGRAMS = ROOT / ".venv-p2p/bin"


class Peer:
    """A peer that takes a line for each call and answers with one. Its first line is its address."""

    def __init__(self, *command: str | pathlib.Path) -> None:
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.address = self.answer().removeprefix("ok ")
        self.id = self.address.split("/")[-1]

    def answer(self) -> str:
        assert self.process.stdout
        return self.process.stdout.readline().strip()

    def tell(self, line: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def call(self, line: str) -> str:
        self.tell(line)
        return self.answer()

    def end(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.process.wait(10)


def python_peer(*arguments: str) -> Peer:
    return Peer(PROGRAMS / "python", ROOT / "Tests/System/harness/p2p_python.py", *arguments)


def move_out(report: Report, *, others: bool = True, installer: str = "ops/dev/p2p_venv") -> int | None:
    """Goes on in a network namespace of its own, where nothing can reach another machine. Returns the exit status when
    there can be none. `others`: other implementations are needed there, which `installer` brings."""
    if os.geteuid() != 0 or shutil.which("ip") is None or shutil.which("unshare") is None:
        return report.skip("NOT RUN: needs root, ip and unshare for a network namespace")
    if os.environ.get("POSTHOUSE_NET") != "1":
        wanted = [str(ROOT / installer)] if others else ["true"]
        done = subprocess.run(wanted, capture_output=True, text=True)
        if done.returncode != 0:
            return report.skip("NOT RUN: " + (done.stderr.strip().splitlines() or [installer + " failed"])[-1])
        if subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode != 0:
            return report.skip("NOT RUN: network namespaces are not allowed here")
        os.environ["POSTHOUSE_NET"] = "1"
        os.execvp("unshare", ["unshare", "--net", sys.executable, "-u", *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return None
