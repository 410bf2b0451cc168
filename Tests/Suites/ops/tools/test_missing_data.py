"""A test that needs ../shared is excused only where there is no such folder. A missing archive is never excused."""

import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

TESTS = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(TESTS / "Released"))
import archives  # noqa: E402


class MissingData(unittest.TestCase):
    def setUp(self) -> None:
        self.shared = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "shared"

    def passes(self, line: str, count: int = 1) -> bool:
        """Whether ops/dev/suites accepts a suite that prints this line, in a checkout beside `self.shared`."""
        root = self.shared.with_name("checkout")
        for folder in ("ops/dev", "Tests/Suites/A/ATests"):
            (root / folder).mkdir(parents=True, exist_ok=True)
        (root / "Tests/Suites/A/ATests/A.swift").touch()
        for name in ("suites", "lib.sh"):
            shutil.copy(TESTS.parent / "ops/dev" / name, root / "ops/dev")
        program = root / "posthousePackageTests.xctest"
        program.write_text(f"#!/bin/sh\necho '{line}'\necho '✔ Test run with {count} tests passed'\n")
        program.chmod(0o755)
        environment = os.environ | {"POSTHOUSE_BUILT": "1", "POSTHOUSE_BUILT_IN": str(root)}
        return subprocess.run([root / "ops/dev/suites", "ATests"], env=environment, capture_output=True).returncode == 0

    def test_a_suite_is_excused_only_without_the_folder(self) -> None:
        line = '➜ Suite "Vectors" skipped: "SKIPPED: needs ../shared, or POSTHOUSE_MLS_VECTORS"'
        self.assertTrue(self.passes(line))
        self.shared.mkdir()
        self.assertFalse(self.passes(line))

    def test_missing_rights_excuse_a_test_and_a_missing_program_does_not(self) -> None:
        self.assertTrue(self.passes("➜ SKIPPED: needs root to mount a small file system"))
        self.assertFalse(self.passes("\x1b[35m➜\x1b[0m SKIPPED: there is no program openssl"))

    def test_a_suite_without_a_test_fails(self) -> None:
        self.assertFalse(self.passes("", count=0))

    def test_one_missing_archive_fails_its_check(self) -> None:
        folder = self.shared.parent
        for commit in archives.RELEASES[1:]:
            (folder / f"{commit}.tar.xz").touch()
        with mock.patch.object(archives, "FOLDER", folder), self.assertRaisesRegex(SystemExit, ": 56d3926.tar.xz$"):
            archives.originals("tar.xz")

    def test_each_check_fails_without_its_newest_file(self) -> None:
        for kind in archives.FIRST_RELEASE:
            missing = f"{archives.RELEASES[-1]}.{kind}"
            with self.subTest(kind=kind), tempfile.TemporaryDirectory() as folder:
                for file in archives.originals(kind)[:-1]:
                    pathlib.Path(folder, file.name).touch()
                with mock.patch.object(archives, "FOLDER", pathlib.Path(folder)):
                    self.assertRaisesRegex(SystemExit, f": {missing}$", archives.originals, kind)

    def test_every_archive_is_checked(self) -> None:
        checked = {file for kind in archives.FIRST_RELEASE for file in archives.originals(kind)}
        self.assertEqual(checked, {*archives.FOLDER.glob("*xz"), *archives.FOLDER.glob("*.json")})
