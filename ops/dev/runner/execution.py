"""Runs rows with the steps that they require, stores each result at once, and reports the progress."""

import os
import shutil
import subprocess
from pathlib import Path

from runner.outcome import SKIPPED_STATUS, Outcome, judge
from runner.processes import Exit, Processes, has_namespaces
from runner.results import Run
from runner.rows import Row
from runner.schedule import Schedule
from runner.steps import Step, setup_tier, steps_for
from runner.table import Table
from runner.verdict import State, describe

PROGRESS_SECONDS = 60
SHOWN_LINES = 40
SHOWN_FILES = 5


class Execution:
    def __init__(self, table: Table, rows: list[Row], programs: Path | None, stops_at_failure: bool) -> None:
        """With `programs`, the rows run on that folder, and nothing is installed or built."""
        self._table = table
        self._rows = rows
        self._programs = programs
        self._stops_at_failure = stops_at_failure
        self._has_failure = False
        self._finished: set[str] = set()
        # What went wrong outside the rows.
        self.problems: list[str] = []

    def run(self) -> list[Row]:
        """Returns the rows that have no new result."""
        rows = [row for row in self._rows if "root" not in row.needs or os.geteuid() == 0]
        for row in self._rows:
            if row not in rows:
                self._store(row, 0, 0, Outcome("skipped", not_run=("it requires root",)))
        if rows and (self._programs or self._install_packages(rows)):
            self._run_all(rows)
        return [row for row in self._rows if row.name not in self._finished]

    def _install_packages(self, rows: list[Row]) -> bool:
        """This runs on the terminal, where sudo can ask for a password."""
        command = ["ops/dev/setup", "--quiet", "--no-python", setup_tier(rows)]
        if subprocess.run(command, cwd=self._table.checkout.root).returncode != 0:
            self.problems.append("ops/dev/setup has failed")
        return not self.problems

    def _run_all(self, rows: list[Row]) -> None:
        is_isolated = has_namespaces()
        if not is_isolated:
            print("test: rows get no namespaces of their own, which require root, so fewer run at a time")
        durations = {row.name: runs[-1].seconds for row in rows if (runs := self._table.results.of(row.name))}
        steps = [] if self._programs else steps_for(rows)
        schedule = Schedule(steps, rows, len(os.sched_getaffinity(0)), 0 if is_isolated else 1, durations)
        root = self._table.checkout.root
        processes = Processes(root, self._table.logs, self._table.commit, is_isolated, self._programs)
        try:
            while not schedule.is_finished and not (self._stops_at_failure and self._has_failure):
                while job := schedule.start_next():
                    processes.start(job)
                ended = processes.wait(PROGRESS_SECONDS)
                if ended is None:
                    print(f"test: {len(self._finished)} of {len(self._rows)} done; {', '.join(processes.running())}")
                elif isinstance(ended.job, Row):
                    self._finish_row(ended.job, ended)
                    schedule.finish(ended.job)
                else:
                    self._finish_step(ended.job, ended, schedule)
        finally:
            processes.stop_all()

    def _finish_step(self, step: Step, ended: Exit, schedule: Schedule) -> None:
        lines = ended.log.read_text(errors="replace").splitlines()
        # If this machine cannot have something, the rows that require it report their own skip.
        if ended.status in (0, SKIPPED_STATUS):
            print("".join(f"{line}\n" for line in lines if line.startswith("setup:")), end="")
            print(f"{'ready':8} {step.name:53} {ended.seconds:7.0f} {ended.cpu_seconds:7.0f}")
            schedule.finish(step)
            return
        errors = [line for line in lines if "error:" in line]
        print("\n".join(errors[:SHOWN_LINES] or lines[-SHOWN_LINES:]))
        self.problems.append(f"{step.name} has failed; its log is {ended.log}")
        print(f"test: {self.problems[-1]}")
        self._has_failure = True
        schedule.fail(step)

    def _finish_row(self, row: Row, ended: Exit) -> None:
        output = ended.log.read_text(errors="replace")
        outcome = judge(ended.status, output, is_late=ended.status != 0 and ended.seconds >= row.seconds)
        if not self._programs and (changed := self._table.changed_files(row)):
            files = ", ".join(changed[:SHOWN_FILES])
            print(f"test: {row.name} has {outcome.result}, but its sources have changed since the start: {files}")
            return
        self._store(row, ended.seconds, ended.cpu_seconds, outcome)
        if self._table.standing(row).state == State.FAILED:
            self._has_failure = True
            # The row's next run replaces its log, and this copy shows later why it was flaky.
            copy = shutil.copy(ended.log, ended.log.with_suffix(".failed.log"))
            lines = [line for line in output.splitlines() if not line.startswith("PASS ")]
            print("".join(f"  | {line[:300]}\n" for line in lines[-SHOWN_LINES:]) + f"  | the whole log is {copy}")

    def _store(self, row: Row, seconds: float, cpu_seconds: float, outcome: Outcome) -> None:
        key = self._table.key(row)
        self._table.results.add(Run(row.name, key, self._table.commit, seconds, cpu_seconds, outcome))
        self._finished.add(row.name)
        print(describe(self._table.standing(row)))
