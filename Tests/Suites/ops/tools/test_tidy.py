"""The rules of ops/dev/tidy.py for the product's Swift source."""

import pathlib
import runpy
import unittest

problems = runpy.run_path(str(pathlib.Path(__file__).parents[4] / "ops/dev/tidy.py"))["problems"]


class SwiftRules(unittest.TestCase):
    def test_refuses_checks_that_an_optimised_build_drops(self):
        for line in ("assert(a)", "if a { assertionFailure() }", 'precondition(a, "b")', "Swift.assert(a)"):
            self.assertIn("use invariant", "".join(problems("Node/A.swift", line + "\n")), line)
            self.assertEqual(problems("Tests/A.swift", line + "\n"), [])

    def test_refuses_packed_assignments(self):
        for line in ("(a, b) = (1, 2)", "let (a, b) = ("):
            self.assertIn("packed", "".join(problems("Node/A.swift", line + "\n")), line)

    def test_accepts_what_only_looks_alike(self):
        for line in ("signer.assert(a)", "func assert(", "// assert(a)", "let (a, b) = (c + 1).parts(of: 2, 3)"):
            self.assertEqual(problems("Node/A.swift", line + "\n"), [], line)
