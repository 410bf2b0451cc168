"""Runs the rows of the table of checks that have not passed on today's sources, and prints their results.

It first installs and builds what these rows require. Results and logs are in build/verdict.
"""

import argparse
import difflib
import fcntl
import fnmatch
import signal
import sys
import tempfile
import time
from pathlib import Path

from runner import verdict
from runner.execution import Execution
from runner.rows import TIERS, DeclarationError, Row
from runner.table import Table
from runner.verdict import State


class UsageError(Exception):
    """The command line names something that does not exist."""


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="ops/dev/test", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="names, or patterns such as 'queue-*', of any tier")
    parser.add_argument("--tier", choices=TIERS, help="all rows up to this tier; without a ROW, the default is test")
    parser.add_argument("--shard", help="only the rows of this area")
    parser.add_argument("--again", action="store_true", help="also run the rows that have passed")
    parser.add_argument("--optimised", action="store_true", help="use the optimised build for the unoptimised rows too")
    parser.add_argument("--stop", action="store_true", help="stop at the first failure")
    parser.add_argument("--bin", type=Path, help="run on the programs of this folder; builds and stores nothing")
    parser.add_argument("--list", action="store_true", help="only print the rows, with their commands")
    parser.add_argument("--verdict", action="store_true", help="only print the whole table, and judge it")
    return parser.parse_args()


def select(rows: list[Row], patterns: list[str], tier: str | None, shard: str | None) -> list[Row]:
    names = [row.name for row in rows]
    for pattern in patterns:
        if not fnmatch.filter(names, pattern):
            similar = "".join(f"; did you mean {name}?" for name in difflib.get_close_matches(pattern, names, n=1))
            raise UsageError(f"there is no row {pattern}{similar}")
    areas = sorted({row.area for row in rows})
    if shard and shard not in areas:
        raise UsageError(f"there is no shard {shard}; the shards are {', '.join(areas)}")
    tier = tier or (TIERS[-1] if patterns else TIERS[0])
    chosen = [
        row
        for row in rows
        if row.is_in(tier)
        and row.area == (shard or row.area)
        and any(fnmatch.fnmatch(row.name, pattern) for pattern in patterns or ["*"])
    ]
    if not chosen:
        raise UsageError(f"none of these rows is in the tier {tier}" + (f" and the shard {shard}" if shard else ""))
    return chosen


def print_verdict(table: Table) -> bool:
    required = [table.standing(row) for row in table.rows if row.is_in("all")]
    proofs = [table.standing(row) for row in table.rows if not row.is_in("all")]
    print(f"Rows of make proof, which the verdict does not require:\n{verdict.table(proofs)}\n")
    print(f"Rows up to make test-all:\n{verdict.table(required)}\n")
    has_passed = all(one.state.is_accepted for one in required)
    print(f"make proof: {verdict.count(proofs)}")
    print(f"{'PASSED' if has_passed else 'NOT PASSED'} on {table.commit}: {verdict.count(required)}")
    return has_passed


def run_rows(table: Table, rows: list[Row], options: argparse.Namespace) -> bool:
    began = time.monotonic()
    due = [row for row in rows if options.again or not table.standing(row).state.is_accepted]
    print(f"test: {len(due)} rows to run; {len(rows) - len(due)} others have their result for these sources")
    execution = Execution(table, due, options.bin and options.bin.resolve(), options.stop)
    unfinished = execution.run()
    standings = [table.standing(row) for row in rows if row not in unfinished]
    # The end of a long log repeats all that is not a plain pass, and the failures last.
    if noteworthy := sorted((one for one in standings if one.notes), key=lambda one: one.state == State.FAILED):
        print("\n" + "\n".join(map(verdict.describe, noteworthy)))
    print("".join(f"test: {problem}\n" for problem in execution.problems))
    has_passed = not (unfinished or execution.problems or any(one.state == State.FAILED for one in standings))
    rest = f", {len(unfinished)} without a result" if unfinished else ""
    seconds = time.monotonic() - began
    print(f"{'PASSED' if has_passed else 'FAILED'} in {seconds:.0f} s: {verdict.count(standings)}{rest}")
    return has_passed


def execute(root: Path, options: argparse.Namespace) -> bool:
    folder = root / "build/verdict"
    if options.bin:
        if not (options.bin / "posthoused").exists():
            raise UsageError(f"{options.bin} has no posthoused")
        # Nothing says which sources these programs were built from, so their results stay out of the table.
        folder.mkdir(parents=True, exist_ok=True)
        folder = Path(tempfile.mkdtemp(prefix="trial-", dir=folder))
    table = Table(root, folder)
    if options.verdict:
        return print_verdict(table)
    rows = select(table.rows, options.rows, options.tier, options.shard)
    if options.optimised:
        rows = [row.optimised() for row in rows]
    if options.list:
        print("\n".join(f"{row.name} ({row.area}, {row.tier}): {row.shows}\n    {row.run}" for row in rows))
        return True
    table.logs.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UsageError("another run of the tests uses this checkout; wait for it, or stop it") from None
        return run_rows(table, rows, options)


def main(root: Path) -> int:
    options = parse_arguments()
    # A script's background job ignores SIGINT, and the programs that tests interrupt must not inherit that.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        return 0 if execute(root, options) else 1
    except (DeclarationError, UsageError) as error:
        print(f"test: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("test: interrupted; the same command continues with the rows that have no result", file=sys.stderr)
        return 130
