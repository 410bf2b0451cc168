"""What mostly idle agents, slow calls and stored jobs cost, beside JetStream. rows.py describes the rows."""

import argparse
import collections
import contextlib
import functools
import json
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "System"))

from harness.comparison import OURS, isolate, print_table, programs, summarize, usable_nats
from harness.network import enter_own_network, ip
from harness.node import ROOT
from posthouse_system import Posthouse
from rows import ROWS, Row
from system import System

Starter = Callable[[contextlib.ExitStack], System]


def row_names(text: str) -> list[str]:
    names = text.split(",")
    if not set(names) <= ROWS.keys():
        raise argparse.ArgumentTypeError(f"the rows are {','.join(ROWS)}")
    return names


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="ops/dev/bench fleet", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("--rows", type=row_names, default=list(ROWS), help=f"some of {','.join(ROWS)} (all)")
    add("--scale", type=float, default=1, help="multiplies the size of each row (1)")
    add("--rounds", type=int, default=1, help="rounds behind each median (1)")
    add("--bin", type=programs, default=str(ROOT / ".build/release"), metavar="DIR", help="the programs and library")
    add("--baseline", type=programs, metavar="DIR", help="also run this build; DIR/python may hold its Python package")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of all nodes")
    add("--nats", default=shutil.which("nats-server"), metavar="PATH", help="nats-server (on the PATH), or `off`")
    add("-o", "--output", choices=("table", "markdown", "json"), default="table")
    return parser


def starters(options: argparse.Namespace) -> dict[str, Starter]:
    found: dict[str, Starter] = {OURS: functools.partial(Posthouse, options.bin, options.set)}
    if options.baseline:
        found["baseline"] = functools.partial(Posthouse, options.baseline, options.set)
    if options.nats:
        # nats-py is optional.
        from jetstream_system import JetStream

        found["JetStream"] = functools.partial(JetStream, options.nats)
    return found


def measure(options: argparse.Namespace, row: Row, size: int) -> list[dict[str, Any]]:
    """Each measurement has new servers, and no other system runs beside them."""
    figures: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    order = collections.deque(starters(options).items())
    for _ in range(options.rounds):
        for name, start in order:
            print(f"{name}: {row.measure.__name__}, load average {os.getloadavg()[0]:.1f}", file=sys.stderr)
            with contextlib.ExitStack() as stack:
                for figure, value in row.measure(start(stack), size).items():
                    figures[figure][name].append(value)
        order.rotate()
    return [summarize(figure, rounds) for figure, rounds in figures.items()]


def main() -> None:
    parser = make_parser()
    options = parser.parse_args()
    if not (0 < options.scale <= 1000 and options.rounds > 0):
        parser.error("--scale and --rounds must be positive, and --scale at most 1000")
    if reason := enter_own_network():
        print(f"the figures of the network include other programs' traffic: {reason}", file=sys.stderr)
    else:
        ip("link", "set", "lo", "up")
    options.nats = usable_nats(parser, options.nats)
    isolate()
    report = []
    for name in options.rows:
        size = max(1, int(ROWS[name].size * options.scale))
        results = measure(options, ROWS[name], size)
        report += [{"row": name, "size": size} | result for result in results]
        if options.output != "json":
            print_table(f"{name}: {size:,}", results, options.output)
    if options.output == "json":
        print(json.dumps({"fleet": report}))


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"bench fleet: {error}")
