"""Calls from Python to Python, beside JetStream, Celery and Taskiq. See docs/contributing/benchmarking.md."""

import argparse
import collections
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "System"))

from harness.comparison import OURS, isolate, print_table, programs, summarize, usable_nats
from harness.node import ROOT
from rows import ROWS, applies, idle, jobs, repeat
from systems import JetStream, Posthouse, TaskQueue

# Seconds for new servers to come to rest before the row `idle`.
REST_SECONDS = 8
WARM_UP_SECONDS = 0.5
TASK_QUEUES = {"Celery": "celery_client", "Taskiq": "taskiq_client"}


def row_list(text):
    names = text.split(",")
    if not set(names) <= ROWS.keys():
        raise argparse.ArgumentTypeError(f"the rows are {','.join(ROWS)}")
    return [row for name, row in ROWS.items() if name in names]


def parse_options():
    parser = argparse.ArgumentParser(prog="ops/dev/bench calls", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    usual = ",".join(name for name in ROWS if name != "backlog")
    add("--rows", type=row_list, default=usual, help=f"some of {','.join(ROWS)} (all but backlog)")
    add("--nodes", type=int, choices=(1, 3), help="only one node, or only three (both)")
    add("--quick", action="store_true", help="three rounds of one second, and a smaller backlog")
    add("--secs", type=float, help="seconds of each measurement (3)")
    add("--rounds", type=int, help="rounds behind each median (7)")
    add(
        "--bin", type=programs, default=str(ROOT / ".build/release"), metavar="DIR", help="the programs and the library"
    )
    add("--baseline", type=programs, metavar="DIR", help="also run this build; DIR/python may hold its Python package")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of all nodes")
    add("--baseline-set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the baseline's nodes")
    add("--plain", action="store_true", help="agents use an API key and no TLS")
    add("--nats", default=shutil.which("nats-server"), metavar="PATH", help="nats-server (on the PATH), or `off`")
    add("--redis", default=shutil.which("redis-server"), metavar="PATH", help="redis-server (on the PATH), or `off`")
    add("--data", type=os.path.abspath, metavar="DIR", help="where data directories are made (the temporary directory)")
    add("-o", "--output", choices=("table", "markdown", "json"), default="table")
    options = parser.parse_args()
    if options.secs is None:
        options.secs = 1 if options.quick else 3
    if options.rounds is None:
        options.rounds = 3 if options.quick else 7
    if not (0 < options.secs <= 600 and options.rounds > 0):
        parser.error("--secs and --rounds must be positive, and --secs at most 600")
    options.nats = usable_nats(parser, options.nats)
    if options.nats and options.nodes != 1 and nats_version(options.nats) < (2, 11):
        parser.error("--nats: placing the leaders on three nodes requires nats-server 2.11 or newer")
    if options.redis == "off" or options.nodes == 3 or jobs not in options.rows:
        options.redis = None
    elif not options.redis:
        print("NOT RUN: Celery and Taskiq require redis-server", file=sys.stderr)
    elif not shutil.which(options.redis):
        parser.error(f"--redis: {options.redis} is not a program")
    return options


def nats_version(program):
    version = subprocess.check_output([program, "--version"], text=True).partition(": v")[2]
    return tuple(int(number) for number in version.split(".")[:2] if number)


def start_servers(stack, options, nodes):
    systems = {OURS: Posthouse(stack, options, nodes, options.bin, options.set)}
    if options.baseline or options.baseline_set:
        settings = options.set + options.baseline_set
        systems["baseline"] = Posthouse(stack, options, nodes, options.baseline or options.bin, settings)
    if options.nats:
        systems["JetStream"] = JetStream(stack, options, nodes)
    if options.redis and nodes == 1:
        systems |= {name: TaskQueue(stack, options, client) for name, client in TASK_QUEUES.items()}
    return systems


def start_agents(systems):
    for system in systems.values():
        system.start_worker()
    if "JetStream" in systems:
        systems["JetStream, unstored"] = systems["JetStream"].with_unstored_results()
    for name, system in systems.items():
        system.start_caller()
        repeat(system, system.first_request, 4, WARM_UP_SECONDS)
        print(f"{name}: caller {system.caller.pid}, worker {system.worker.pid}, servers {system.pids}", file=sys.stderr)


def measure(options, nodes):
    """Returns the value of each round, by figure and system."""
    figures = collections.defaultdict(lambda: collections.defaultdict(list))
    with contextlib.ExitStack() as stack:
        systems = start_servers(stack, options, nodes)
        for row in options.rows:
            if row is idle:
                time.sleep(REST_SECONDS)
            elif not systems[OURS].caller:
                start_agents(systems)
            print(f"nodes {nodes}, row {row.__name__}, load average {os.getloadavg()[0]:.1f}", file=sys.stderr)
            order = collections.deque(name for name, system in systems.items() if applies(row, system))
            for _ in range(options.rounds):
                for name in order:
                    for figure, value in row(systems[name], options).items():
                        figures[figure][name].append(value)
                order.rotate()
    return figures


def print_tables(title, results, form):
    """The task queues get a table of their own, because they share no row with JetStream."""
    of_task_queues = [result for result in results if result["medians"].keys() & TASK_QUEUES]
    for table in filter(None, ([result for result in results if result not in of_task_queues], of_task_queues)):
        print_table(title, table, form)


def main():
    options = parse_options()
    isolate()
    report = []
    for nodes in [options.nodes] if options.nodes else [1, 3]:
        results = [summarize(figure, rounds) for figure, rounds in measure(options, nodes).items()]
        report += [{"nodes": nodes} | result for result in results]
        if options.output != "json":
            print_tables("one node" if nodes == 1 else "three nodes", results, options.output)
    if options.output == "json":
        print(json.dumps({"seconds": options.secs, "calls": report}))


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"bench calls: {error}")
