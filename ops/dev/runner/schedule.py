"""Decides which steps and rows start next.

Steps run at the lowest priority, on whatever the rows leave of the processor, so only rows count against the cores.
Patient rows have that priority too. They come last, and use the time in which the rows that run alone wait.
"""

from collections.abc import Mapping

from runner.rows import Row
from runner.steps import Step, steps_before


class Schedule:
    def __init__(
        self, steps: list[Step], rows: list[Row], cores: float, least_cores: float, durations: Mapping[str, float]
    ) -> None:
        """A row counts as `least_cores` at least. `durations` has the seconds of the rows that have run before."""
        self._cores = cores
        self._least_cores = least_cores
        self._steps = list(steps)
        # Large and long rows come first, and small ones fill the gaps.
        self._rows = sorted(rows, key=lambda row: (-row.cores, -durations.get(row.name, row.seconds / 4)))
        self._unfinished = {step.name for step in steps}
        self._running: list[Step | Row] = []

    @property
    def is_finished(self) -> bool:
        return not (self._steps or self._rows or self._running)

    def start_next(self) -> Step | Row | None:
        """Returns a step or a row that may start now. It counts as running until `finish`."""
        if step := next(filter(self._admits_step, self._steps), None):
            self._steps.remove(step)
            self._running.append(step)
            return step
        for row in sorted(self._rows, key=lambda row: (row.patient, row.alone)):
            if self._admits_row(row):
                self._rows.remove(row)
                self._running.append(row)
                return row
        return None

    def finish(self, job: Step | Row) -> None:
        self._running.remove(job)
        if isinstance(job, Step):
            self._unfinished.remove(job.name)

    def fail(self, step: Step) -> None:
        """Drops the steps and rows that wait for this step."""
        self._running.remove(step)
        later = [other for other in self._steps if other.after == step.name]
        self._steps = [other for other in self._steps if other not in later]
        dropped = {one.name for one in (step, *later)}
        self._rows = [row for row in self._rows if not steps_before(row) & dropped]

    def _admits_step(self, step: Step) -> bool:
        return not (step.compiles and any(isinstance(job, Step) and job.compiles for job in self._running))

    def _admits_row(self, row: Row) -> bool:
        if not self._is_ready(row):
            return False
        beside = [job for job in self._running if isinstance(job, Row)]
        if row.alone:
            return all(other.patient for other in beside)
        if any(other.alone for other in beside) and not row.patient:
            return False
        sharing = [row, *(other for other in beside if not other.alone)]
        return len(sharing) == 1 or (self._share(sharing) <= self._cores and self._leaves_room(row, sharing))

    def _leaves_room(self, row: Row, sharing: list[Row]) -> bool:
        """If small rows took every gap, the large ones would run last, with nothing left to run beside them."""
        waiting = [other for other in self._rows if self._is_ready(other) and not (other.alone or other.patient)]
        largest = max((other.cores for other in waiting), default=0)
        smaller = [other for other in sharing if other.cores < largest]
        return row.cores >= largest or self._share(smaller) + largest <= self._cores

    def _is_ready(self, row: Row) -> bool:
        return not steps_before(row) & self._unfinished

    def _share(self, rows: list[Row]) -> float:
        return sum(max(row.cores, self._least_cores) for row in rows)
