#!/usr/bin/env python3
"""`posthouse dev`: agents without any setting, loopback only, restarts, taken ports, and every way to stop it."""

# /// rows
# [dev]
# shows = "posthouse dev: the manual's first program, restarts, taken ports, signals"
# tier = "ci"
# pages = true
# seconds = 180
# ///

import os
import pathlib
import re
import signal
import socket
import sys
import tempfile

from harness.backend import backend_variables
from harness.dev_shell import Dev, run
from harness.node import ROOT, Report, poll
from harness.package import SOON, use_package

SUBMIT = """import posthouse
with posthouse.BlockingAgent("caller") as agent:
    agent.submit("shout", "stored", key="one")
"""
FETCH = """import posthouse
with posthouse.BlockingAgent("caller") as agent:
    agent.skill("shout")(lambda call: call.input.upper())
    agent.start()
    print(agent.handle("shout", "one").result(wait=30))
"""


def python(program: str) -> str:
    done = run(sys.executable, "-c", program)
    return (done.stderr if done.returncode else done.stdout).strip()


def first_run(report: Report) -> dict:
    with Dev() as dev:
        report.check("three ports on loopback, whatever the variables say", dev.listeners() == ["0100007F"] * 3)
        report.check("the credential is private", dev.credential.stat().st_mode & 0o777 == 0o600)
        report.check("no secret is printed", not re.search("ph[cr]1_|sk_live_", dev.said))
        manual = (ROOT / "docs/README.md").read_text().split("```python\n")[1].split("```")[0]
        printed = next(part for part in dev.said.split("\n\n") if part.startswith("import"))
        for what, program in {"the manual's first": manual, "the printed": printed}.items():
            said = python(program)
            report.check(f"{what} program needs no setting", said == "HELLO", said)
        said = python(SUBMIT)
        report.check("a job is stored", said == "", said)
        report.check("other commands find the node", "dev/shout" in run("posthouse", "queue", "ls").stdout)
        second = run("posthouse", "dev")
        report.check("a second one is refused", second.returncode == 6 and dev.credential.exists(), second.stderr)
        report.check("Ctrl-C stops the node and removes the credential", dev.stop(signal.SIGINT) == 0 and dev.is_gone())
        return dev.facts


def later_runs(report: Report, first: dict) -> None:
    with Dev() as dev:
        report.check(
            "root and key stay", all(dev.facts[name] == first[name] for name in ("root_fingerprint", "key_id"))
        )
        report.check("the port stays if it is free", dev.facts["url"] == first["url"] or "so http gets" in dev.said)
        said = python(FETCH)
        report.check("the stored job is answered", said == "STORED", said)
        run("posthouse", "key", "revoke", first["key_id"], "--yes", "--data", dev.data)
        dev.stop(signal.SIGKILL)
        report.check("kill -9 leaves neither node nor credential", poll(SOON, dev.is_gone))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        refused = run("posthouse", "dev", "--port", port)
        report.check("a taken --port is refused", refused.returncode == 6, refused.stderr)
        dev.credential.with_name("addresses").write_text(f"READY http=127.0.0.1:{port}")
        with Dev() as dev:
            report.check("a taken port of the last run is replaced", not dev.facts["url"].endswith(port))
            report.check("a revoked key is replaced", dev.facts["key_id"] != first["key_id"])
            run("posthouse", "tenant", "delete", "dev", "--yes", "--data", dev.data).check_returncode()
            report.check("SIGTERM stops it", dev.stop(signal.SIGTERM) == 0 and dev.is_gone())
    with Dev() as dev:
        os.kill(int(dev.node.name), signal.SIGKILL)
        report.check("it fails when its node dies", dev.process.wait(SOON) == 1 and dev.is_gone())


def main() -> int:
    a = use_package(__doc__)
    report = Report("posthouse dev")
    if os.geteuid() == 0 and any(os.path.exists(f"{top}/posthouse/admin.sock") for top in ("/run", "/var/lib")):
        return report.skip("root's commands would go to this machine's own node")
    for name in list(os.environ):
        if name.startswith(("POSTHOUSE_", "XDG_")) and name not in ("POSTHOUSE_AGENT_LIBRARY", *backend_variables()):
            del os.environ[name]
    with tempfile.TemporaryDirectory() as home:
        os.environ.update(HOME=home, PATH=f"{pathlib.Path(a.bin).resolve()}:{os.environ['PATH']}")
        later_runs(report, first_run(report))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
