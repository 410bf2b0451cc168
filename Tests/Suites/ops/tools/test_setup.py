"""What the tiers of ops/dev/setup would install on a machine that has nothing."""

import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[4]
HEAVY = {"chromium", "zsh", "fish", "haproxy", "nginx-light"}


def dry_run(tier, system="debian-12"):
    with tempfile.TemporaryDirectory() as folder:
        # Both fail: no package is installed, and no size is known.
        for name in ("dpkg-query", "apt-get"):
            os.symlink("/bin/false", f"{folder}/{name}")
        environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "POSTHOUSE_SYSTEM": system}
        command = [ROOT / "ops/dev/setup", "--dry-run", tier]
        return subprocess.run(command, env=environment, capture_output=True, text=True)


def set_up_elsewhere(missing_header, etcd=None):
    """Runs a copy of setup on an unknown system whose compiler lacks this header. `etcd` is its download script."""
    scripts = {"c++": f"! grep -qF '<{missing_header}>'", "swift": "echo Swift version 6.2", "apt-get": "exit 1"}
    if etcd:
        scripts["ops/package/etcd"] = etcd
    with tempfile.TemporaryDirectory() as folder:
        os.makedirs(f"{folder}/ops/dev")
        os.makedirs(f"{folder}/ops/package")
        setup = shutil.copy(ROOT / "ops/dev/setup", f"{folder}/ops/dev")
        for name, text in scripts.items():
            pathlib.Path(folder, name).write_text(f"#!/bin/sh\n{text}\n")
            os.chmod(f"{folder}/{name}", 0o755)
        environment = {"PATH": f"{folder}:{os.environ['PATH']}", "POSTHOUSE_SYSTEM": "fedora-42"}
        return subprocess.run([setup, "build"], env=environment, capture_output=True, text=True)


class Systems(unittest.TestCase):
    def test_each_system_gets_its_own_package_names(self):
        for system, curl in [("debian-12", "libcurl4"), ("debian-13", "libcurl4t64"), ("ubuntu-24.04", "libcurl4t64")]:
            with self.subTest(system):
                self.assertEqual(re.findall(r"libcurl\S*", dry_run("build", system).stdout), [curl])

    def test_ubuntu_is_not_asked_for_its_chromium_snap(self):
        packages = re.search(r"Debian packages .*", dry_run("everything", "ubuntu-24.04").stdout)[0].split()
        self.assertEqual(HEAVY - set(packages), {"chromium"})

    def test_a_failed_download_of_etcd_is_a_warning(self):
        done = set_up_elsewhere("none.h", etcd="exit 1")
        self.assertEqual(done.returncode, 0)
        self.assertIn("clusters need an etcd on PATH", done.stderr)

    def test_another_system_with_all_libraries_goes_on(self):
        done = set_up_elsewhere("none.h")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertRegex(done.stdout, r"found +RocksDB")

    def test_another_system_hears_which_library_it_lacks(self):
        done = set_up_elsewhere("sodium.h")
        self.assertEqual(done.returncode, 1)
        self.assertEqual(re.findall(r"\((.*)\)", done.stderr), ["sodium.h"])


class Tiers(unittest.TestCase):
    def test_only_everything_has_a_browser_shells_and_proxies(self):
        for tier, heavy in [("build", set()), ("demo", set()), ("test", set()), ("everything", HEAVY)]:
            with self.subTest(tier):
                packages = set(dry_run(tier).stdout.split())
                self.assertIn("librocksdb-dev", packages)
                self.assertEqual(packages & HEAVY, heavy)

    def test_the_manual_requires_no_library_of_the_build(self):
        packages = dry_run("docs").stdout.split()
        self.assertIn("node-typescript", packages)
        self.assertNotIn("librocksdb-dev", packages)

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
