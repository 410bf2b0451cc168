"""What ops/dev/publication.py makes of a tag, and of the releases of two architectures."""

import json
import pathlib
import subprocess
import tarfile
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[4]
VERSION = (ROOT / "VERSION").read_text().strip()
PORTABLE_WHEEL = f"posthouse-{VERSION}-py3-none-any.whl"


def publication(*words):
    return subprocess.run([ROOT / "ops/dev/publication.py", *words], capture_output=True, text=True)


class Tags(unittest.TestCase):
    def test_only_the_tag_of_the_version_is_accepted(self):
        self.assertEqual(publication("check", f"v{VERSION}").returncode, 0)
        for tag in (VERSION, "v0.0.1", f"v{VERSION}-rc1", ""):
            with self.subTest(tag):
                done = publication("check", tag)
                self.assertEqual(done.returncode, 1)
                self.assertIn(f"requires v{VERSION}", done.stderr)


class Collecting(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.target = self.home / "out"

    def release(self, machine, chart="chart"):
        folder = self.home / machine
        folder.mkdir()
        (folder / "chart.tgz").write_text(chart)
        (folder / machine).write_text(machine)
        (folder / PORTABLE_WHEEL).write_text(machine)
        with tarfile.open(folder / f"posthouse-node-{VERSION}-linux-{machine}.tgz", "w:gz") as package:
            package.add(ROOT / "nodejs/package.json", "package/package.json")
            package.add(ROOT / "nodejs/src/native.ts", "package/dist/native.js")
            package.add(folder / machine, "package/lib/posthouse.node")
            package.add(folder / machine, "package/posthouse.wasm")
        (folder / "SHA256SUMS").write_bytes(subprocess.check_output("sha256sum *", shell=True, cwd=folder))
        return folder

    def collect(self, *releases):
        return publication("collect", "--repository", "https://example.org/acme/posthouse", self.target, *releases)

    def assert_refused(self, reason, *releases):
        done = self.collect(*releases)
        self.assertEqual(done.returncode, 1)
        self.assertIn(reason, done.stderr)
        self.assertEqual(set(self.home.iterdir()), set(releases))

    def test_one_list_of_checksums_covers_both_architectures(self):
        self.assertEqual(self.collect(self.release("x86_64"), self.release("aarch64")).stderr, "")
        checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=self.target / "files")
        self.assertEqual(len(checked.splitlines()), 6)
        notes = (self.target / "notes.md").read_text()
        self.assertIn(f"## {VERSION}\n\n{notes}\n## ", (ROOT / "CHANGELOG.md").read_text())
        self.assertNotIn("\n## ", notes)

    def test_the_package_for_npm_has_an_addon_for_each_architecture(self):
        self.collect(self.release("x86_64"), self.release("aarch64"))
        with tarfile.open(self.target / "npm.tgz") as package:
            self.assertIn(b"/lib/${process.arch}/posthouse.node`", package.extractfile("package/dist/native.js").read())
            self.assertEqual(package.extractfile("package/lib/x64/posthouse.node").read(), b"x86_64")
            self.assertEqual(package.extractfile("package/lib/arm64/posthouse.node").read(), b"aarch64")

    def test_every_platform_gets_the_module_that_x86_64_has_built(self):
        self.collect(self.release("x86_64"), self.release("aarch64"))
        self.assertEqual((self.target / "files" / PORTABLE_WHEEL).read_text(), "x86_64")
        with tarfile.open(self.target / "npm.tgz") as package:
            self.assertEqual(package.extractfile("package/posthouse.wasm").read(), b"x86_64")
            manifest = json.load(package.extractfile("package/package.json"))
        self.assertEqual(manifest.keys() & {"os", "cpu", "libc"}, set())

    def test_a_missing_architecture_is_refused(self):
        self.assert_refused("for aarch64", self.release("x86_64"))

    def test_a_damaged_file_is_refused(self):
        damaged = self.release("aarch64")
        (damaged / "aarch64").write_text("cut")
        self.assert_refused("does not match its checksum", self.release("x86_64"), damaged)

    def test_two_different_files_of_one_name_are_refused(self):
        self.assert_refused("chart.tgz differs", self.release("x86_64"), self.release("aarch64", chart="other"))

    def test_an_existing_folder_is_not_replaced(self):
        self.target = self.release("x86_64")
        self.assert_refused("already exists", self.target, self.release("aarch64"))
