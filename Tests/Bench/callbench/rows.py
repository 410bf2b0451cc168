"""The measurements. Each runs once on one system, and returns its figures by name."""

import contextlib
import pathlib
import subprocess
import sys
import time

from systems import START_SECONDS, Posthouse, TaskQueue
from workload import LARGE, PARTS, TOKENS


def thread_files(pids, name):
    """The words of a file in /proc, for each thread of the processes."""
    for pid in pids:
        for path in pathlib.Path(f"/proc/{pid}/task").glob(f"*/{name}"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                yield path.read_text().split()


def cpu_us(pids):
    return sum(int(words[0]) for words in thread_files(pids, "schedstat")) / 1000


def repeat(system, request, in_flight, seconds):
    return system.caller.ask(["repeat", request, in_flight, seconds], seconds + START_SECONDS)


def count_system_calls(pids, seconds):
    """System calls a second, or None if perf cannot count them."""
    command = ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", ",".join(map(str, pids))]
    try:
        report = subprocess.run([*command, "--", "sleep", str(seconds)], capture_output=True, text=True).stderr
    except FileNotFoundError:
        report = ""
    counts = [line.split(",")[0] for line in report.splitlines() if ",raw_syscalls:sys_enter," in line]
    if not counts or counts[0] == "<not supported>":
        print("NOT RUN: counting system calls requires perf and root", file=sys.stderr)
        return None
    # perf has no count for a process that has slept throughout.
    return 0 if counts[0] == "<not counted>" else int(counts[0]) / seconds


def idle(system, options):
    figures = {"idle: servers' system calls/s": count_system_calls(system.pids, options.secs)}
    if etcd := [pid for words in thread_files(system.pids, "children") for pid in words]:
        figures["idle: etcd's system calls/s"] = count_system_calls(etcd, options.secs)
    return {name: value for name, value in figures.items() if value is not None}


def latency(system, options):
    result = repeat(system, "echo", 1, options.secs)
    return {f"1 in flight: {name}, us": result[name] * 1e6 for name in ("p50", "p99")}


def rate(system, options):
    groups = {"caller's": [system.caller.pid], "servers'": system.pids, "worker's": [system.worker.pid]}
    before = {name: cpu_us(pids) for name, pids in groups.items()}
    result = repeat(system, "echo", 64, options.secs)
    figures = {"64 in flight: calls/s": result["rate"], "64 in flight: p99, us": result["p99"] * 1e6}
    for name, pids in groups.items():
        figures[f"64 in flight: {name} CPU, us/call"] = (cpu_us(pids) - before[name]) / result["calls"]
    return figures


def jobs(system, options):
    alone = repeat(system, "job", 1, options.secs / 3)
    pids = [system.caller.pid, system.worker.pid, *system.pids]
    before = cpu_us(pids)
    result = repeat(system, "job", 64, options.secs)
    return {
        "1 job in flight: p50, us": alone["p50"] * 1e6,
        "64 jobs in flight: jobs/s": result["rate"],
        "64 jobs in flight: all CPU, us/job": (cpu_us(pids) - before) / result["calls"],
    }


def tokens(system, options):
    return {"32 streams: tokens/s": repeat(system, "tokens", 32, options.secs)["rate"] * len(PARTS[TOKENS])}


def large(system, _):
    mebibytes = sum(map(len, PARTS[LARGE])) >> 20
    return {f"result of {mebibytes} MiB: MiB/s": mebibytes / repeat(system, "large", 1, 0)["p50"]}


def start(system, _):
    began = time.perf_counter()
    newcomer, since_import = system.start_agent("caller", system.settings["newcomer"])
    since_start = time.perf_counter() - began
    newcomer.stop()
    return {
        "first result: ms from process start": since_start * 1e3,
        "first result: ms after imports": since_import * 1e3,
    }


def backlog(system, options):
    figures = {}
    for depth in (1_000, 10_000 if options.quick else 100_000):
        system.worker.stop()
        before = cpu_us(system.pids)
        system.caller.ask(["enqueue", depth], 900)
        system.start_worker()
        system.caller.ask(["collect"], 900)
        figures[f"{depth} waiting: servers' CPU, us/call"] = (cpu_us(system.pids) - before) / depth
    return figures


def applies(row, system):
    if isinstance(system, TaskQueue):
        return row is jobs
    if row in (jobs, backlog):
        return isinstance(system, Posthouse)
    return system.stores_results or row in (latency, rate)


# In the order of a run: those that leave much for the disk to write come last.
ROWS = {row.__name__: row for row in (idle, start, latency, rate, tokens, jobs, large, backlog)}
