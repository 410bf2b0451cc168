#!/usr/bin/env python3
"""Runs the tests that run_table.py lists: `--core` for `make test`, `--counts ci` for `make test-all`,
`--counts proof` for `make proof`. Every test is a process of its own with a time limit and a node of its own on loopback.
First come those that measure time or bind fixed ports, one after another; then the others, with `--counts ci` two at a
time (--lanes).
Exit status 0: all passed. Each test, part or pytest case that was skipped gets a line that starts with `*** NOT RUN`.
  --only NAME[,NAME]  --list  --record FILE (each result becomes a row of that page's table as soon as it is there;
other rows stay)  --resume (leaves out the tests that have passed in that table)
  --http3 (the tests of OVER_HTTP3, with nodes whose gRPC address leads over HTTP/3)."""

import argparse
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

from harness import h3_node
from harness.backend import BACKENDS, use_backend
from harness.bytecode import cache_bytecode
from record import passed, record
from run_table import ALONE, CORE, CORE_OPTIONS, HEAVY, OVER_HTTP3, PROOF, PYTEST, TESTS

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SKIPPED = 77
# grpcio reads this when it is imported, which many tests do before kit/node.py sets it. With its fork handlers on, a
# program that a test starts dies now and then.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")


def run_over_http3(words: list[str], limit: float, a: argparse.Namespace, show) -> tuple[str, float, str]:
    """The same as `run`; fails when no call took the way over HTTP/3."""
    with tempfile.TemporaryDirectory(prefix="posthouse-h3-") as folder:
        h3_node.prepare(a.bin, folder)
        os.environ["POSTHOUSE_TEST_HTTP3"] = "1"
        result, seconds, detail = run(words, limit, argparse.Namespace(**vars(a) | {"bin": folder}), show)
        if result == "PASS" and not os.path.exists(f"{folder}/crossed"):
            return "FAIL", seconds, "no call crossed to HTTP/3"
        return result, seconds, detail


def command(words: list[str], a: argparse.Namespace) -> list[str]:
    """Python's arguments for a test."""
    if words[0] == PYTEST:
        return ["-m", "pytest", *words, "-v" if a.verbose else "-q", "-rfEs", "--no-fold-skipped", "--tb=short", "--color=no"]
    return [str(HERE / words[0]), *words[1:], "--counts", a.counts]


def row_name(name: str, a: argparse.Namespace) -> str:
    return name + " over HTTP/3" * a.http3


def not_run(line: str) -> str | None:
    """What this line of a script or of pytest reports as skipped."""
    match = re.match(r"  (?:SKIP .*?: (?:NOT RUN: )?|SKIPPED )(.*)", line)
    return match and match[1]


def stalled_at(lines: list[str]) -> str:
    """Shortens faulthandler's stacks for the summary, which survives when a long log is cut.

    Each thread that runs a test's code shows its innermost frame, and then its frames in the tests."""
    threads: list[str] = []
    for stack in "\n".join(lines).split("(most recent call first):")[1:]:
        frames = re.findall(r'File "(.*)", line (\d+) in ', stack)
        if own := [frame for frame in frames if frame[0].startswith((str(HERE), str(ROOT / PYTEST)))]:
            shown = dict.fromkeys(frames[:1] + own[:3])
            threads.append(" < ".join(f"{os.path.basename(file)}:{line}" for file, line in shown))
    return "".join(f"; {thread}" for thread in dict.fromkeys(threads))


def run(words: list[str], limit: float, a: argparse.Namespace, show) -> tuple[str, float, str]:
    """(result, seconds, last line)."""
    if words[0] != PYTEST and not (HERE / words[0]).exists():
        return "MISSING", 0, f"{words[0]} is not there"
    began = time.monotonic()
    process = subprocess.Popen(
        [sys.executable, "-u", "-X", "faulthandler", *command(words, a), "--bin", a.bin],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True, cwd=ROOT)
    # The test is the leader of its own process group: at its time limit it and what it started end.
    late = threading.Event()

    def stop() -> None:
        late.set()
        # Python first prints where each of its threads stands.
        process.send_signal(signal.SIGABRT)
        time.sleep(1)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    timer = threading.Timer(limit, stop)
    timer.start()
    lines: list[str] = []
    for line in process.stdout:
        line = line.rstrip()
        lines.append(line)
        if a.verbose or not line.startswith("PASS"):
            show("  " + line)
    status = process.wait()
    timer.cancel()
    seconds = time.monotonic() - began
    last = next((line for line in reversed(lines) if line.startswith(("PASS", "FAIL", "SKIP"))), "")
    if words[0] == PYTEST and lines:
        last = lines[-1].strip("= ")
    if late.is_set():
        return "FAIL", seconds, f"not done after {limit:.0f} s{stalled_at(lines)}"
    if status == SKIPPED:
        return "SKIP", seconds, last
    if status == 0 and any(line.startswith("FAIL") for line in lines):
        return "FAIL", seconds, "exit status 0 in spite of a FAIL line"
    # The summary names the first failed check, or else the exception: a long log may be cut.
    if status != 0 and last.startswith("PASS"):
        last = next(line for line in reversed(lines) if line)
    first = next((line for line in lines if line.startswith("FAIL")), last)
    return ("PASS" if status == 0 else "FAIL"), seconds, first or f"exit status {status}"


