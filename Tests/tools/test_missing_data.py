"""Tests that need ../shared are excused where there is no such folder, and nowhere else."""

import contextlib
import io
import pathlib
import sys
import tempfile
import unittest
from unittest import mock

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS), str(TESTS / "released")]
import archives  # noqa: E402
import ran  # noqa: E402


class MissingData(unittest.TestCase):
    def setUp(self) -> None:
        self.shared = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "shared"

    def status_without_archives(self, named: str | None = None) -> object:
        with (
            mock.patch.multiple(archives, SHARED=self.shared, NAMED=named, FOLDER=self.shared / "released"),
            contextlib.redirect_stdout(io.StringIO()),
            self.assertRaises(SystemExit) as ended,
        ):
            archives.originals("*.tar.xz")
        return ended.exception.code

    def test_a_suite_is_excused_only_without_the_folder(self) -> None:
        line = 'Suite "Vectors" skipped: "SKIPPED: needs ../shared, or POSTHOUSE_MLS_VECTORS"'
        self.assertTrue(ran.is_excused(line, self.shared))
        self.shared.mkdir()
        self.assertFalse(ran.is_excused(line, self.shared))

    def test_missing_rights_excuse_a_test_and_a_missing_program_does_not(self) -> None:
        self.assertTrue(ran.is_excused("SKIPPED: needs root to mount a small file system", self.shared))
        self.assertFalse(ran.is_excused("SKIPPED: there is no program openssl", self.shared))

    def test_released_archives_are_excused_only_without_the_folder(self) -> None:
        self.assertEqual(self.status_without_archives(), archives.SKIPPED)
        self.assertIn("holds no", self.status_without_archives(named="elsewhere"))
        self.shared.mkdir()
        self.assertIn("holds no", self.status_without_archives())
