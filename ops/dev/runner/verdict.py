"""Decides what a row's stored runs say about today's sources, and lays out the table."""

import collections
import dataclasses
import enum
import fnmatch
import re
import tomllib
from pathlib import Path

from runner.outcome import Outcome
from runner.results import Run
from runner.rows import DeclarationError, Row

KNOWN_FAILURES = "Tests/known-failures.toml"


class State(enum.StrEnum):
    PASSED = "passed"
    # It has passed, after a failure on the same sources.
    FLAKY = "flaky"
    # It fails exactly as the list of known failures says.
    KNOWN = "known"
    FAILED = "FAILED"
    SKIPPED = "skipped"
    # It has run only on other sources.
    STALE = "stale"
    MISSING = "missing"

    @property
    def is_accepted(self) -> bool:
        """Whether the verdict accepts the row, which then need not run again."""
        return self in (State.PASSED, State.FLAKY, State.KNOWN)


@dataclasses.dataclass(frozen=True)
class KnownFailure:
    row: str
    # Matches a part of the failed check's line.
    pattern: re.Pattern[str]
    # The bug, as a user meets it.
    bug: str


@dataclasses.dataclass(frozen=True)
class Standing:
    row: Row
    state: State
    # The run that decides the state, or the latest one of a stale row.
    run: Run | None = None
    notes: tuple[str, ...] = ()


def load_known_failures(root: Path, rows: list[Row]) -> list[KnownFailure]:
    try:
        entries = tomllib.loads((root / KNOWN_FAILURES).read_text(encoding="utf-8")).get("failure", [])
        # ops/dev/simulate judges the entries of worlds.
        of_rows = [entry for entry in entries if "world" not in entry]
        known = [KnownFailure(entry["row"], re.compile(entry["pattern"]), entry["bug"]) for entry in of_rows]
    except KeyError as error:
        raise DeclarationError(f"{KNOWN_FAILURES}: an entry lacks the key {error}") from error
    except (ValueError, re.error) as error:
        raise DeclarationError(f"{KNOWN_FAILURES}: {error}") from error
    names = [row.name for row in rows]
    if unknown := {entry.row for entry in known if not fnmatch.filter(names, entry.row)}:
        raise DeclarationError(f"{KNOWN_FAILURES}: there is no row {min(unknown)}")
    return known


def standing(row: Row, key: str, runs: list[Run], known: list[KnownFailure]) -> Standing:
    current = [run for run in runs if run.key == key]
    if not current:
        return Standing(row, State.STALE, runs[-1]) if runs else Standing(row, State.MISSING)
    # A skip takes no result away.
    finished = [run for run in current if run.outcome.result != "skipped"]
    if not finished:
        return Standing(row, State.SKIPPED, current[-1], current[-1].outcome.not_run)
    *earlier, latest = finished
    expected = [entry for entry in known if fnmatch.fnmatch(row.name, entry.row)]
    if found := problems(latest.outcome, expected):
        return Standing(row, State.FAILED, latest, tuple(found))
    notes = [f"known: {entry.bug}" for entry in expected] + list(latest.outcome.notes)
    notes += [f"NOT RUN: {part}" for part in latest.outcome.not_run]
    if before := [problem for run in earlier for problem in problems(run.outcome, expected)]:
        return Standing(row, State.FLAKY, latest, (f"failed before: {before[0]}", *notes))
    is_known = any(note.startswith("known: ") for note in notes)
    return Standing(row, State.KNOWN if is_known else State.PASSED, latest, tuple(notes))


def problems(outcome: Outcome, expected: list[KnownFailure]) -> list[str]:
    """The failures that are not listed, and the listed failures that did not occur."""
    new = [line for line in outcome.failures if not any(entry.pattern.search(line) for entry in expected)]
    absent = [entry for entry in expected if not any(map(entry.pattern.search, outcome.failures))]
    return new + [
        f"this failure did not occur; if it is fixed, remove it from {KNOWN_FAILURES}: {e.bug}" for e in absent
    ]


def describe(one: Standing, most_notes: int = 5) -> str:
    """A line of the table, with its notes below it."""
    figures = f"{one.run.seconds:7.0f} {one.run.cpu_seconds:7.0f}  {one.run.commit}" if one.run else ""
    lines = [f"{one.state:8} {one.row.name:32} {one.row.area:14} {one.row.tier:5} {figures}".rstrip()]
    lines += [f"           {note}" for note in one.notes[:most_notes]]
    if len(one.notes) > most_notes:
        lines.append(f"           and {len(one.notes) - most_notes} more")
    return "\n".join(lines)


def table(standings: list[Standing]) -> str:
    head = f"{'result':8} {'row':32} {'shard':14} {'tier':5} {'seconds':>7} {'CPU':>7}  commit"
    return "\n".join([head, *map(describe, sorted(standings, key=lambda one: (one.row.area, one.row.name)))])


def count(standings: list[Standing]) -> str:
    counts = collections.Counter(one.state for one in standings)
    return ", ".join(f"{counts[state]} {state.lower()}" for state in State if counts[state]) or "no rows"
