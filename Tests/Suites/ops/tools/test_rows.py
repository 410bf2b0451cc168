"""The rows of this repository: no test is left out, and each row declares what it reads."""

import ast
import functools
import pathlib
import re
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[4]
sys.path.insert(0, str(ROOT / "ops/dev"))
from runner import rows, sources  # noqa: E402

ROWS = rows.load(ROOT)
SYSTEM = ROOT / "Tests/System"
AREAS = sorted(link.parent for link in SYSTEM.glob("*/harness"))
SCRIPTS = [script for area in AREAS for script in area.glob("*.py")]


@functools.cache
def nodes(file):
    return list(ast.walk(ast.parse(file.read_text())))


def imported(file):
    for node in nodes(file):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def with_harness(file, found):
    """The file, and the modules of the harness that it imports, directly or not."""
    if file.exists() and file not in found:
        found.add(file)
        for name in imported(file):
            if name.startswith("harness."):
                with_harness(SYSTEM / "harness" / f"{name.split('.')[1]}.py", found)
    return found


def names_a_page(file):
    docstrings = {node.value for node in nodes(file) if isinstance(node, ast.Expr)}
    texts = [node.value for node in nodes(file) if isinstance(node, ast.Constant) and node not in docstrings]
    return any(re.search(r"(^|/)docs(/|$)|\.md$", text) for text in texts if isinstance(text, str))


class Rows(unittest.TestCase):
    def test_a_row_reads_every_file_of_the_tests(self):
        snapshot = sources.Checkout(ROOT).snapshot()
        everything = next(row for row in ROWS if "." in row.reads)
        read = {file for row in ROWS if "." not in row.reads for file in snapshot.own_files(row)}
        # Benchmarks are no checks, and the rows that run these other files read all files.
        others = ("Tests/Bench/", "Tests/Suites/ops/", "Tests/System/packaging/debian13.py", *sources.HARNESS)
        unread = [file for file in set(snapshot.own_files(everything)) - read if not file.startswith(others)]
        self.assertEqual([file for file in unread if not file.endswith((".toml", "/harness"))], [])

    def test_a_script_that_names_a_page_is_stale_after_an_edit_of_the_pages(self):
        for script in SCRIPTS:
            if any(map(names_a_page, with_harness(script, set()))):
                path = str(script.relative_to(ROOT))
                self.assertEqual([row.name for row in ROWS if path in row.run and not row.pages], [])

    def test_a_script_imports_no_other_script(self):
        names = {script.stem for script in SCRIPTS}
        for script in SCRIPTS:
            self.assertEqual(names & {name.split(".")[0] for name in imported(script)}, set(), script)

    def test_each_linter_is_a_row(self):
        linters = set(re.findall(r"(?:^ *|; then |\|\| )check (\w+) ", (ROOT / "ops/dev/check").read_text(), re.M))
        self.assertEqual({f"lint-{name}" for name in linters}, {row.name for row in ROWS if row.area == "lint"})

    def test_each_program_is_a_target(self):
        manifest = (ROOT / "Package.swift").read_text()
        self.assertEqual({name for row in ROWS for name in row.programs if f'"{name}"' not in manifest}, set())

    def test_make_test_requires_no_optimised_build_and_no_module(self):
        first = [row for row in ROWS if row.is_in("test")]
        self.assertEqual({row.build for row in first}, {"none", "unoptimised"})
        self.assertLessEqual({need for row in first for need in row.needs}, {"root"})
