#!/usr/bin/env python3
"""Writes docs/contributing/proofs.md from the rows of ops/dev/test; --check fails if the page is stale."""

import sys
from collections.abc import Iterator

from generated_pages import ROOT, table, write_or_check
from runner import rows
from runner.rows import Row

HEAD = """# Proofs

<!-- Made from the rows of ops/dev/test by ops/dev/gen_proof_docs.py. Do not edit. -->

This page lists every check by its shard, and says what a pass shows. A test's opening comment has its promises in full.
None of them covers the [known limits](../explanation/limits.md).

`ops/dev/test ROW` runs one row, and `make test-all SHARD=NAME` runs a shard. The tier names the first
[command](README.md#running-the-tests) that has the row: `test` is `make test`, `ci` is `.ci/run`, `all` is
`make test-all`, and `proof` is `make proof`."""


def name(row: Row) -> str:
    """Returns the row's name, as a link if a script declares the row."""
    script = next((path for path in row.reads if path.endswith(".py") and path in row.run), None)
    return f"[`{row.name}`](../../{script})" if script else f"`{row.name}`"


def shard_lines(shard: list[Row]) -> Iterator[list[str]]:
    """Yields one line for all rows that have the same tier and show the same."""
    groups: dict[tuple[str, str], list[str]] = {}
    for row in sorted(shard, key=lambda row: row.name.lower()):
        groups.setdefault((row.tier, row.shows), []).append(name(row))
    for (tier, shows), names in groups.items():
        yield [", ".join(names), tier, shows]


def page(all_rows: list[Row]) -> Iterator[str]:
    yield HEAD
    for area in sorted({row.area for row in all_rows}):
        yield f"## {area}"
        yield table(["row", "tier", "shows"], list(shard_lines([row for row in all_rows if row.area == area])))


if __name__ == "__main__":
    sys.exit(write_or_check({"docs/contributing/proofs.md": page(rows.load(ROOT))}))
