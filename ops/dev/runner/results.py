"""Stores every run of a row as one line of JSON. The file only grows, so a kill loses at most its last line."""

import dataclasses
import json
from pathlib import Path

from runner.outcome import Outcome


@dataclasses.dataclass(frozen=True)
class Run:
    row: str
    # The key of the sources that it ran on.
    key: str
    commit: str
    seconds: float
    cpu_seconds: float
    outcome: Outcome


class Results:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._runs: dict[str, list[Run]] = {}
        for line in file.read_bytes().splitlines() if file.exists() else []:
            if run := parse(line):
                self._runs.setdefault(run.row, []).append(run)

    def of(self, row: str) -> list[Run]:
        """The row's runs on any sources, oldest first."""
        return self._runs.get(row, [])

    def add(self, run: Run) -> None:
        self._runs.setdefault(run.row, []).append(run)
        with self._file.open("a", encoding="utf-8") as file:
            # The line break comes first, because it also ends a line that was cut off.
            file.write("\n" + json.dumps(dataclasses.asdict(run)))


def parse(line: bytes) -> Run | None:
    try:
        fields = json.loads(line)
        stored = fields.pop("outcome")
        result = stored.pop("result")
        return Run(**fields, outcome=Outcome(result, **{name: tuple(lines) for name, lines in stored.items()}))
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
