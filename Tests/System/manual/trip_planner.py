#!/usr/bin/env python3
"""Runs examples/trip_planner: its script with two clusters, and its planner with specialists that fail."""

# /// rows
# [trip-planner]
# shows = "the example application: two clusters, search, a redeployment"
# tier = "ci"
# seconds = 240
# ///

import os
import pathlib
import subprocess
import sys
import threading
from collections.abc import Iterator

from harness.node import ROOT
from harness.package import Case, run_cases, use_package

FOLDER = ROOT / "examples/trip_planner"
SIGHTS = ["Belvedere Palace", "Naschmarkt", "Prater"]
TRAINS = [f"{hour:02}:10 to Vienna" for hour in (6, 8, 10, 12, 14)]


def lines_after(prefix: str, text: str) -> list[str]:
    return [line.removeprefix(prefix) for line in text.splitlines() if line.startswith(prefix)]


def redeployment(case: Case) -> None:
    programs = pathlib.Path(os.environ["POSTHOUSED"]).parent
    variables = {**os.environ, "PATH": f"{programs}:{os.environ['PATH']}", "PYTHON": sys.executable}
    # `timeout` signals the script's nodes and agents, too.
    done = subprocess.run(["timeout", "120", FOLDER / "run.sh"], env=variables, capture_output=True, text=True)
    case.check("the script succeeds", done.returncode == 0 and "Traceback" not in done.stderr, done.stderr)
    case.same(
        "the planner finds a specialist of each organisation",
        set(lines_after("found ", done.stdout)),
        {"acme/guide for sights", "globex/timetable@globex.example for trains"},
    )
    case.same(
        "the new worker takes the call over",
        lines_after("(rail worker, ", done.stdout),
        ["version 1: attempt 1 for acme@acme.example)", "version 2: attempt 2 for acme@acme.example)"],
    )
    case.same("both planners get each train once", lines_after("trains: ", done.stdout), TRAINS * 2)
    case.same("both planners get each sight once", lines_after("sights: ", done.stdout), SIGHTS * 2)


def failing_specialists(case: Case) -> None:
    import posthouse

    has_printed = threading.Event()
    credential = case.relay.credential("specialist", ["sights", "trains"])
    worker = case.enter_context(posthouse.BlockingAgent(credential=credential))

    @worker.skill("sights")
    def sights(call: posthouse.Call) -> str:
        raise posthouse.HandlerError("closed today")

    @worker.skill("trains")
    def trains(call: posthouse.Call) -> Iterator[str]:
        yield f"answer {call.attempt}"
        if call.attempt == 1:
            has_printed.wait(30)
            raise posthouse.Retry

    worker.start()
    variables = {**os.environ, "POSTHOUSE_CREDENTIAL": case.relay.credential("planner")}
    command = [sys.executable, FOLDER / "planner.py", "trip-1", "Vienna"]
    output = ""
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        for line in run.stdout:
            output += line
            if line.startswith("trains: "):
                has_printed.set()
    case.same(
        "a changed answer starts again",
        lines_after("trains: ", output),
        ["answer 1", "the answer has changed, and starts again", "answer 2"],
    )
    case.check("a failed topic is reported", run.returncode == 1 and "closed today" in output, output)


if __name__ == "__main__":
    sys.exit(run_cases("trip planner", use_package(__doc__), [redeployment, failing_specialists]))
