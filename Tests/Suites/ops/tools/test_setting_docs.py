"""The reference of settings has a description as the program prints it."""

import pathlib
import sys
import tempfile
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "ops/dev"))

import gen_setting_docs

SCHEMA = """
SettingKey(
  "a.b", .string, "",
  "One, " + "two "
    + "and 1 + 2.",
  flag: "--b")
"""


class SettingDocs(unittest.TestCase):
    def test_joined_literals_are_one_description(self) -> None:
        with tempfile.TemporaryDirectory() as root, mock.patch.object(gen_setting_docs, "ROOT", pathlib.Path(root)):
            schema = pathlib.Path(root, "Base/Settings/SettingSchema.swift")
            schema.parent.mkdir(parents=True)
            schema.write_text(SCHEMA)
            rows = gen_setting_docs.page().removeprefix(gen_setting_docs.HEAD)
        self.assertEqual(rows, "| `a.b` | text | empty | `POSTHOUSE_A_B` | `--b` | One, two and 1 + 2. |\n")
