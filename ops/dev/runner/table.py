"""The table of one checkout: its rows, their stored results, and the known failures."""

from pathlib import Path

from runner import rows
from runner.results import Results
from runner.rows import Row
from runner.sources import Checkout
from runner.verdict import Standing, load_known_failures, standing


class Table:
    def __init__(self, root: Path, folder: Path) -> None:
        """`folder` has the results and the logs."""
        self.checkout = Checkout(root)
        # The snapshot precedes all else that is read, so that no edit in between goes unnoticed.
        self._sources = self.checkout.snapshot()
        self.commit = self.checkout.commit()
        self.rows = rows.load(root)
        self.logs = folder / "logs"
        self.results = Results(folder / "results.jsonl")
        self._known = load_known_failures(root, self.rows)

    def key(self, row: Row) -> str:
        """The key of the row's sources as they were when the table was opened."""
        return self._sources.key(row)

    def changed_files(self, row: Row) -> list[str]:
        """The files that have changed since the table was opened, or none if the row's key is still the same."""
        now = self.checkout.snapshot()
        return [] if now.key(row) == self.key(row) else now.differences(self._sources)

    def standing(self, row: Row) -> Standing:
        return standing(row, self.key(row), self.results.of(row.name), self._known)
