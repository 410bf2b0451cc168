#!/usr/bin/env python3
"""Measures the catalogue's index beside SQLite's FTS5, both in memory and on the same generated skills. Prints JSON.

usage: search_peer.py SEARCHBENCH SECONDS SKILLS...    SECONDS: the time that FTS5 gets for each kind of query
"""

import itertools
import json
import math
import random
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator

QUERIES = 500
TENANTS = 100
STOP_WORDS = ["the", "of", "and", "to", "a", "in", "for", "is", "on", "that", "with", "you", "can", "my", "what"]
SYLLABLES = [consonant + vowel for consonant in "bdfgkmnprtvz" for vowel in "aou"]
# Zipf's law, with the stop words as the commonest.
VOCABULARY = STOP_WORDS + ["".join(parts) for parts in itertools.product(SYLLABLES, repeat=3)]
WEIGHTS = list(itertools.accumulate(1 / rank for rank in range(1, len(VOCABULARY) + 1)))
# Words, and a pattern.
Query = tuple[str, str]
Row = dict[str, str | float | None]


class Workload:
    """Skills with a description of 30 words and five examples of 12, and queries by their kind."""

    def __init__(self, count: int) -> None:
        self.random = random.Random(1)
        self.skills = [self.skill(number) for number in range(count)]
        common = VOCABULARY[len(STOP_WORDS) :][:50]
        self.queries: dict[str, list[Query]] = {
            "2 words": [(self.text(2), "") for _ in range(QUERIES)],
            "sentence of 25 words": [(self.text(25), "") for _ in range(QUERIES)],
            "25 common words": [(" ".join(self.random.sample(common, 25)), "") for _ in range(QUERIES)],
            "pattern": [("", f"*{self.text(1)}*") for _ in range(QUERIES)],
        }

    def text(self, words: int, separator: str = " ") -> str:
        return separator.join(self.random.choices(VOCABULARY, cum_weights=WEIGHTS, k=words))

    def skill(self, number: int) -> tuple[str, str, str]:
        name = f"t{number % TENANTS}/{self.text(2, '_')}_{number // TENANTS}"
        return name, self.text(30), "\t".join(self.text(12) for _ in range(5))


class Fts5:
    """The peer. It checks no rights, and gets the queries without their stop words."""

    def __init__(self, skills: list[tuple[str, str, str]]) -> None:
        self.database = sqlite3.connect(":memory:")
        self.database.execute("create virtual table skills using fts5(name, description, examples, tokenize=porter)")
        start = time.perf_counter()
        with self.database:
            self.database.executemany("insert into skills values (?, ?, ?)", skills)
        self.load_microseconds = (time.perf_counter() - start) * 1e6
        self.database.execute("insert into skills(skills) values ('optimize')")
        size = "select (page_count - freelist_count) * page_size"
        (self.bytes,) = self.database.execute(
            f"{size} from pragma_page_count, pragma_freelist_count, pragma_page_size"
        ).fetchone()

    def microseconds(self, queries: list[Query], seconds: float) -> Iterator[float]:
        deadline = time.perf_counter() + seconds
        for text, pattern in queries:
            words = sorted(set(text.split()).difference(STOP_WORDS)) or text.split()
            condition = "skills match ? order by bm25(skills, 3)" if words else "name glob ? order by name"
            start = time.perf_counter()
            self.database.execute(
                f"select name from skills where {condition} limit 20", [" OR ".join(words) or pattern]
            ).fetchall()
            yield (time.perf_counter() - start) * 1e6
            if start > deadline:
                return


def run_ours(program: str, batches: dict[str, list[str]]) -> dict[str, list[tuple[float, int]]]:
    """Returns the microseconds and the count of each line."""
    lines = "".join(line + "\n" for batch in batches.values() for line in batch)
    output = subprocess.run([program], input=lines, stdout=subprocess.PIPE, text=True, check=True).stdout
    answers = ((int(spent) / 1000, int(count)) for spent, count in map(str.split, output.splitlines()))
    return {kind: [next(answers) for _ in batch] for kind, batch in batches.items()}


def percentile(values: list[float], percent: int) -> float:
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def measure(program: str, seconds: float, count: int) -> Iterator[Row]:
    def row(name: str, ours: float, peer: float | None = None) -> Row:
        return {"skills": count, "name": name, "ours": ours, "peer": peer}

    work = Workload(count)
    batches = {"empty": ["memory"], "load": ["\t".join(("put", *skill)) for skill in work.skills], "full": ["memory"]}
    for kind, queries in work.queries.items():
        batches[kind] = [f"search\tt1\t{words}\t{pattern}" for words, pattern in queries]
    batches["replace"] = [line + " changed" for line in work.random.choices(batches["load"], k=QUERIES)]
    ours = run_ours(program, batches)
    times = {kind: [spent for spent, _ in answers] for kind, answers in ours.items()}
    if ours["replace"][-1][1] != count or not all(hits for _, hits in ours["25 common words"]):
        sys.exit("the index has lost skills")

    peer = Fts5(work.skills)
    for kind, queries in work.queries.items():
        theirs = list(peer.microseconds(queries, seconds))
        for percent in (50, 99):
            yield row(f"{kind}, p{percent} us", percentile(times[kind], percent), percentile(theirs, percent))
    yield row("add a skill, mean us", sum(times["load"]) / count, peer.load_microseconds / count)
    yield row("replace a skill, mean us", sum(times["replace"]) / QUERIES)
    yield row("bytes for each skill", (ours["full"][0][1] - ours["empty"][0][1]) / count, peer.bytes / count)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    print(json.dumps([row for count in sys.argv[3:] for row in measure(sys.argv[1], float(sys.argv[2]), int(count))]))
