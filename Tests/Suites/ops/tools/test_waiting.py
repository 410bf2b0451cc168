"""The scripts wait for their own jobs, and not for a process that has got a finished job's id."""

import os
import pathlib
import subprocess
import unittest

LIBRARY = pathlib.Path(__file__).resolve().parents[4] / "ops/dev/lib.sh"


def status_of(script):
    return subprocess.run(["bash", "-c", f'. "$0"; {script}', LIBRARY], capture_output=True, timeout=30).returncode


class Waiting(unittest.TestCase):
    def test_a_job_gives_its_status(self):
        self.assertEqual(status_of("(exit 3) & wait_with_progress $! job"), 3)

    def test_another_process_is_not_waited_for(self):
        self.assertEqual(status_of(f"wait_with_progress {os.getpid()} job"), 127)
