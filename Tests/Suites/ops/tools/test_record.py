"""Which rows of a results page let `make proof` skip a test. Each case has a git repository of its own."""

import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "interop"))
import record  # noqa: E402


class Resume(unittest.TestCase):
    def setUp(self) -> None:
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.page = str(self.root / "build/results.md")
        self.enterContext(mock.patch.object(record, "ROOT", self.root))
        # No variable of a git hook leads to another repository, and no setting of the user applies.
        environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        self.enterContext(mock.patch.dict(os.environ, environment, clear=True))
        self.git("init")
        (self.root / ".gitignore").write_text("build/\n")
        (self.root / "Node").mkdir()
        self.source = self.root / "Node/Engine.swift"
        self.source.write_text("one")
        self.git("add", ".")
        self.commit()

    def git(self, *words: str) -> None:
        author = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
        subprocess.run(["git", *author, *words], cwd=self.root, check=True, capture_output=True)

    def commit(self) -> None:
        self.git("commit", "--allow-empty", "--message", "next")

    def write(self, result: str, name: str = "fuzz", counts: str = "proof", figures: str = "") -> None:
        record.record(self.page, counts, name, "what it shows", result, 12, figures)

    def is_skipped(self, name: str = "fuzz", counts: str = "proof") -> bool:
        return record.states(self.page, counts, [name])[name].startswith("passed")

    def test_only_the_test_that_passed_is_skipped(self) -> None:
        self.assertFalse(self.is_skipped())
        self.write("PASS", figures="a | b")
        self.assertTrue(self.is_skipped())
        self.assertFalse(self.is_skipped("fuzz over HTTP/3"))

    def test_other_results_run_again(self) -> None:
        for result in ("FAIL", "SKIP", "MISSING"):
            with self.subTest(result):
                self.write(result, name=result)
                self.assertFalse(self.is_skipped(result))

    def test_a_failure_replaces_a_pass_and_a_skip_does_not(self) -> None:
        self.write("PASS")
        self.write("SKIP")
        self.assertTrue(self.is_skipped())
        self.write("FAIL")
        self.assertFalse(self.is_skipped())

    def test_a_pass_on_another_commit_runs_again(self) -> None:
        self.write("PASS")
        self.commit()
        self.assertFalse(self.is_skipped())

    def test_nothing_is_skipped_while_a_file_is_changed(self) -> None:
        self.write("PASS")
        self.source.write_text("two")
        self.assertFalse(self.is_skipped())
        self.source.write_text("one")
        self.assertTrue(self.is_skipped())

    def test_a_pass_with_changes_never_counts(self) -> None:
        self.source.write_text("two")
        self.write("PASS")
        self.assertFalse(self.is_skipped())
        self.source.write_text("one")
        self.assertFalse(self.is_skipped())

    def test_a_new_source_file_is_a_change_and_a_log_at_the_top_is_not(self) -> None:
        self.write("PASS")
        (self.root / "nohup.out").touch()
        self.assertTrue(self.is_skipped())
        (self.root / "Node/New.swift").touch()
        self.assertFalse(self.is_skipped())

    def test_a_pass_does_not_count_for_a_commit_made_after_the_build(self) -> None:
        with mock.patch.dict(os.environ, {record.BUILT_FROM: record.commit(pathlib.Path(self.page))}):
            self.commit()
            self.write("PASS")
        self.assertFalse(self.is_skipped())

    def test_nothing_is_skipped_outside_a_repository(self) -> None:
        with mock.patch.object(record, "git", return_value=""):
            self.write("PASS")
            self.assertFalse(self.is_skipped())

    def test_counts_have_tables_of_their_own_on_one_page(self) -> None:
        self.write("PASS", "simulate")
        self.write("PASS", counts="ci")
        self.assertTrue(self.is_skipped("simulate"))
        self.assertTrue(self.is_skipped(counts="ci"))
        self.assertFalse(self.is_skipped())
