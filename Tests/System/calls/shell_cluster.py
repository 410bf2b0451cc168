#!/usr/bin/env python3
"""`posthouse skill` over TLS on three nodes. Each process has an empty home and only its credential.

Calls are answered while one of two replicas is frozen, and a job outlasts both replicas and its queue's node."""

# /// rows
# [shell-cluster]
# shows = "posthouse skill over TLS: a frozen replica and a failover"
# cores = 1
# seconds = 420
# ///

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile

from harness.credentials import Root
from harness.deployment import Deployment, deployed
from harness.node import Report, arguments, poll


class Shell(contextlib.ExitStack):
    def __init__(self, programs: str, site: Deployment) -> None:
        super().__init__()
        root = Root(programs, site.folder, site.cluster["n1"].admin, ",".join(site.urls))
        self._worker = root.create("shouter", "--serve", "shout", "--ca", site.authority)
        self._caller = root.create("shop", "--ca", site.authority)
        self._program = f"{programs}/posthouse"

    def _start(self, credential: str, *words: str) -> subprocess.Popen:
        home = self.enter_context(tempfile.TemporaryDirectory())
        variables = {"HOME": home, "PATH": os.defpath, "POSTHOUSE_CREDENTIAL": credential}
        line = [self._program, "skill", *words]
        process = self.enter_context(subprocess.Popen(line, env=variables, stdout=subprocess.PIPE, text=True))
        self.callback(process.kill)
        return process

    def serve(self) -> subprocess.Popen:
        options = ["--description", "Writes capital letters", "--lease", "4s"]
        return self._start(self._worker, "serve", "shout", *options, "--", "tr", "a-z", "A-Z")

    def run(self, *words: str) -> str:
        return self._start(self._caller, *words).communicate(timeout=90)[0].strip()

    def finds(self, workers: int) -> bool:
        def found() -> list[tuple[str, bool, int]]:
            skills = json.loads(self.run("search", "capitals", "-o", "json") or "[]")
            return [(one["name"], one["verified"], one["workers"]) for one in skills]

        return poll(60, lambda: found() == [("acme/shout", True, workers)], 0.3)


def main() -> int:
    a = arguments(__doc__)
    report = Report("shell-cluster")
    with deployed(a) as site, Shell(a.bin, site) as shell:
        replicas = [shell.serve(), shell.serve()]
        report.check("a search shows the verified skill with two workers", shell.finds(2))
        replicas[0].send_signal(signal.SIGSTOP)
        answers = [shell.run("call", "shout", word) for word in ("one", "two", "three")]
        report.check("calls are answered beside a frozen replica", answers == ["ONE", "TWO", "THREE"], answers)
        report.check("the frozen replica is not counted", shell.finds(1))
        for replica in replicas:
            replica.kill()
        report.check("the skill stays listed without workers", shell.finds(0))
        key = shell.run("submit", "shout", "later", "-o", "name")
        site.cluster[site.owner("shout")].kill9()
        shell.serve()
        result = shell.run("result", "shout", key)
        report.check("a new replica answers the job after a failover", result == "LATER", result)
        report.check("a search works with a node down", shell.finds(1))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
