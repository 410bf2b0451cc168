"""Runs a release as in production, with faults, and checks the history. Needs root.

`make soak` makes a release and runs it for an hour; `make soak RELEASE=build/release MINUTES=5` runs one round. The
soak requires PyPI for the wheels' dependencies, and uses about half a core. Run it on an otherwise idle machine,
because starved workers lose their leases. Ctrl-C stops all processes and deletes their data. The history and the
logs stay in build/soak.

To follow a failed operation, search history.jsonl for its name, such as "buyer.job.42". Its `start` entries have the
call's id for the logs. plan.py has the work, scenario.py the faults, and promises.py, evidence.py and trends.py the
checks. The soak has no MCP or A2A clients, and kills no node."""

# /// rows
# [soak]
# shows = "the release in three regions with faults: five minutes, or an hour"
# tier = "proof"
# needs = ["root", "network", "module"]
# reads = ["Tests/System/soak"]
# pages = true
# alone = true
# seconds = 1800
# full = 5400
# ///

import argparse
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import evidence
import promises
import trends
from harness.artifacts import release_folder
from harness.node import ROOT, Report, _die_with_parent, poll
from harness.wan import ISOLATED, network_obstacle
from history import FILE_NAME, History
from installation import install
from plan import ROUND_MINUTES

SHOWN_PROBLEMS = 10


def assignment(text: str) -> str:
    name, equals, _ = text.partition("=")
    if not equals or not name.isidentifier():
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form NAME=VALUE")
    return text


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="Tests/System/soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    folder: dict[str, Any] = {"type": lambda text: pathlib.Path(text).resolve(), "metavar": "FOLDER"}
    parser.add_argument("--release", **folder, help="the files of `make release`; by default they are made from --bin")
    parser.add_argument("--minutes", type=int, help=f"a multiple of {ROUND_MINUTES}; by default --counts decides")
    parser.add_argument("--out", **folder, help="a new folder for the history and the logs; by default in build/soak")
    parser.add_argument("--check", **folder, help="only check the history of an earlier run")
    parser.add_argument("--bin", **folder, default=ROOT / ".build/release", help="the built programs")
    parser.add_argument("--counts", choices=["ci", "proof"], default="ci", help="one round, or an hour")
    parser.add_argument("--keep", action="store_true", help="keep the installed release and the nodes' data")
    parser.add_argument(
        "--node-env",
        type=assignment,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="an environment variable for the nodes, such as an allocator's setting; can be repeated",
    )
    chosen = parser.parse_args()
    if chosen.minutes is None:
        chosen.minutes = 60 if chosen.counts == "proof" else ROUND_MINUTES
    if chosen.minutes <= 0 or chosen.minutes % ROUND_MINUTES:
        parser.error(f"--minutes must be a positive multiple of {ROUND_MINUTES}")
    return chosen


def soak(release: pathlib.Path, rounds: int, output: pathlib.Path, keep: bool, node_env: list[str]) -> None:
    output.mkdir(parents=True)
    home = pathlib.Path(tempfile.mkdtemp(prefix="posthouse-soak-")).resolve()
    try:
        install(release, home / "installed")
        print(f"soak: the history and the logs are in {output}", flush=True)
        # No variable of the user, such as a proxy or the path to another library, reaches the release's programs.
        environment = {"PATH": os.environ["PATH"], "HOME": str(home), "PYTHONPATH": str(ROOT / "Tests/System")}
        arguments = [str(home / "installed"), str(output), str(rounds), *node_env]
        # An exception here kills `unshare`, and with it every process in its namespaces.
        subprocess.run(
            [*ISOLATED, sys.executable, ROOT / "Tests/System/soak/scenario.py", *arguments],
            cwd=home,
            env=environment,
            stdin=subprocess.DEVNULL,
            start_new_session=True,
            preexec_fn=_die_with_parent,
        )
    finally:
        if keep:
            print(f"soak: the installed release and the data are in {home}")
        else:
            # A node that is being killed may still write for a moment.
            poll(30, lambda: is_removed(home))


def is_removed(folder: pathlib.Path) -> bool:
    shutil.rmtree(folder, ignore_errors=True)
    return not folder.exists()


def check(report: Report, output: pathlib.Path) -> int:
    history = History().read(output)
    if len(history.find("plan")) != 1:
        sys.exit(f"soak: {output / FILE_NAME} is not the history of one run")
    print(*trends.table(history), sep="\n")
    for find_problems in (*promises.CHECKS, *evidence.CHECKS, *trends.CHECKS):
        problems = list(find_problems(history))
        report.check(str(find_problems.__doc__), not problems, f"problems: {len(problems)}" if problems else "")
        for problem in problems[:SHOWN_PROBLEMS]:
            print(f"     {problem}")
    operations, jobs, starts = (len(history.find(event)) for event in ("begin", "stored", "start"))
    minutes = sum(phase["at"] - phase["began"] for phase in history.find("phase")) / 60
    report.number(f"{operations} operations, {jobs} of them jobs, and {starts} starts in {minutes:.0f} minutes")
    return report.finish()


def main() -> int:
    chosen = options()
    report = Report("soak")
    if chosen.check:
        return check(report, chosen.check)
    if reason := network_obstacle("node", "openssl"):
        return report.skip(f"NOT RUN: {reason}")
    output = chosen.out or ROOT / "build/soak" / time.strftime("%Y-%m-%d-%H%M%S")
    release = chosen.release or release_folder(chosen.bin)
    soak(release, chosen.minutes // ROUND_MINUTES, output, chosen.keep, chosen.node_env)
    return check(report, output)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("soak: interrupted", file=sys.stderr)
        sys.exit(130)
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"soak: {error}")
