"""Which tests `make quick` chooses for a change."""

import pathlib
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[4]
sys.path.insert(0, str(ROOT / "ops/dev"))
from quick_plan import MODULE_INPUTS, PYTHON_TOPICS, TEST_INPUTS, Target, plan  # noqa: E402
from runner import rows  # noqa: E402


def target(name, path, *imports):
    return Target(name, path, frozenset(imports), name.endswith("Tests"))


TARGETS = [
    target("Link", "Federation/Link"),
    target("LinkMail", "Federation/LinkMail", "Link"),
    target("Relay", "Node/Relay", "LinkMail"),
    target("posthoused", "Node/posthoused", "Relay"),
    target("AgentKit", "Agent/AgentKit"),
    target("AgentABI", "Agent/AgentABI", "AgentKit"),
    target("LinkTests", "Tests/Suites/Federation/LinkTests", "Link"),
    target("RelayTests", "Tests/Suites/Node/RelayTests", "Relay"),
    target("AgentTests", "Tests/Suites/Agent/AgentTests", "AgentKit"),
]


class Choice(unittest.TestCase):
    def test_changed_file(self):
        for file, suites, python, end_to_end in [
            ("Federation/Link/A.swift", "HouseTests LinkTests", "quick", ""),
            # No suite imports this target, and its folder's name begins with that of another.
            ("Federation/LinkMail/A.swift", "HouseTests RelayTests", "quick", ""),
            ("Tests/Suites/Federation/LinkTests/A.swift", "HouseTests LinkTests", "", ""),
            ("Agent/AgentKit/A.swift", "AgentTests HouseTests", "quick", ""),
            ("Node/posthoused/Program.swift", "HouseTests", "quick", "health"),
            ("python/posthouse/_calls/worker.py", "", "quick test_dispatch.py test_workers.py", ""),
            ("python/posthouse/skytale/client.py", "", "quick test_clients.py", ""),
            ("python/posthouse/new.py", "", "quick", ""),
            ("python/tests/test_jobs.py", "", "quick test_jobs.py", ""),
            ("nodejs/src/worker.ts", "", "", "nodejs-suite-short"),
            ("Proto/schema/a.proto", "ProtoTests", "", ""),
            ("VERSION", "ProtoTests", "", ""),
            ("Tests/System/node/killloop.py", "", "", "killloop"),
            ("python/README.md", "", "", ""),
            ("README.md", "HouseTests", "", ""),
            ("ops/config/single.toml", "", "", "ops"),
            ("Package.swift", "AgentTests HouseTests LinkTests RelayTests", "quick", "health"),
        ]:
            with self.subTest(file):
                chosen = plan([file], TARGETS, {"killloop": "Tests/System/node/killloop.py"})
                system = chosen.end_to_end | chosen.changed_rows
                found = [" ".join(sorted(names)) for names in (chosen.suites, chosen.python, system)]
                self.assertEqual(found, [suites, python, end_to_end])
                self.assertEqual(chosen.untested, [])

    def test_only_the_modules_own_files_have_it_built(self):
        for file, tests in {
            "Agent/Module/ModuleHost/A.swift": {"python-wasm-short"},
            "python/posthouse/_backend/wasm/cache.py": {"python-wasm-short"},
            "nodejs/src/module/host.ts": {"nodejs-wasm-short"},
            "Agent/Module/README.md": set(),
            "Agent/AgentKit/A.swift": set(),
        }.items():
            with self.subTest(file):
                chosen = plan([file], TARGETS, {})
                self.assertEqual((chosen.on_module, chosen.untested), (tests, []))

    def test_topics_name_files_that_exist(self):
        modules = {path.stem for path in (ROOT / "python/posthouse").rglob("*")}
        for name, topics in PYTHON_TOPICS.items():
            with self.subTest(name):
                self.assertTrue((ROOT / "python/tests" / name).exists())
                self.assertEqual(set(topics.split()) - modules, set())

    def test_inputs_name_rows_that_exist(self):
        self.assertLessEqual({*TEST_INPUTS, *MODULE_INPUTS}, {row.name for row in rows.load(ROOT)})

    def test_files_without_a_test_are_named(self):
        files = ["Tests/Fuzz/fuzz/A.swift", "ops/package/deb", "python/posthouse/client.py"]
        chosen = plan(files, [*TARGETS, target("fuzz", "Tests/Fuzz/fuzz", "Relay")], {})
        self.assertEqual(chosen.untested, files[:2])
        self.assertEqual((chosen.targets, chosen.suites), ({"fuzz"}, {"HouseTests"}))
