"""ops/dev/simulate as a contributor uses it, on a stand-in for simnodes whose violations each case chooses."""

import json
import os
import re
import shutil
import subprocess
import sys

import test_runner
from test_runner import ROOT

sys.path.insert(0, str(ROOT / "ops/dev"))
from runner import worlds  # noqa: E402

# build/world.json maps "SEED", "SEED PLANT" or "fresh" to a violation, and may set the exit "status".
SIMNODES = """#!/usr/bin/env python3
import json, sys
def option(name):
    return sys.argv[sys.argv.index(name) + 1] if name in sys.argv else ""
world = json.load(open("build/world.json"))
if "--plants" in sys.argv:
    sys.exit(print("new-plant"))
first, status = int(option("--seed")), 0
for seed in range(first, first + int(option("--seeds"))):
    if text := world.get("fresh" if seed >= 1_000_000 else f"{seed} {option('--plant')}".strip()):
        print(f"seed {seed}, after 5 ms: {text}")
        status = 1
sys.exit(world.get("status", status))
"""
KNOWN = '[[failure]]\nworld = "regions"\nseed = 3\nviolation = "loses a job"\nbug = "a bug"\n'
PLANTS = """[nodes]
leak = { seed = 2, violation = 'leaks' }

[regions]
leak = { seed = 2, violation = 'leaks' }
"""


class Simulations(test_runner.Repository):
    def setUp(self):
        super().setUp()
        shutil.copy(ROOT / "ops/dev/simulate", self.root / "ops/dev")
        # A search that finds nothing ends sooner.
        self.write("ops/dev/runner/worlds.py", self.read("ops/dev/runner/worlds.py").replace("return 200", "return 6"))
        self.write(".build/release/simnodes", SIMNODES)
        self.write(".gitignore", "build/\n.build/\n__pycache__/\n")
        self.write("VERSION", "1.0.0")
        self.write(worlds.PLANTS, "")

    def read(self, name):
        return (self.root / name).read_text()

    def simulate(self, status, world, words="regions 8"):
        self.write("build/world.json", json.dumps(world))
        environment = {name: value for name, value in os.environ.items() if not name.startswith("POSTHOUSE_")}
        command = [self.root / "ops/dev/simulate", *words.split()]
        done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode, status, done.stdout)
        return done.stdout

    def fresh_seeds_after(self, file):
        self.write(file, "changed")
        self.git("add", ".")
        self.git("-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "a")
        return re.search(r"the commit adds the seeds \d+ to \d+", self.simulate(0, {}))[0]

    def test_fresh_seeds_change_only_with_the_sources_of_the_row(self):
        first = self.fresh_seeds_after("Node/Queue/A.swift")
        for file in ("docs/a.md", "Tests/System/a.py"):
            self.assertEqual(self.fresh_seeds_after(file), first)
        second = self.fresh_seeds_after("Node/Queue/B.swift")
        self.assertEqual(len({first, second, self.fresh_seeds_after("Tests/Simulators/A.swift")}), 3)

    def test_a_fresh_seed_fails_with_its_command_even_without_git(self):
        shutil.rmtree(self.root / ".git")
        output = self.simulate(1, {"fresh": "it loses a key"})
        self.assertRegex(output, r"FAIL simnodes --seed \d{7,} --regions --seeds 1: it loses a key")

    def test_a_known_failure_covers_any_seed_of_its_world_and_no_other_violation(self):
        self.write("Tests/known-failures.toml", KNOWN)
        listed = {"3": "it loses a job", "fresh": "it loses a job"}
        self.assertIn("NOTE known: a bug", self.simulate(0, listed))
        self.assertIn("FAIL simnodes --seed 5 ", self.simulate(1, listed | {"5": "it loses a key"}))
        self.assertIn("FAIL simnodes --seed 3 ", self.simulate(1, listed, "nodes 8"))
        self.assertIn("--seeds 8 --jobs", self.simulate(1, listed | {"status": 2}))

    def test_a_known_failure_must_still_fail(self):
        self.write("Tests/known-failures.toml", KNOWN)
        self.assertIn("if it is fixed, remove it", self.simulate(1, {}))
        self.assertIn("has moved to seed 5", self.simulate(0, {"5": "it loses a job"}))
        self.assertEqual(self.read("Tests/known-failures.toml"), KNOWN)
        self.simulate(0, {"5": "it loses a job"}, "record")
        self.assertEqual(self.read("Tests/known-failures.toml"), KNOWN.replace("3", "5"))

    def test_the_table_shows_a_known_failure_of_a_world(self):
        self.write("Tests/known-failures.toml", KNOWN)
        self.write("build/world.json", '{"3": "it loses a job"}')
        self.row("one", "env -u POSTHOUSE_SCRATCH ops/dev/simulate regions 8")
        self.assertIn("known: a bug", self.expect(0))
        self.assertEqual(self.states(0), {"one": "known"})

    def test_a_plant_must_cause_its_own_violation_in_a_seed_that_passes_without_it(self):
        self.write(worlds.PLANTS, PLANTS)
        self.assertNotIn("moved", self.simulate(0, {"2 leak": "it leaks"}))
        self.assertIn("but seed 2: it hangs", self.simulate(1, {"2 leak": "it hangs"}))
        self.simulate(1, {"2 leak": "it leaks", "2": "it leaks", "4 leak": "it leaks"}, "plants regions")

    def test_the_search_for_a_plant_passes_over_a_seed_with_a_known_failure(self):
        self.write(worlds.PLANTS, PLANTS)
        self.write("Tests/known-failures.toml", KNOWN)
        world = {"3": "it loses a job", "3 leak": "it leaks", "4 leak": "it leaks"}
        self.assertIn("the plant leak has moved to seed 4", self.simulate(0, world, "plants regions"))
        self.assertEqual(self.read(worlds.PLANTS), PLANTS)
        self.simulate(0, world, "record regions")
        self.assertEqual(self.read(worlds.PLANTS), "seed = 4".join(PLANTS.rsplit("seed = 2", 1)))

    def test_a_plant_without_an_entry_fails(self):
        self.assertIn("the plant new-plant has no entry", self.simulate(1, {}, "nodes 8"))

    def test_a_mistake_is_refused(self):
        for words in ("region", "regions 0", "regions many", "plants leek", "--help"):
            self.simulate(2, {}, words)
        for old, new in {"regions": "region", "seed = 3": "", "bug =": "#", "loses a job": "a|", "3": "0"}.items():
            self.write("Tests/known-failures.toml", KNOWN.replace(old, new))
            self.assertIn("Tests/known-failures.toml: ", self.simulate(2, {}))

    def test_the_entries_of_this_repository_can_be_read(self):
        plants = {one.plant for one in worlds.load(ROOT) if one.world.name == "nodes"}
        self.assertLessEqual(set(worlds.WORLDS["nodes"].quick_plants), plants)
