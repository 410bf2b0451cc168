"""ops/package/glibc.py on real shared libraries."""

import ctypes
import pathlib
import subprocess
import sys
import tempfile
import unittest

TOOL = pathlib.Path(__file__).resolve().parents[4] / "ops/package/glibc.py"
HYPOT = "#include <math.h>\nfloat length(float x, float y) { return hypotf(x, y) + sinf(x - 3); }\n"


class GlibcTests(unittest.TestCase):
    def lowered(self, source):
        library = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "sample.so")
        subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", library, "-lm"], input=source.encode(), check=True)
        self.assertIn(b"GLIBC_2.35", subprocess.check_output(["readelf", "-V", library]))
        return library, subprocess.run([sys.executable, TOOL, library], capture_output=True, text=True, check=True)

    def test_a_known_symbol_gets_its_older_version_and_works(self):
        library, done = self.lowered(HYPOT)
        self.assertIn("manylinux_2_34_", done.stdout)
        self.assertNotIn(b"GLIBC_2.35", subprocess.check_output(["readelf", "-V", library]))
        length = ctypes.CDLL(library).length
        length.restype = ctypes.c_float
        self.assertEqual(length(ctypes.c_float(3), ctypes.c_float(4)), 5)

    def test_another_symbol_of_that_version_raises_the_tag(self):
        _, done = self.lowered(HYPOT + "double wide(double x, double y) { return hypot(x, y); }\n")
        self.assertNotIn("manylinux_2_34_", done.stdout)
        self.assertIn("@GLIBC_2.35", done.stderr)
