"""The measurements. Each runs once on one system, and returns its figures by name."""

import contextlib
import pathlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from counts import counts
from harness.usage import Usage, cpu_seconds
from systems import START_SECONDS, Posthouse, System
from workload import LARGE, TOKENS, TOKENS_A_SECOND, parts_of

# About a second's messages. The sender and the reader have to agree on a count.
MESSAGES_A_SECOND = 3_000


def thread_files(pids, name):
    """The words of a file in /proc, for each thread of the processes."""
    for pid in pids:
        for path in pathlib.Path(f"/proc/{pid}/task").glob(f"*/{name}"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                yield path.read_text().split()


def cpu_us(pids):
    return sum(map(cpu_seconds, pids)) * 1e6


class Meter:
    """The CPU time of the servers and the given agents, and the servers' writes to disk, since it was made."""

    def __init__(self, system, **agents):
        self.servers = system.pids
        self.groups = {"servers'": system.pids} | {f"{role}'s": [agent.pid] for role, agent in agents.items()}
        self.cpu_before = {name: cpu_us(pids) for name, pids in self.groups.items()}
        self.written_before = Usage.of(self.servers).written

    def cpu(self, count, unit):
        used = {name: cpu_us(pids) - self.cpu_before[name] for name, pids in self.groups.items()}
        used["all"] = sum(used.values())
        return {f"{name} CPU, us/{unit}": value / count for name, value in used.items()}

    def written(self):
        return Usage.of(self.servers).written - self.written_before


def meter_calls(system):
    return Meter(system, caller=system.caller, worker=system.worker)


def titled(title, figures):
    return {f"{title}: {name}": value for name, value in figures.items()}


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
    """The servers' system calls before any agent connects. `perf stat` counts them, which requires root."""
    figures = {"idle: servers' system calls/s": count_system_calls(system.pids, options.secs)}
    if etcd := [pid for words in thread_files(system.pids, "children") for pid in words]:
        figures["idle: etcd's system calls/s"] = count_system_calls(etcd, options.secs)
    return {name: value for name, value in figures.items() if value is not None}


def latency(system, options):
    """Echoes of 1 KiB, one at a time."""
    result = repeat(system, "echo", 1, options.secs)
    return {f"1 in flight: {name}, us": result[name] * 1e6 for name in ("p50", "p99")}


def rate(system, options):
    """Echoes of 1 KiB, with 64 in flight."""
    meter = meter_calls(system)
    result = repeat(system, "echo", 64, options.secs)
    figures = {"calls/s": result["rate"], "p99, us": result["p99"] * 1e6}
    return titled("64 in flight", figures | meter.cpu(result["calls"], "call"))


def jobs(system, options):
    """Echoes with idempotency keys, while every server syncs."""
    alone = repeat(system, "job", 1, options.secs / 3)
    meter = meter_calls(system)
    result = repeat(system, "job", system.jobs_in_flight, options.secs)
    figures = {"jobs/s": result["rate"]} | meter.cpu(result["calls"], "job")
    return {"1 job in flight: p50, us": alone["p50"] * 1e6} | titled("64 jobs in flight", figures)


def visits(system, options):
    """An agent connects, calls and closes, in a running process."""
    meter = Meter(system, caller=system.caller)
    settings = system.settings["newcomer"] | {"first_request": system.first_request}
    result = system.caller.ask(["visit", settings, options.secs], options.secs + START_SECONDS)
    return titled("visit", {"p50, ms": result["p50"] * 1e3} | meter.cpu(result["visits"], "visit"))


def prompt(system, options):
    """Requests of 100 kB, with results of 1 KiB."""
    alone = repeat(system, "prompt", 1, options.secs / 3)
    meter = meter_calls(system)
    result = repeat(system, "prompt", 16, options.secs)
    figures = {"calls/s": result["rate"]} | meter.cpu(result["calls"], "call")
    figures["disk, kB/call"] = meter.written() / result["calls"] / 1e3
    return {"1 prompt: p50, us": alone["p50"] * 1e6} | titled("16 prompts", figures)


def tokens(system, options):
    """32 calls whose results have 200 parts of 6 bytes."""
    return {"32 bursts: tokens/s": repeat(system, "tokens", 32, options.secs)["rate"] * len(parts_of(TOKENS))}


def paced_streams(system, streams, seconds):
    each = max(1, round(seconds * TOKENS_A_SECOND))
    meter = meter_calls(system)
    result = system.caller.ask(["read_paced", streams, each], 10 * seconds + START_SECONDS)
    figures = {f"delay {name}, ms": result[name] * 1e3 for name in ("p50", "p99")}
    figures |= meter.cpu(streams * each, "token")
    figures["disk, B/token"] = meter.written() / (streams * each)
    return titled(f"{streams:,} streams", figures)


def paced(system, options):
    """100 streams of 40 tokens a second."""
    return paced_streams(system, 100, 2 * options.secs)


def crowd(system, options):
    """1,000 streams of 40 tokens a second."""
    return paced_streams(system, 1_000, 2 * options.secs)


def channel(system, options):
    """One sender and one reader, with `send` and with the blocking `post`."""
    figures = {}
    count = max(1, round(options.secs * MESSAGES_A_SECOND))
    # `post` has a window of 256 messages.
    for title, interface, window in (("send", "Sending", 32), ("post", "Posting", 256)):
        sender, reader = system.open_channel(interface, window)
        meter = Meter(system, sender=sender, reader=reader)
        began = time.monotonic()
        sender.tell(["send", count])
        reader.ask(["read", count], 10 * options.secs + START_SECONDS)
        sender.read_line()
        figures |= titled(title, {"messages/s": count / (time.monotonic() - began)} | meter.cpu(count, "message"))
    return figures


def large(system, _):
    """One result of 64 MiB, in parts of 512 KiB."""
    mebibytes = sum(map(len, parts_of(LARGE))) >> 20
    return {f"result of {mebibytes} MiB: MiB/s": mebibytes / repeat(system, "large", 1, 0)["p50"]}


def start(system, _):
    """A new process makes one call."""
    since_start = []
    since_import = []
    for _ in range(3):
        began = time.monotonic()
        newcomer, seconds = system.start_agent("caller", system.settings["newcomer"])
        since_start.append(time.monotonic() - began)
        since_import.append(seconds)
        newcomer.stop()
    return {
        "first result: ms from process start": statistics.median(since_start) * 1e3,
        "first result: ms after imports": statistics.median(since_import) * 1e3,
    }


def backlog(system, options):
    """1,000 and 100,000 calls wait for a worker."""
    figures = {}
    for depth in (1_000, 10_000 if options.quick else 100_000):
        system.worker.stop()
        before = cpu_us(system.pids)
        system.caller.ask(["enqueue", depth], 900)
        system.start_worker()
        system.caller.ask(["collect"], 900)
        figures[f"{depth} waiting: servers' CPU, us/call"] = (cpu_us(system.pids) - before) / depth
    return figures


class Row(NamedTuple):
    measure: Callable
    # Rows with the same word here share their servers. A row that counts disk bytes, or leaves many, has its own.
    servers: str
    # The sizes of the clusters on which the row runs by default.
    nodes: tuple[int, ...] = (1, 3)
    syncs: bool = False
    has_peers: bool = True

    def applies_to(self, system: System) -> bool:
        if not self.has_peers:
            return isinstance(system, Posthouse)
        return system.stores_results or self.measure in (latency, rate)


# In the order of a run. `idle` requires servers that have had no agent yet.
ROWS = {
    "idle": Row(idle, "shared"),
    "start": Row(start, "shared", nodes=(1,)),
    "latency": Row(latency, "shared"),
    "rate": Row(rate, "shared"),
    "counts": Row(counts, "shared", nodes=(1,), has_peers=False),
    "visits": Row(visits, "shared", nodes=(1,)),
    "tokens": Row(tokens, "shared", nodes=(1,)),
    "large": Row(large, "shared", nodes=(1,)),
    "jobs": Row(jobs, "jobs", syncs=True),
    "paced": Row(paced, "paced", nodes=(1,)),
    "crowd": Row(crowd, "crowd", nodes=(1,)),
    "channel": Row(channel, "channel", nodes=(1,)),
    "prompt": Row(prompt, "prompt", nodes=(1,)),
    "backlog": Row(backlog, "backlog", has_peers=False),
}
