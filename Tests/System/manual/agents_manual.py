#!/usr/bin/env python3
"""Runs examples/shop, and the programs of the pages on calls in docs/agents."""

# /// rows
# [agents-manual]
# shows = "examples/shop, and the opening examples of docs/agents"
# pages = true
# seconds = 300
# ///

import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from harness.gateway import gateway_python
from harness.node import ROOT, Report, _die_with_parent, poll
from harness.package import SOON, use_package
from harness.proxy import reserved_address

# On these pages, the first block of Python is a program, and the first block of text is its output.
PROGRAM_PAGES = [
    "calls",
    "types",
    "streams",
    "jobs",
    "questions",
    "retries",
    "scheduling",
    "overload",
    "catalogue",
    "debugging",
]
# Further programs, each by its page and the marker before it.
MARKED_PROGRAMS = [("types", "run: schema"), ("types", "run: file"), ("scheduling", "run: session")]
SHOP = ROOT / "examples/shop"
PLANTED_FAILURE = """\
call_failed: runtime error: acme/quote has failed: KeyError: 'cocoa'
call id: ID
"""
CALL_ID = re.compile(r"\b[0-9a-f]{32}\b")


def block(page: str, language: str, marker: str = "") -> str:
    """The page's first block in this language, after the marker if one is given."""
    text = (ROOT / f"docs/agents/{page}.md").read_text()
    start = text.index(f"<!-- {marker} -->") if marker else 0
    return re.search(rf"^```{language}\n(.*?)^```$", text[start:], re.M | re.S)[1]


def shell(text: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["bash", "-euc", text], capture_output=True, text=True, timeout=120)


def is_same_output(found: str, expected: str) -> bool:
    return CALL_ID.sub("ID", found) == CALL_ID.sub("ID", expected)


@contextlib.contextmanager
def background(line: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["bash", "-c", f"exec env {line.removesuffix('&')}"], preexec_fn=_die_with_parent) as process:
        try:
            yield process
        finally:
            process.terminate()


def programs(report: Report) -> None:
    for page, marker in [(page, "") for page in PROGRAM_PAGES] + MARKED_PROGRAMS:
        pathlib.Path("example.py").write_text(block(page, "python", marker))
        done = shell("python example.py")
        passes = done.returncode == 0 and is_same_output(done.stdout, block(page, "text", marker))
        name = f"{page}.md ({marker})" if marker else f"{page}.md"
        report.check(f"the program of {name} prints what the page shows", passes, "" if passes else done)


def walkthrough(report: Report) -> None:
    done = shell(f"PYTHON=python '{SHOP}/run.sh'")
    steps = dict(re.findall(r"^== ([^\n]+)\n(.*?)(?=^== |\Z)", done.stdout, re.M | re.S))
    if not report.check("examples/shop/run.sh succeeds", done.returncode == 0, done if done.returncode else ""):
        return
    output = steps["Call the skill, and list its workers"]
    report.check(
        "two workers serve the call", all(word in output for word in ("cents=500", "shop-1", "shop-2")), output
    )
    error = steps["Order something that the shop does not sell"]
    report.check("the planted call fails", is_same_output(error, PLANTED_FAILURE), error)
    timeline = steps["Read the call's timeline as the operator"]
    report.check("the timeline names the worker", re.search(r"shop-\d, attempt 2", timeline))
    report.check("the log has the faulty line", "PRICES[call.input.product]" in steps["Find the traceback"])
    is_quoted = block("debugging", "bash") in (SHOP / "run.sh").read_text()
    report.check("a tenant can read the timeline", is_quoted and "attempt 2" in steps["Read it as the tenant"])
    report.check("the workers exit with 0 on SIGTERM", steps["Stop the workers"].count("exited with 0") == 2)


def deployment(report: Report) -> None:
    pathlib.Path("worker.py").write_text(block("workers", "python"))
    first, second, call = block("workers", "bash").splitlines()
    with background(first), background(second):
        done = shell(call)
        report.check("the worker of workers.md answers", done.stdout == "3\n", done.stderr)


def gateway(report: Report) -> None:
    with reserved_address() as address:
        page = (ROOT / "docs/agents/gateway.md").read_text().replace("127.0.0.1:8080", address)
        call, starts, job, stream = re.findall(r"^```sh\n(.*?)^```$", page, re.M | re.S)[:4]
        program = f"{gateway_python()} -m posthouse.integrations.gateway --listen {address}"
        _, worker, front = starts.replace("posthouse-gateway", program).splitlines()
        with background(worker), background(front):
            answers = poll(3 * SOON, lambda: shell(call).stdout == block("gateway", "text"), 0.5)
            report.check("curl calls through the gateway", answers, shell(call).stdout)
            output = shell(job).stdout
            report.check("curl follows a job", output.startswith('"LATER"') and output.count("succeeded") == 2, output)
            events = re.findall("^event: (.*)", shell(stream).stdout, re.M)
            report.check("curl streams a job", events == ["job", "part", "done"], events)


def tests(report: Report) -> None:
    shutil.copy(SHOP / "shop.py", ".")
    pathlib.Path("test_shop.py").write_text(block("testing", "python"))
    done = shell("PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 python -m pytest -q test_shop.py")
    report.check("the tests of testing.md pass", done.returncode == 0, done.stdout[-1500:] + done.stderr)


def main() -> int:
    a = use_package(__doc__)
    report = Report("agents-manual")
    path = f"{pathlib.Path(a.bin).resolve()}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"
    with tempfile.TemporaryDirectory() as home, contextlib.chdir(home):
        admin_socket = f"{home}/posthouse/dev/data/admin.sock"
        os.environ.update(HOME=home, XDG_STATE_HOME=home, PATH=path, POSTHOUSE_ADMIN_SOCKET=admin_socket)
        log = pathlib.Path("dev.log")
        log.touch()
        with background("posthouse dev >dev.log 2>&1"):
            if not poll(60, lambda: "Ready:" in log.read_text()):
                raise RuntimeError(log.read_text())
            programs(report)
            walkthrough(report)
            deployment(report)
            gateway(report)
        tests(report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
