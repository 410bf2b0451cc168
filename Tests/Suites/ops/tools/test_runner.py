"""ops/dev/test as a contributor uses it. Each case has a small repository, whose rows are shell commands."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[4]
sys.path.insert(0, str(ROOT / "ops/dev"))
from runner.processes import has_namespaces  # noqa: E402


class Repository(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "ops/dev/runner", self.root / "ops/dev/runner")
        for name in ("test", "lib.sh"):
            shutil.copy(ROOT / "ops/dev" / name, self.root / "ops/dev")
        for name in ("Package.swift", "Node/Queue/A.swift", "docs/a.md", "Tests/known-failures.toml"):
            self.write(name, "")
        self.write(".gitignore", "build/\n__pycache__/\n")
        self.write("build/ran", "")
        self.write("ops/dev/setup", "#!/bin/sh\n")
        self.write("ops/dev/build", "#!/bin/sh\n")
        self.git("init")
        self.git("add", ".")
        self.git("-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "a")

    def git(self, *words):
        subprocess.run(["git", *words], cwd=self.root, check=True, capture_output=True)

    def write(self, name, text):
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)

    def row(self, name, script="", more="", seconds=60):
        self.write(f"Tests/{name}/run", f"#!/bin/bash\necho {name} >>build/ran\n{script}\n")
        table = f'shows = "a"\nrun = "Tests/{name}/run"\nreads = ["Tests/{name}"]\ntier = "test"\nseconds = {seconds}'
        self.write(f"Tests/{name}/rows.toml", f"[{name}]\n{table}\n{more}\n")

    def known(self, row, pattern):
        self.write("Tests/known-failures.toml", f'[[failure]]\nrow = "{row}"\npattern = "{pattern}"\nbug = "a bug"\n')

    def start(self, *words):
        command = [self.root / "ops/dev/test", *words]
        process = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
        self.addCleanup(process.kill)
        return process

    def expect(self, status, *words):
        process = self.start(*words)
        output = process.communicate(timeout=120)[0].decode()
        self.assertEqual(process.returncode, status, output)
        return output

    def states(self, status):
        lines = re.findall(r"^(\w+) +(\w+) +\w+ +(?:test|proof)(?: |$)", self.expect(status, "--verdict"), re.M)
        return {row: state for state, row in lines}

    def ran(self):
        """The rows that have started since the last call."""
        names = sorted((self.root / "build/ran").read_text().split())
        self.write("build/ran", "")
        return names

    def wait_for(self, condition):
        deadline = time.monotonic() + 60
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)


class Keys(Repository):
    def test_an_edit_makes_exactly_its_readers_stale(self):
        self.row("one")
        self.row("two", more="pages = true")
        self.assertEqual(self.states(1), {"one": "missing", "two": "missing"})
        self.expect(0)
        for file, stale in {
            "Node/Queue/A.swift": ["one", "two"],
            "Node/Queue/Untracked.swift": ["one", "two"],
            "Tests/System/harness/node.py": ["one", "two"],
            "Tests/one/data": ["one"],
            "Tests/one-other/data": [],
            "docs/a.md": ["two"],
            "nohup.out": [],
        }.items():
            with self.subTest(file):
                self.ran()
                self.write(file, "changed")
                states = self.states(1 if stale else 0)
                self.assertEqual([row for row in states if states[row] == "stale"], stale)
                self.expect(0)
                self.assertEqual(self.ran(), stale)

    def test_a_row_reads_the_targets_that_its_program_imports(self):
        self.write("Package.swift", 'suite("A", "Tests/A", ["Kit"]),\ntarget(\n  "Kit", "Tests/Support/Kit"),')
        self.row("one", more='programs = ["A"]')
        self.expect(0)
        self.write("Tests/Support/Kit/B.swift", "changed")
        self.assertEqual(self.states(1), {"one": "stale"})

    def test_a_result_does_not_count_if_the_sources_changed_during_the_run(self):
        self.row("one", "echo changed >Node/Queue/A.swift")
        self.assertIn("its sources have changed since the start: Node/Queue/A.swift", self.expect(1))
        self.git("checkout", "Node")
        self.assertEqual(self.states(1), {"one": "missing"})

    def test_a_cache_that_a_tool_has_only_begun_to_write_is_no_source(self):
        # These tools put a .gitignore into their caches, but mypy does so only when it has checked everything.
        self.write(".gitignore", (ROOT / ".gitignore").read_text())
        caches = ".mypy_cache python/.mypy_cache .ruff_cache .pytest_cache"
        self.row("one", f"for cache in {caches}; do mkdir -p $cache; echo >$cache/data; done")
        self.expect(0)

    def test_a_result_does_not_count_for_other_variables_or_programs(self):
        self.row("one", 'echo "$POSTHOUSE_BACKEND"')
        environment = os.environ | {"POSTHOUSE_BACKEND": "wasm"}
        subprocess.run([self.root / "ops/dev/test"], env=environment, check=True, capture_output=True)
        self.write("build/other/posthoused", "")
        self.expect(0, "--bin", self.root / "build/other")
        self.assertEqual(self.states(1), {"one": "stale"})


class Interruptions(Repository):
    def test_a_run_continues_after_each_kill(self):
        self.row("first")
        self.row("held", "[ -e build/go ] || flock build/held sleep 50", "alone = true")
        for number, started in [(signal.SIGKILL, ["first", "held"]), (signal.SIGTERM, ["held"])]:
            process = self.start()
            self.wait_for((self.root / "build/held").exists)
            self.assertIn("another run of the tests", self.expect(2))
            process.send_signal(number)
            process.wait(60)
            self.assertEqual(self.ran(), started)
            if number == signal.SIGTERM or has_namespaces():
                subprocess.run(["flock", "--wait=20", self.root / "build/held", "true"], check=True)
            (self.root / "build/held").unlink()
        with (self.root / "build/verdict/results.jsonl").open("a") as results:
            results.write('\n{"row": "held", "ke')
        self.write("build/go", "")
        self.expect(0)
        self.assertEqual((self.ran(), self.states(0)), (["held"], {"first": "passed", "held": "passed"}))

    def test_a_row_ends_at_its_limit_with_all_that_it_has_started(self):
        self.row("one", "flock build/held sleep 50 & sleep 50", seconds=1)
        self.assertIn("the time limit has passed", self.expect(1))
        subprocess.run(["flock", "--wait=20", self.root / "build/held", "true"], check=True)

    @unittest.skipUnless(has_namespaces(), "NOT RUN: namespaces require root")
    def test_rows_with_equal_process_ids_do_not_share_their_semaphores(self):
        for name in ("one", "two"):
            self.row(name, f"mkdir /dev/shm/{self.root.name}")
        self.expect(0)

    def test_a_failed_build_stops_only_the_rows_that_require_it(self):
        self.write("ops/dev/build", '#!/bin/sh\n[ -n "$POSTHOUSE_UNOPTIMISED" ] || { echo "A: error: no"; exit 1; }\n')
        self.row("one", more='programs = ["A"]')
        self.row("two", more='build = "unoptimised"')
        self.assertIn("A: error: no", self.expect(1))
        self.assertEqual(self.states(1), {"one": "missing", "two": "passed"})


class Verdicts(Repository):
    def test_a_row_that_needs_no_optimisation_can_share_the_optimised_build(self):
        self.write("ops/dev/build", '#!/bin/sh\necho "build$POSTHOUSE_UNOPTIMISED" >>build/ran\n')
        self.row("one", '[ -z "$POSTHOUSE_UNOPTIMISED" ]', more='build = "unoptimised"')
        self.row("two")
        self.expect(0, "--optimised")
        self.assertEqual(self.ran(), ["build", "one", "two"])
        self.assertEqual(self.states(0), {"one": "passed", "two": "passed"})

    def test_a_pass_after_a_failure_is_flaky(self):
        self.row("one", "[ -e build/go ]")
        self.expect(1)
        self.assertEqual(self.states(1), {"one": "FAILED"})
        self.write("build/go", "")
        self.expect(0)
        self.assertEqual(self.states(0), {"one": "flaky"})
        (self.root / "build/go").unlink()
        self.expect(1, "--again")
        self.assertEqual(self.states(1), {"one": "FAILED"})

    def test_a_skip_is_no_pass(self):
        self.row("one", "echo 'SKIP one: no loop device'; exit 77")
        self.assertIn("no loop device", self.expect(0))
        self.assertEqual(self.states(1), {"one": "skipped"})
        self.expect(0)
        self.assertEqual(self.ran(), ["one", "one"])

    def test_the_verdict_does_not_require_a_proof(self):
        self.row("one")
        self.write("Tests/two/rows.toml", '[two]\nshows = "a"\nrun = "false"\nseconds = 9\ntier = "proof"')
        self.expect(0, "--tier", "all")
        self.assertEqual(self.states(0), {"one": "passed", "two": "missing"})

    def test_a_known_failure_must_fail_and_hides_no_other(self):
        self.known("one", "loses a job")
        listed = "echo 'FAIL one: it loses a job'"
        for script, state in {
            f"{listed}; echo 'FAIL one: 1 of 2 checks in 0 s'; exit 1": "known",
            "true": "FAILED",
            f"{listed}; echo 'FAIL one: it loses a key'; exit 1": "FAILED",
            f"{listed}; python3 -c 'raise OSError'": "FAILED",
            f"{listed}; kill -SEGV $$": "FAILED",
        }.items():
            with self.subTest(script):
                self.row("one", script)
                self.expect(int(state == "FAILED"))
                self.assertEqual(self.states(int(state == "FAILED")), {"one": state})

    def test_a_known_failure_can_name_several_rows(self):
        self.known("one*", "loses a job")
        for name in ("one", "one2", "two"):
            self.row(name, f"echo 'FAIL {name}: it loses a job'; exit 1")
        self.expect(1)
        self.assertEqual(self.states(1), {"one": "known", "one2": "known", "two": "FAILED"})

    def test_a_failed_check_counts_in_spite_of_the_exit_status(self):
        for status in (0, 77):
            self.row("one", f"echo 'FAIL one: it loses a job'; exit {status}")
            self.expect(1)


class Mistakes(Repository):
    def test_a_mistyped_name_is_refused(self):
        self.row("storm")
        self.assertIn("did you mean storm?", self.expect(2, "strom"))
        self.assertIn("the shards are storm", self.expect(2, "--shard", "strom"))
        self.known("strom", "a")
        self.assertIn("there is no row strom", self.expect(2))
        self.assertEqual(self.ran(), [])

    def test_a_wrong_declaration_is_refused_with_its_file(self):
        for line in ("teir = 1", 'needs = ["rot"]', 'needs = "root"', 'build = "fast"', "cores ="):
            with self.subTest(line):
                self.row("one", more=line)
                self.assertIn("Tests/one/rows.toml: ", self.expect(2))
