"""What the tiers of ops/dev/setup would install on a machine that has nothing."""

import os
import pathlib
import re
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
HEAVY = {"chromium", "zsh", "fish", "haproxy", "nginx-light"}


def dry_run(tier):
    with tempfile.TemporaryDirectory() as folder:
        # Both fail: no package is installed, and no size is known.
        for name in ("dpkg-query", "apt-get"):
            os.symlink("/bin/false", f"{folder}/{name}")
        environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}"}
        command = [ROOT / "ops/dev/setup", "--dry-run", tier]
        return subprocess.run(command, env=environment, capture_output=True, text=True)


class Tiers(unittest.TestCase):
    def test_only_everything_has_a_browser_shells_and_proxies(self):
        for tier, heavy in [("build", set()), ("demo", set()), ("test", set()), ("everything", HEAVY)]:
            with self.subTest(tier):
                packages = set(dry_run(tier).stdout.split())
                self.assertIn("librocksdb-dev", packages)
                self.assertEqual(packages & HEAVY, heavy)

    def test_the_makefile_names_tiers_that_exist(self):
        tiers = set(re.findall(r"ops/dev/setup (?:--quiet )?([a-z]+)", (ROOT / "Makefile").read_text()))
        self.assertGreater(len(tiers), 4)
        for tier in tiers:
            with self.subTest(tier):
                self.assertEqual(dry_run(tier).returncode, 0)

    def test_a_mistyped_tier_is_refused(self):
        done = dry_run("bild")
        self.assertEqual(done.returncode, 2)
        self.assertIn("usage: ops/dev/setup", done.stderr)
