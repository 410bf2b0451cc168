"""The cache and the checks of ops/dev/module."""

import os
import pathlib
import runpy
import sys
import tempfile
import unittest
from unittest import mock

ROOT = pathlib.Path(__file__).resolve().parents[4]
sys.path.insert(0, str(ROOT / "ops/dev"))
import module_cache  # noqa: E402

SCRIPT = runpy.run_path(str(ROOT / "ops/dev/module"))


def section(kind, entries):
    body = bytes([len(entries)])
    for entry in entries:
        body += b"".join(bytes([len(name)]) + name.encode() for name in entry.split(".")) + b"\x00\x81\x01"
    return bytes([kind, 0x80 | len(body) & 0x7F, len(body) >> 7]) + body


class ModuleBuild(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.object(module_cache, "CACHE", self.folder))
        self.enterContext(mock.patch("sys.stderr"))
        self.made = []

    def step(self, inputs, make=None):
        return module_cache.step("compiling", "A", inputs, make or self.made.append)

    def verify(self, root, imports):
        path = self.folder / "named.wasm"
        path.write_bytes(b"\0asm\1\0\0\0" + section(2, imports) + section(7, SCRIPT["EXPORTS"]))
        SCRIPT["verify"](root, path)

    def test_a_step_runs_once_for_its_inputs(self):
        self.assertEqual([self.step(inputs) for inputs in (1, 2, 1, 2)], self.made * 2)

    def test_a_failed_step_starts_again_with_nothing(self):
        def fail(out):
            (out / "half").touch()
            module_cache.run("posthouse-no-such-tool")

        with self.assertRaisesRegex(SystemExit, "is missing: run `ops/dev/setup module`"):
            self.step(1, fail)
        self.assertEqual(os.listdir(self.step(1)), [])

    def test_only_unused_versions_are_dropped(self):
        for inputs in (1, 2):
            self.step(inputs)
        for out in self.made:
            os.utime(out.parent, (0, 0))
        for inputs in (2, 3):
            self.step(inputs)
        self.assertEqual([out.exists() for out in self.made], [False, True, True])

    def test_imports_are_those_of_the_interface(self):
        self.verify("AgentModule", SCRIPT["IMPORTS"])
        self.verify("Probe", {"host.print"})
        with self.assertRaisesRegex(SystemExit, "in host.gcm\n"):
            self.verify("AgentModule", SCRIPT["IMPORTS"] - {"host.gcm"})
        for root in ("AgentModule", "Probe"):
            with self.assertRaisesRegex(SystemExit, "in wasi_snapshot_preview1.fd_write\n"):
                self.verify(root, SCRIPT["IMPORTS"] | {"wasi_snapshot_preview1.fd_write"})


if __name__ == "__main__":
    unittest.main()
