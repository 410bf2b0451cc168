"""The cost of the WebAssembly module beside the native library.

The back ends take turns, and use a credential. The rows `rate`, `single` and `large` are the CPU time of all threads
for an echo, and fail above twice the native time. The row `message` is the same for a channel's message in Python,
and fails above three times. The row `start` is the time from a process's start to its first result, and fails above
one second. The row `cold` is the same with an empty cache, and has no limit."""

import argparse
import contextlib
import functools
import os
import pathlib
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from statistics import median

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "System"))

from harness.backend import BACKENDS, use_backend
from harness.bytecode import cache_bytecode
from harness.certificates import certificates
from harness.node import ROOT
from harness.package import use_programs
from harness.ports import free_port

HERE = pathlib.Path(__file__).resolve().parent
# The title, and the calls of a round, those in flight, and their bytes.
CALL_ROWS = {
    "rate": ("1 KiB, 64 in flight", "3000 64 1024"),
    "single": ("1 KiB, 1 in flight", "400 1 1024"),
    "large": ("1 MB, 1 in flight", "16 1 1000000"),
}
# The messages of a round, those in flight, and their bytes.
MESSAGES = "2000 64 1024"
ROWS = [*CALL_ROWS, "message", "start", "cold"]
MOST_CPU_RATIO = 2.0
MOST_MESSAGE_RATIO = 3.0
MOST_START_SECONDS = 1.0

# The seconds of each round, by back end.
Rounds = dict[str, list[float]]


@contextlib.contextmanager
def running_node(is_plain: bool) -> Iterator[None]:
    """Starts a node, and leads the agents of child processes to it."""
    from posthouse.testing import Relay

    with tempfile.TemporaryDirectory() as folder:
        ca, certificate, key = certificates(folder)
        address = f"127.0.0.1:{free_port()}"
        tls = {"tls.cert": certificate, "tls.key": key, "http_tls": address, "grpc_tls": "127.0.0.1:0"}
        with Relay(settings={} if is_plain else tls) as relay:
            os.environ["POSTHOUSE_CREDENTIAL"] = relay.credential("bench", serves="echo-*")
            os.environ["BENCH_MEMBERS_CREDENTIAL"] = relay.credential("member-*")
            os.environ["POSTHOUSE_URL"] = relay.api_url if is_plain else f"https://{address}"
            os.environ["POSTHOUSE_AUTHORITY"] = ca
            os.environ["XDG_STATE_HOME"] = folder
            yield


@contextlib.contextmanager
def running_agent(command: list[str], backend: str, **variables: str) -> Iterator[Callable[[str], float]]:
    """Waits for the agent's first result, and yields a function that has it run a round."""
    environment = os.environ | variables | {"POSTHOUSE_BACKEND": backend}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as agent:
        if agent.stdout.readline().strip() != backend:
            raise SystemExit(f"{command[1]} does not run on the back end {backend}")

        def run_round(work: str) -> float:
            print(work, file=agent.stdin, flush=True)
            return float(agent.stdout.readline())

        yield run_round


def turns(rounds: int) -> Iterator[str]:
    """The back ends take turns, so that a change of the machine's load affects both."""
    for number in range(rounds):
        yield from reversed(BACKENDS) if number % 2 else BACKENDS


def measure_calls(command: list[str], work: str, rounds: int) -> Rounds:
    seconds: Rounds = {backend: [] for backend in BACKENDS}
    with contextlib.ExitStack() as stack:
        agents = {backend: stack.enter_context(running_agent(command, backend)) for backend in BACKENDS}
        for backend in turns(2):
            agents[backend](work)
        for backend in turns(rounds):
            seconds[backend].append(agents[backend](work))
    return seconds


def children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure_starts(command: list[str], rounds: int, **variables: str) -> tuple[Rounds, Rounds]:
    """The time until the first result, and the CPU time of the whole process."""
    waits: Rounds = {backend: [] for backend in BACKENDS}
    cpu: Rounds = {backend: [] for backend in BACKENDS}
    for backend in turns(rounds):
        used = children_cpu()
        began = time.monotonic()
        with running_agent(command, backend, **variables):
            waits[backend].append(time.monotonic() - began)
        cpu[backend].append(children_cpu() - used)
    return waits, cpu


def ratio(seconds: Rounds) -> float:
    return median(wasm / native for native, wasm in zip(seconds["native"], seconds["wasm"], strict=True))


def show(language: str, title: str, seconds: Rounds) -> None:
    figures = " | ".join(f"{median(seconds[backend]) * 1e3:,.2f}" for backend in BACKENDS)
    print(f"| {language}: {title} | {figures} | {ratio(seconds):.2f} |", flush=True)


def run_row(language: str, command: list[str], row: str, rounds: int) -> bool:
    """Prints the row, and returns whether it is within its limit."""
    report = functools.partial(show, language)
    if row in CALL_ROWS:
        title, work = CALL_ROWS[row]
        seconds = measure_calls(command, work, rounds)
        report(f"CPU of a call, {title}", seconds)
        return ratio(seconds) <= MOST_CPU_RATIO
    if row == "message":
        seconds = measure_calls([sys.executable, str(HERE / "members.py")], MESSAGES, rounds)
        report("CPU of a channel's message, 1 KiB, 64 in flight", seconds)
        return ratio(seconds) <= MOST_MESSAGE_RATIO
    if row == "cold":
        with tempfile.TemporaryDirectory() as empty:
            waits, cpu = measure_starts(command, 1, POSTHOUSE_CACHE_DIR=empty)
    else:
        # This fills the cache.
        measure_starts(command, 1)
        waits, cpu = measure_starts(command, rounds)
    title = "cold start" if row == "cold" else "cached start"
    report(title, waits)
    report(f"CPU of a {title}", cpu)
    return row == "cold" or median(waits["wasm"]) < MOST_START_SECONDS


def main() -> None:
    parser = argparse.ArgumentParser("backendbench", description=__doc__)
    parser.add_argument("--bin", type=pathlib.Path, default=ROOT / ".build/release", help="the programs and library")
    parser.add_argument("--package", type=pathlib.Path, default=ROOT / "build/node/package", help="that of Node.js")
    parser.add_argument("--languages", nargs="+", choices=["python", "node"], default=["python", "node"])
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument("--rounds", type=int, choices=range(1, 100), default=7, metavar="N")
    parser.add_argument("--plain", action="store_true", help="use no TLS")
    options = parser.parse_args()
    cache_bytecode()
    use_programs(options.bin.resolve(), str(ROOT / "python"))
    use_backend("wasm")
    commands = {
        "python": [sys.executable, str(HERE / "agent.py")],
        "node": ["node", str(HERE / "agent.cjs"), str(options.package.resolve())],
    }
    print(f"Load average: {os.getloadavg()[0]:.1f}\n\n| | native, ms | module, ms | ratio |\n|---|--:|--:|--:|")
    missed = []
    with running_node(options.plain):
        for language in options.languages:
            for row in options.rows:
                if row == "message" and language != "python":
                    continue
                if not run_row(language, commands[language], row, options.rounds):
                    missed.append(f"{language} {row}")
    if missed:
        raise SystemExit(f"beyond the limit: {', '.join(missed)}")


main()
