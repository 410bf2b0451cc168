"""How ops/dev/type_cycles.py finds and measures cycles of types."""

import pathlib
import runpy
import unittest

tool = runpy.run_path(str(pathlib.Path(__file__).parents[4] / "ops/dev/type_cycles.py"))
CHAIN = "package final class A: B {}\nclass B {\n  let c: C\n}\nstruct C {\n  // A owns this.\n}\n"


def cycles(*sources):
    return tool["cycles"](tool["read_types"](sources))


class TypeCycles(unittest.TestCase):
    def test_a_comment_closes_no_cycle(self):
        self.assertEqual(cycles(CHAIN), [])

    def test_an_extension_of_a_nested_type_closes_one_and_counts(self):
        self.assertEqual(cycles(CHAIN, "extension C.Inner {\n  func use(_ a: A) {}\n}\n"), [(10, ["A", "B", "C"])])

    def test_a_folder_of_targets_is_read_target_by_target(self):
        agent = pathlib.Path(__file__).parents[4] / "Agent"
        self.assertIn(agent / "CallClient", tool["targets"](agent))
        self.assertEqual(tool["targets"](agent / "CallClient"), [agent / "CallClient"])
