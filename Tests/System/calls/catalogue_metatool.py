#!/usr/bin/env python3
"""How often a node's search finds the right tool for a request, beside SQLite's FTS5. Each tool is listed with its
description and five of its requests as examples, and all other requests are scored.

The data is MetaTool by Yue Huang and others ("MetaTool Benchmark: Deciding Whether to Use Tools and Which to Use",
arXiv:2310.03128; MIT licence). It is not part of Posthouse: clone https://github.com/HowieHwong/MetaTool, and name the
folder with --data or POSTHOUSE_METATOOL."""

# /// rows
# [catalogue-metatool]
# shows = "search finds the tools for MetaTool's requests"
# tier = "proof"
# seconds = 600
# ///

import collections
import csv
import dataclasses
import json
import os
import pathlib
import random
import re
import sqlite3
import sys
from collections.abc import Callable

from harness.catalogue_client import CatalogueClient
from harness.node import Node, Report, arguments, dial, poll

EXAMPLES = 5
REQUIRED_SHARE = 0.70
FILES = ("dataset/plugin_des.json", "dataset/data/all_clean_data.csv")


@dataclasses.dataclass
class Tool:
    skill: str
    description: str
    examples: list[str]
    requests: list[str]


def read_tools(folder: pathlib.Path, seed: int) -> list[Tool]:
    descriptions = json.loads((folder / FILES[0]).read_bytes())
    # Sets, so that no example is scored through a duplicate.
    requests = collections.defaultdict(set)
    with open(folder / FILES[1], encoding="utf-8-sig", newline="") as file:
        for row in csv.DictReader(file):
            requests[row["Tool"]].add(row["Query"])
    generator = random.Random(seed)
    tools = []
    for name, texts in sorted(requests.items()):
        shuffled = generator.sample(sorted(texts), len(texts))
        skill = re.sub(r"[^A-Za-z0-9._:-]", "_", name)
        tools.append(Tool(skill, descriptions[name], shuffled[:EXAMPLES], shuffled[EXAMPLES:]))
    return tools


def fts5(tools: list[Tool]) -> Callable[[str], list[str]]:
    database = sqlite3.connect(":memory:")
    database.execute("create virtual table tools using fts5(skill, description, examples, tokenize=porter)")
    rows = [(tool.skill, tool.description, " ".join(tool.examples)) for tool in tools]
    database.executemany("insert into tools values (?, ?, ?)", rows)

    def search(request: str) -> list[str]:
        words = " OR ".join(f'"{word}"' for word in sorted(set(re.findall(r"\w+", request.lower())))) or '""'
        return [skill for (skill,) in database.execute("select skill from tools(?) order by rank limit 5", [words])]

    return search


def score(report: Report, who: str, tools: list[Tool], search: Callable[[str], list[str]]) -> float:
    """Returns the share of requests whose tool is among the first five."""
    results = [(tool.skill, search(request)) for tool in tools for request in tool.requests]
    first, five = (sum(skill in found[:count] for skill, found in results) / len(results) for count in (1, 5))
    report.number(f"{who}: first for {first:.1%} and among five for {five:.1%} of {len(results)} requests")
    return five


def main() -> int:
    a = arguments(__doc__, data=os.environ.pop("POSTHOUSE_METATOOL", ""), seed=0)
    report = Report("catalogue-metatool")
    if not a.data:
        return report.skip("NOT RUN: set POSTHOUSE_METATOOL to a clone of https://github.com/HowieHwong/MetaTool")
    folder = pathlib.Path(a.data)
    if not report.check(f"{folder} has {' and '.join(FILES)}", all((folder / name).is_file() for name in FILES)):
        return report.finish()
    tools = read_tools(folder, a.seed)
    with Node(a.bin, keep=a.keep, auth="open") as node, dial(node.grpc) as channel:
        client = CatalogueClient(channel, None)
        for tool in tools:
            client.publish("acme/" + tool.skill, description=tool.description, examples=tool.examples)
        is_listed = poll(30, lambda: all(client.names(pattern=tool.skill) for tool in tools))
        report.check(f"{len(tools)} tools are listed", is_listed)

        def search(request: str) -> list[str]:
            return [name.removeprefix("acme/") for name in client.names(words=request, limit=5)]

        share = score(report, "Posthouse", tools, search)
    score(report, "SQLite FTS5", tools, fts5(tools))
    report.check(f"the right tool is among the first five for {REQUIRED_SHARE:.0%}", share >= REQUIRED_SHARE)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
