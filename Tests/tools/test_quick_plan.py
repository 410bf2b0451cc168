"""Which tests `make quick` chooses for a change."""

import pathlib
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "ops/dev"))
from quick_plan import Target, plan  # noqa: E402


def target(name, path, *needs):
    return Target(name, path, frozenset(needs), name.endswith("Tests"))


TARGETS = [
    target("Link", "Federation/Link"),
    target("LinkMail", "Federation/LinkMail", "Link"),
    target("Relay", "Node/Relay", "LinkMail"),
    target("posthoused", "Node/posthoused", "Relay"),
    target("AgentKit", "Agent/AgentKit"),
    target("AgentABI", "Agent/AgentABI", "AgentKit"),
    target("LinkTests", "Tests/LinkTests", "Link"),
    target("RelayTests", "Tests/RelayTests", "Relay"),
    target("AgentTests", "Tests/AgentTests", "AgentKit"),
]
PYTHON = ["python", "python-calls"]


class Choice(unittest.TestCase):
    def test_changed_file(self):
        for file, suites, end_to_end in [
            ("Federation/Link/A.swift", ["HouseTests", "LinkTests", "RelayTests"], []),
            # A folder whose name begins with that of another target.
            ("Federation/LinkMail/A.swift", ["HouseTests", "RelayTests"], []),
            ("Tests/LinkTests/A.swift", ["HouseTests", "LinkTests"], []),
            ("Agent/AgentKit/A.swift", ["AgentTests", "HouseTests"], PYTHON),
            ("Node/posthoused/Program.swift", ["HouseTests"], ["health"]),
            ("python/posthouse/client.py", [], PYTHON),
            ("Proto/schema/a.proto", ["ProtoTests"], []),
            ("VERSION", ["ProtoTests"], []),
            ("Tests/interop/killloop.py", [], ["killloop"]),
            ("python/README.md", [], []),
            ("README.md", ["HouseTests"], []),
            ("ops/config/single.toml", [], ["ops"]),
            ("Package.swift", ["AgentTests", "HouseTests", "LinkTests", "RelayTests"], ["health", *PYTHON]),
        ]:
            with self.subTest(file):
                chosen = plan([file], TARGETS, {"killloop": "Tests/interop/killloop.py"})
                self.assertEqual((chosen.suites, chosen.end_to_end), (suites, end_to_end))
                self.assertEqual(chosen.untested, [])

    def test_files_without_a_test_are_named(self):
        files = ["Tests/fuzz/A.swift", "ops/package/deb", "python/posthouse/client.py"]
        chosen = plan(files, [*TARGETS, target("fuzz", "Tests/fuzz", "Relay")], {})
        self.assertEqual(chosen.untested, files[:2])
        self.assertEqual(chosen.suites, ["HouseTests"])
