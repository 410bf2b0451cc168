"""The runner's schedule under random rows, orders and failed steps."""

import pathlib
import random
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "ops/dev"))
from runner.rows import BUILDS, Row  # noqa: E402
from runner.schedule import Schedule  # noqa: E402
from runner.steps import Step, steps_before, steps_for  # noqa: E402


def random_row(draw, name):
    kind = draw.choices(["plain", "alone", "patient"], [6, 1, 2])[0]
    return Row(
        name,
        "area",
        "shows",
        "true",
        seconds=draw.randint(1, 99),
        build=draw.choice(BUILDS),
        programs=draw.choice([(), ("A",)]),
        needs=draw.choice([(), ("root", "network"), ("module",), ("release 0.3.0",)]),
        cores=draw.choice([0.5, 1, 1.5, 4]),
        alone=kind == "alone",
        patient=kind == "patient",
    )


class Schedules(unittest.TestCase):
    def test_each_row_runs_once_after_its_steps_and_within_the_cores(self):
        for seed in range(300):
            with self.subTest(seed):
                self.run_seed(random.Random(seed))

    def test_patient_rows_wait_for_the_row_that_runs_alone_and_fill_the_cores_beside_it(self):
        kinds = {"p1": {"patient": True}, "p2": {"patient": True}, "timed": {"alone": True}, "x": {}, "y": {}}
        rows = {name: Row(name, "area", "shows", "true", 9, build="none", cores=1, **kinds[name]) for name in kinds}
        schedule = Schedule([], list(rows.values()), cores=2, least_cores=0, durations={})
        self.assertEqual([row.name for row in iter(schedule.start_next, None)], ["x", "y"])
        schedule.finish(rows["x"])
        schedule.finish(rows["y"])
        self.assertEqual([row.name for row in iter(schedule.start_next, None)], ["timed", "p1", "p2"])

    def test_small_rows_leave_room_for_a_large_row_that_became_ready_after_them(self):
        small = [Row(f"small{number}", "area", "shows", "true", 9, build="none") for number in range(20)]
        large = Row("large", "area", "shows", "true", 9, cores=1.5)
        build = Step("the optimised build", "true")
        schedule = Schedule([build], [*small, large], cores=2, least_cores=0, durations={})
        self.assertEqual(list(iter(schedule.start_next, None)), [build, *small[:4]])
        started = []
        for job in (build, *small[:4]):
            schedule.finish(job)
            started += iter(schedule.start_next, None)
        self.assertEqual(started, [large, small[4]])

    def run_seed(self, draw):
        rows = [random_row(draw, f"r{number}") for number in range(draw.randint(1, 20))]
        schedule = Schedule(steps_for(rows), rows, cores=2, least_cores=0, durations={})
        running, done, failed = [], [], set()
        while not schedule.is_finished:
            while job := schedule.start_next():
                if isinstance(job, Row):
                    self.assertLessEqual(steps_before(job), set(done))
                running.append(job)
            sharing = [job for job in running if isinstance(job, Row) and not job.alone]
            self.assertTrue(len(sharing) <= 1 or sum(row.cores for row in sharing) <= 2)
            hurried = [job for job in running if isinstance(job, Row) and not job.patient]
            self.assertTrue(len(hurried) == 1 or not any(row.alone for row in hurried))
            self.assertLessEqual(sum(isinstance(job, Step) and job.compiles for job in running), 1)
            job = running.pop(draw.randrange(len(running)))
            if isinstance(job, Step) and draw.random() < 0.1:
                schedule.fail(job)
                failed.add(job.name)
            else:
                schedule.finish(job)
                done.append(job.name)
        for row in rows:
            # A build's tests are not built once its product has failed.
            is_blocked = any(step.endswith(name) for step in steps_before(row) for name in failed)
            self.assertEqual(done.count(row.name), 0 if is_blocked else 1, row)
