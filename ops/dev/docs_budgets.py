#!/usr/bin/env python3
"""Checks that each written page is within its budget of words in docs_budgets.toml. docs_check.py runs this check too.

A written page is any Markdown file except the generated pages and the specification. Each release in the changelog
counts as a page of its own. Words are counted as by `wc -w`. The budgets themselves must fit the manual's totals, so a
page can grow only by the words that another gives up."""

import argparse
import os
import pathlib
import re
import subprocess
import sys
import tomllib
from collections.abc import Mapping
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUDGETS = pathlib.Path("ops/dev/docs_budgets.toml")
GENERATED = re.compile(r"^<!-- .*Do not edit\. -->$", re.M)
SPECIFICATION = "docs/specification/"
CHANGELOG = "CHANGELOG.md"
MOST_WORDS_OF_PAGE = 1_500
MOST_WORDS_OF_RELEASE = 1_000


class Total(NamedTuple):
    """The most words that some pages may have together."""

    name: str
    words: int
    # The beginnings of the pages' paths below docs/.
    pages: tuple[str, ...]


TOTALS = (
    Total("the manual", 90_000, ("",)),
    Total(
        "the pages for users",
        60_000,
        ("README", "concepts", "tutorials/", "agents/", "operating/", "explanation/", "benchmarks", "reference/"),
    ),
    Total("the pages on compatibility", 6_000, ("compatibility/",)),
    Total("the pages for contributors", 24_000, ("internals/", "decisions/", "contributing/")),
    Total(
        "the path to a worker in production",
        6_000,
        (
            "tutorials/first-call.md",
            *(f"agents/{name}.md" for name in ("calls", "retries", "credentials", "workers", "policy")),
        ),
    ),
    Total(
        "the path to a cluster",
        6_000,
        tuple(f"operating/{name}.md" for name in ("install", "cluster", "tenants", "monitoring", "backup")),
    ),
)


def read_pages() -> dict[str, str]:
    """Returns the text of each Markdown file that git does not ignore, by its path."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.md"]
    names = subprocess.check_output(command, text=True).split("\0")
    return {name: pathlib.Path(name).read_text() for name in names if os.path.isfile(name)}


def read_budgets() -> dict[str, int]:
    return tomllib.loads(BUDGETS.read_text())


def word_counts(pages: Mapping[str, str]) -> dict[str, int]:
    written = {
        name: text for name, text in pages.items() if not name.startswith(SPECIFICATION) and not GENERATED.search(text)
    }
    if CHANGELOG in written:
        title, *releases = re.split(r"^(?=## )", written[CHANGELOG], flags=re.M)
        written[CHANGELOG] = title
        for release in releases:
            version = release.split()[1]
            written[f"{CHANGELOG}#{version}"] = release
    return {name: len(text.split()) for name, text in written.items()}


def check_budgets(counts: Mapping[str, int], budgets: Mapping[str, int]) -> list[str]:
    found = []
    for name, words in counts.items():
        if name not in budgets:
            found.append(f'{name}: has no budget, add `"{name}" = {words}` to {BUDGETS}')
        elif words > budgets[name]:
            found.append(f"{name}: has {words} words, but its budget in {BUDGETS} is {budgets[name]}")
    stale = [name for name in budgets if name not in counts]
    return found + [f"{name}: is no written page, remove its entry from {BUDGETS}" for name in stale]


def check_totals(budgets: Mapping[str, int]) -> list[str]:
    found = []
    for name, words in budgets.items():
        most = MOST_WORDS_OF_RELEASE if name.startswith(CHANGELOG) else MOST_WORDS_OF_PAGE
        if words > most:
            found.append(f"{name}: has a budget of {words} words, but may have at most {most}")
    for total in TOTALS:
        paths = tuple(f"docs/{page}" for page in total.pages)
        words = sum(budget for name, budget in budgets.items() if name.startswith(paths))
        if words > total.words:
            found.append(f"{total.name}: the budgets add up to {words} words, but may have at most {total.words}")
    return found


def lower_budgets(counts: Mapping[str, int]) -> None:
    comments = [line for line in BUDGETS.read_text().splitlines() if line.startswith("#")]
    budgets = sorted(read_budgets().items())
    entries = [f'"{name}" = {min(budget, counts[name])}' for name, budget in budgets if name in counts]
    BUDGETS.write_text("\n".join(comments + entries) + "\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--lower", action="store_true", help="first lower each budget to its page's size, and remove stale entries"
    )
    lowers = parser.parse_args().lower
    os.chdir(ROOT)
    counts = word_counts(read_pages())
    if lowers:
        lower_budgets(counts)
    found = check_budgets(counts, read_budgets()) + check_totals(read_budgets())
    for line in found:
        print(line)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
