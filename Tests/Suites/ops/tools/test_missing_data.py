"""A test that needs ../shared is excused only where there is no such folder. A missing archive is never excused."""

import pathlib
import sys
import tempfile
import unittest
from unittest import mock

TESTS = pathlib.Path(__file__).resolve().parents[3]
sys.path[:0] = [str(TESTS / "Suites"), str(TESTS / "Released")]
import archives  # noqa: E402
import ran  # noqa: E402


class MissingData(unittest.TestCase):
    def setUp(self) -> None:
        self.shared = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "shared"

    def test_a_suite_is_excused_only_without_the_folder(self) -> None:
        line = 'Suite "Vectors" skipped: "SKIPPED: needs ../shared, or POSTHOUSE_MLS_VECTORS"'
        self.assertTrue(ran.is_excused(line, self.shared))
        self.shared.mkdir()
        self.assertFalse(ran.is_excused(line, self.shared))

    def test_missing_rights_excuse_a_test_and_a_missing_program_does_not(self) -> None:
        self.assertTrue(ran.is_excused("SKIPPED: needs root to mount a small file system", self.shared))
        self.assertFalse(ran.is_excused("SKIPPED: there is no program openssl", self.shared))

    def test_one_missing_archive_fails_its_check(self) -> None:
        folder = self.shared.parent
        for commit in archives.RELEASES[1:]:
            (folder / f"{commit}.tar.xz").touch()
        with mock.patch.object(archives, "FOLDER", folder), self.assertRaisesRegex(SystemExit, ": 56d3926.tar.xz$"):
            archives.originals("tar.xz")

    def test_every_archive_is_checked(self) -> None:
        checked = {file for kind in archives.FIRST_RELEASE for file in archives.originals(kind)}
        self.assertEqual(checked, {*archives.FOLDER.glob("*xz"), *archives.FOLDER.glob("*.json")})