class Runs:
    """The tests of one call, in lanes, and what came of them."""

    def __init__(self, a: argparse.Namespace):
        self.a = a
        self.results: dict[str, tuple] = {}
        self.not_run: list[str] = []
        self.lock = threading.Lock()

    def one(self, test: tuple, at_once: bool) -> None:
        name, words, limits, shows = test
        if self.a.core:
            words = words + CORE_OPTIONS.get(name, [])
        said = [f"{name}: {shows}"]

        def show(line: str) -> None:
            if at_once:
                print(line, flush=True)
            said.append(line)

        if at_once:
            print(said[0], flush=True)
        limit = limits[self.a.counts == "proof"]
        result, seconds, detail = (run_over_http3 if self.a.http3 else run)(words, limit, self.a, show)
        show(f"  {result} in {seconds:.0f} s")
        with self.lock:
            if not at_once:
                print("\n".join(said), flush=True)
            skips = list(filter(None, map(not_run, said))) or ["the whole test"] * (result == "SKIP")
            self.not_run += [f"{name}: {what}" for what in skips]
            self.results[name] = (name, result, seconds, detail)
            if self.a.record:
                record(self.a.record, self.a.counts, row_name(name, self.a), shows, result, seconds, summary(detail))

    def all(self, tests: list[tuple], lanes: int) -> None:
        alone = [test for test in tests if lanes == 1 or test[0] in ALONE
                 or (test[0], self.a.counts) == ("console", "proof")]
        for test in alone:
            self.one(test, True)
        waiting = [test for test in tests if test not in alone]

        heavy = threading.Lock()

        def lane() -> None:
            while True:
                with self.lock:
                    # The heavy ones first: else both lanes would wait for one at the end.
                    mine = next((t for t in waiting if t[0] in HEAVY), None)
                    if mine is None or not heavy.acquire(blocking=False):
                        mine = next((t for t in waiting if t[0] not in HEAVY), None)
                    if mine is not None:
                        waiting.remove(mine)
                    elif not waiting:
                        return
                if mine is None:
                    time.sleep(0.2)
                    continue
                self.one(mine, False)
                if mine[0] in HEAVY:
                    heavy.release()

        threads = [threading.Thread(target=lane) for _ in range(min(lanes, len(waiting)))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()


def summary(line: str) -> str:
    line = re.sub(r"^(PASS|FAIL|SKIP) [^:]*: ", "", line)
    return line


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default=str(ROOT / ".build/release"))
    parser.add_argument("--counts", choices=["ci", "proof"], default="ci")
    parser.add_argument("--only", default="")
    parser.add_argument("--record", default="")
    parser.add_argument("--resume", action="store_true", help="leave out the tests that have passed in --record's file")
    parser.add_argument("--verbose", action="store_true", help="PASS lines too")
    parser.add_argument("--lanes", type=int, default=0, help="tests at a time; 0: 2 for ci, 1 for proof")
    parser.add_argument("--core", action="store_true", help="only the tests of `make test`")
    parser.add_argument("--http3", action="store_true")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--backend", choices=BACKENDS, help="the back end of the Python and Node.js packages")
    a = parser.parse_args()
    if a.resume and not a.record:
        parser.error("--resume requires --record FILE")
    a.bin = str(pathlib.Path(a.bin).resolve())
    wanted = [name for name in a.only.split(",") if name]
    unknown = set(wanted) - {name for name, *_ in TESTS}
    if unknown:
        print(f"no such test: {', '.join(sorted(unknown))}; --list --counts proof shows them", file=sys.stderr)
        return 2
    tests = [test for test in TESTS if (test[0] in wanted if wanted else test[0] in OVER_HTTP3 if a.http3 else
             test[0] in CORE if a.core else test[0] not in PROOF or a.counts == "proof")]
    if a.resume:
        done = passed(a.record, a.counts)
        due = [test for test in tests if row_name(test[0], a) not in done]
        print(f"{len(tests) - len(due)} tests are left out, because they have passed in {a.record}", flush=True)
        tests = due
    if a.list:
        for name, words, _, shows in tests:
            print(f"{name:21} {words[0]:24} {shows}")
        return 0
    for program in ("posthoused", "posthouse"):
        if not (pathlib.Path(a.bin) / program).exists():
            print(f"FAIL run: {a.bin}/{program} is not built (make build)")
            return 1
    # A script's background job ignores SIGINT. The programs that tests interrupt must not inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    use_backend(a.backend)
    cache_bytecode()
    runs = Runs(a)
    runs.all(tests, a.lanes or (2 if a.counts == "ci" else 1))
    results = [runs.results[test[0]] for test in tests]
    print()
    for name, result, seconds, detail in results:
        print(f"{result:8}{name:22}{seconds:6.0f} s   {summary(detail)[:150 if result == 'PASS' else 600]}")
    skipped = [name for name, result, _, _ in results if result == "SKIP"]
    for what in runs.not_run:
        print(f"*** NOT RUN in {what} ***")
    failed = [name for name, result, _, _ in results if result in ("FAIL", "MISSING")]
    print(f"\n{len(results) - len(failed) - len(skipped)} passed, {len(skipped)} skipped, "
          f"{len(failed)} failed" + (f": {', '.join(failed)}" if failed else ""))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
